//! A shop that uses this project's server library, behind a front that simulates failures.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use axum::{
    Extension,
    body::Body,
    extract::{Path, Request, State},
    http::StatusCode,
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
};
use futures_util::stream;
use idem::{
    Effect, Engine, Idempotency, Operation, Policy, Problem, Reply, admin::Admin, engine::EffectName,
    service::Service, worker::Finding,
};
use tokio::{net::TcpListener, sync::watch, task::JoinSet, time::sleep};

/// How long a key stays claimed after a server has died. A client is also told to wait this long while a server works.
const LEASE: Duration = Duration::from_secs(2);

/// The shop's provider has no keys, so a reconciliation looks for the order.
const CHARGE: EffectName<()> = EffectName::new("charge");

/// The failure of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The connection breaks, and the shop did nothing.
    Reset,
    /// The shop does the work, and then the connection breaks.
    LosesTheAnswer,
    /// The shop does the work, and the answer takes longer than the client waits.
    AnswersLate,
    /// The shop charges at once, and the request stays in progress for longer than the client waits.
    WorksSlowly,
    /// The shop charges, and gets no reply from its provider.
    #[cfg(test)]
    MissesTheReply,
    /// The shop does the work, and the answer never comes.
    HoldsTheAnswer,
    /// The shop gives this answer and does nothing.
    Says(u16, &'static [(&'static str, &'static str)], &'static str),
}

/// A shop on a free loopback port. It stops serving when it is dropped.
pub(crate) struct Shop {
    pub(crate) address: SocketAddr,
    desk: SharedBooks,
    _server: JoinSet<io::Result<()>>,
}

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(String);

type SharedBooks = Arc<watch::Sender<Books>>;

#[derive(Default)]
struct Books {
    faults: HashMap<String, VecDeque<Fault>>,
    /// The order and the key of each request on the wire.
    requests: Vec<(String, String)>,
    charges: Vec<String>,
    held: BTreeSet<String>,
    slow: BTreeSet<String>,
    unanswered: BTreeSet<String>,
}

impl Shop {
    /// Starts the shop with this store for its keys.
    pub(crate) async fn open(store: impl Admin + Clone) -> io::Result<Self> {
        let desk = SharedBooks::default();
        let engine = Engine::new(store.clone());
        let mut service = Service::without_outbox(&engine, &store, Arc::clone(&desk));
        // Each order here has one charge. If a reference can name two calls, match the provider key instead.
        service.reconcile(CHARGE, async |open, desk: SharedBooks| {
            let order = open.reference.ok_or("the call has no reference, so it cannot be looked up")?;
            let is_charged = desk.borrow().charges.contains(&order);
            Ok(if is_charged { Finding::Happened(()) } else { Finding::DidNotHappen })
        });
        let idem = Idempotency::for_account::<Account>(engine)
            .policy(Policy::default().lease(LEASE).retention(Duration::from_hours(24)))
            .wait(Duration::ZERO);
        let app = service
            .route("POST /charges/{reference}", idem.resumable(charge))
            .layer(Extension(Account("the only buyer".to_owned()))) // stands for authentication
            .layer(middleware::from_fn_with_state(Arc::clone(&desk), front))
            .with_state(Arc::clone(&desk));
        service.start();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let mut server = JoinSet::new();
        server.spawn(async { axum::serve(listener, app).await });
        Ok(Self { address, desk, _server: server })
    }

    /// The next requests for this order get these failures, one after the other.
    pub(crate) fn makes(&self, reference: &str, faults: &[Fault]) {
        self.desk.send_modify(|books| {
            books.faults.insert(reference.to_owned(), faults.iter().copied().collect());
        });
    }

    /// Waits until the shop holds back an answer for this order.
    pub(crate) async fn holds(&self, reference: &str) {
        // The channel is open, because `self` holds the sender.
        drop(self.desk.subscribe().wait_for(|books| books.held.contains(reference)).await);
    }

    pub(crate) fn requests(&self, reference: &str) -> usize {
        self.desk.borrow().requests.iter().filter(|(order, _)| order == reference).count()
    }

    /// The number of distinct keys for this order. A correct client uses exactly one.
    pub(crate) fn keys(&self, reference: &str) -> usize {
        let books = self.desk.borrow();
        let keys = books.requests.iter().filter(|(order, _)| order == reference).map(|(_, key)| key);
        keys.collect::<BTreeSet<_>>().len()
    }

    /// The number of charges for this order. The whole example is about this number.
    pub(crate) fn charges(&self, reference: &str) -> usize {
        self.desk.borrow().charges.iter().filter(|order| *order == reference).count()
    }
}

#[expect(clippy::disallowed_methods, reason = "a shop that is slow")]
async fn charge(
    mut op: Operation,
    State(desk): State<SharedBooks>,
    Path(reference): Path<String>,
) -> Result<Reply, Problem> {
    let call = async |_| {
        let mut is_slow = false;
        let mut is_unanswered = false;
        desk.send_modify(|books| {
            books.charges.push(reference.clone());
            is_slow = books.slow.remove(&reference);
            is_unanswered = books.unanswered.remove(&reference);
        });
        if is_slow {
            sleep(Duration::from_millis(1200)).await;
        }
        if is_unanswered { Err(idem::Fault::unknown("the provider has not replied")) } else { Ok(()) }
    };
    op.effect(CHARGE.reference(&reference), Effect::at_most_once(), call).await?;
    Ok(op.complete((StatusCode::CREATED, format!("charged {reference}"))).await?)
}

#[expect(clippy::disallowed_methods, reason = "a shop that is late")]
async fn front(State(desk): State<SharedBooks>, request: Request, next: Next) -> Response {
    let reference = request.uri().path().trim_start_matches("/charges/").to_owned();
    let key = request.headers().get("idempotency-key").and_then(|key| key.to_str().ok()).unwrap_or_default();
    let mut fault = None;
    desk.send_modify(|books| {
        books.requests.push((reference.clone(), key.to_owned()));
        fault = books.faults.get_mut(&reference).and_then(VecDeque::pop_front);
        if matches!(fault, Some(Fault::WorksSlowly)) {
            books.slow.insert(reference.clone());
        }
    });
    match fault {
        None | Some(Fault::WorksSlowly) => next.run(request).await,
        #[cfg(test)]
        Some(Fault::MissesTheReply) => {
            desk.send_modify(|books| _ = books.unanswered.insert(reference));
            next.run(request).await
        }
        Some(Fault::Reset) => broken(),
        Some(Fault::LosesTheAnswer) => {
            next.run(request).await;
            broken()
        }
        Some(Fault::AnswersLate) => {
            let answer = next.run(request).await;
            sleep(Duration::from_secs(1)).await;
            answer
        }
        Some(Fault::HoldsTheAnswer) => {
            next.run(request).await;
            desk.send_modify(|books| {
                books.held.insert(reference);
            });
            std::future::pending().await
        }
        Some(Fault::Says(status, headers, body)) => {
            let mut answer = (StatusCode::from_u16(status).unwrap_or_default(), body).into_response();
            for (name, value) in headers {
                answer.headers_mut().insert(*name, http::HeaderValue::from_static(value));
            }
            answer
        }
    }
}

/// A response that breaks off before its first byte, and closes its connection.
fn broken() -> Response {
    Body::from_stream(stream::once(async { Err::<String, _>(io::Error::other("the line is cut")) }))
        .into_response()
}
