//! The service that a release and the checkout both run. Its routes, effects and messages are in the dumps:
//! add new ones, and leave these as they are.

use std::{
    future::pending,
    io, mem,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::State,
    routing::post,
};
use http::{HeaderMap, Request, StatusCode};
use idem::{
    Effect, Engine, Fault, Idempotency, KeyId, Operation, PostgresStore, Problem, Reply, Scope,
    StoredResponse, engine::ProviderKey, postgres::Message, worker::Worker,
};
use idem_test_support::Database;
use tokio::sync::Notify;
use tower::ServiceExt as _;

/// What goes wrong in a request, and at which call or place of the handler.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Trouble {
    None,
    /// The handler never goes on, which leaves the record of a killed process.
    Crash(&'static str),
    Timeout(&'static str),
    Refusal(&'static str),
}

#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) store: PostgresStore,
    trouble: Trouble,
    crashed: Arc<Notify>,
    calls: Arc<Mutex<Vec<String>>>,
}

pub(crate) fn id(key: &str) -> KeyId {
    KeyId::new(Scope::new(42).unwrap(), key.parse().unwrap())
}

impl Shop {
    pub(crate) async fn start(database: &Database) -> Self {
        let store = PostgresStore::new(database.pool(4).await).await.unwrap();
        store.migrate().await.unwrap();
        Self { store, trouble: Trouble::None, crashed: Arc::default(), calls: Arc::default() }
    }

    /// Sends the request of this key, whose first word is its route, and describes the answer.
    pub(crate) async fn ask(&self, key: &str, trouble: Trouble) -> String {
        self.send(key, r#"{"item": "Bücher", "cents": 1250}"#, trouble).await
    }

    pub(crate) async fn send(&self, key: &str, body: &'static str, trouble: Trouble) -> String {
        let request = Request::post(format!("/{}?b=2&a=1", key.split('-').next().unwrap()))
            .header("idempotency-key", key)
            .header("content-type", "application/json");
        let router = Self { trouble, ..self.clone() }.router();
        let (head, body) = tokio::select! {
            answer = router.oneshot(request.body(Body::from(body)).unwrap()) => answer.unwrap().into_parts(),
            () = self.crashed.notified() => return "no answer".to_owned(),
        };
        let (status, body) = (head.status.as_u16(), to_bytes(body, usize::MAX).await.unwrap());
        let headers = ["content-type", "location", "idempotent-replayed"]
            .map(|name| head.headers.get(name).map_or("-", |value| value.to_str().unwrap()));
        if headers[0] == "application/problem+json" {
            // The wording of a problem may change.
            let problem: serde_json::Value = serde_json::from_slice(&body).unwrap();
            return format!("{status} {}", problem["type"]);
        }
        format!("{status} {headers:?} {}", body.escape_ascii())
    }

    /// The calls to the provider since the last time, with their provider keys.
    pub(crate) fn calls(&self) -> String {
        format!("{:?}", mem::take(&mut *self.calls.lock().unwrap()))
    }

    pub(crate) async fn texts(&self, query: &'static str) -> Vec<String> {
        sqlx::query_scalar(query).fetch_all(self.store.pool()).await.unwrap()
    }

    pub(crate) fn worker(&self) -> Worker {
        Worker::new(&self.store).finish("order", self.idem().finisher::<Body, _>(self.router()))
    }

    fn idem(&self) -> Idempotency {
        Idempotency::new(Engine::new(self.store.clone()), |_| Scope::new(42).ok()).wait(Duration::ZERO)
    }

    fn router(&self) -> Router {
        Router::new()
            .route("/order", post(self.idem().completable("order").resumable(order)))
            .route("/refund", post(self.idem().at_most_once(refund)))
            .with_state(self.clone())
    }

    async fn reach(&self, place: &'static str) -> Result<(), Fault> {
        if self.trouble == Trouble::Crash(place) {
            self.crashed.notify_one();
            pending().await
        } else if self.trouble == Trouble::Timeout(place) {
            Err(io::Error::other("timed out").into())
        } else if self.trouble == Trouble::Refusal(place) {
            Err(Fault::not_done("refused"))
        } else {
            Ok(())
        }
    }

    async fn call(&self, name: &'static str, key: ProviderKey) -> Result<String, Fault> {
        self.calls.lock().unwrap().push(format!("{name} {} {}", key.hex(), key.uuid()));
        self.reach(name).await?;
        Ok(format!("{name}_{}", &key.hex()[..6]))
    }
}

async fn order(
    mut op: Operation,
    State(shop): State<Shop>,
    headers: HeaderMap,
    body: String,
) -> Result<Reply, Problem> {
    shop.reach("start").await.map_err(|_| io::Error::other("out of order"))?;
    let key = op.id().key().as_str().to_owned();
    let reserved = Message::json("reserved", &key)?;
    let step = shop.store.step(&mut op, "reserve", async |tx| {
        tx.emit(reserved).await?;
        Ok(7)
    });
    let shelf: i64 = step.await?;
    op.effect("quote", Effect::repeatable(), async |key| shop.call("quote", key).await.map(drop)).await?;
    let a_day = Effect::keyed(Duration::from_hours(24));
    let charge: String = op.effect("charge", a_day, |key| shop.call("charge", key)).await?;
    let mail: String = op.effect("mail", Effect::at_most_once(), |key| shop.call("mail", key)).await?;
    shop.reach("end").await.map_err(|_| io::Error::other("out of order"))?;
    let mut tx = shop.store.begin(op).await?;
    let placed = Message::new("placed", headers["content-type"].to_str()?, body)?;
    tx.emit(placed.header("trace", "t-1")?.ordered_by(&key)?).await?;
    tx.emit(Message::json("placed", &charge)?.ordered_by(&key)?).await?;
    let answer = StoredResponse::json(201, &(shelf, charge, mail))?.header("location", "/order/7");
    Ok(tx.complete(answer).await?.into())
}

async fn refund(State(shop): State<Shop>) -> (StatusCode, &'static [u8]) {
    shop.calls.lock().unwrap().push("refund".to_owned());
    match shop.reach("refund").await {
        Ok(()) => (StatusCode::OK, b"\x00\xffno text"),
        Err(_) => (StatusCode::PAYMENT_REQUIRED, b"declined"),
    }
}
