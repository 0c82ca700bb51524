//! A server whose handlers charge, decline and fail, as the number of the order says.

use std::{
    collections::{HashMap, HashSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use axum::{Router, extract::State, routing::post};
use http::StatusCode;
use idem::{Effect, Engine, Idempotency, Operation, Policy, Problem, Scope, memory::MemoryStore};
use tokio::net::TcpListener;

#[derive(Default)]
pub(crate) struct Ledger {
    charges: Mutex<HashMap<u64, u32>>,
    answered: Mutex<HashSet<u64>>,
}

impl Ledger {
    pub(crate) fn charges(&self, order: u64) -> u32 {
        self.charges.lock().expect("no panic").get(&order).copied().unwrap_or(0)
    }

    fn charge(&self, order: u64) {
        *self.charges.lock().expect("no panic").entry(order).or_default() +=
            u32::from(!order.is_multiple_of(7));
    }

    fn answer(&self, order: u64) -> (StatusCode, String) {
        let is_first = self.answered.lock().expect("no panic").insert(order);
        // The other presets rely on a 429 coming before the work.
        let may_throttle = order.is_multiple_of(5) && route(order) != "final";
        match order % 7 {
            0 => (StatusCode::PAYMENT_REQUIRED, "declined".to_owned()),
            1 => (StatusCode::CREATED, "too large to keep".repeat(1000)),
            2 if is_first => (StatusCode::INTERNAL_SERVER_ERROR, "failed".to_owned()),
            3 | 4 if is_first && may_throttle => (StatusCode::TOO_MANY_REQUESTS, "later".to_owned()),
            _ => (StatusCode::CREATED, "paid".to_owned()),
        }
    }
}

pub(crate) fn route(order: u64) -> &'static str {
    match order % 3 {
        0 => "resumable",
        1 => "once",
        _ => "final",
    }
}

async fn resumable(
    mut op: Operation,
    State(ledger): State<Arc<Ledger>>,
    order: String,
) -> Result<(StatusCode, String), Problem> {
    let order = order.parse().expect("a number");
    op.effect("charge", Effect::at_most_once(), async |_| {
        ledger.charge(order);
        Ok(())
    })
    .await?;
    Ok(ledger.answer(order))
}

async fn once(State(ledger): State<Arc<Ledger>>, order: String) -> (StatusCode, String) {
    let order = order.parse().expect("a number");
    ledger.charge(order);
    ledger.answer(order)
}

pub(crate) async fn start() -> (SocketAddr, Arc<Ledger>) {
    let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new(1_u64).ok());
    let idem = idem.required().never_finished().max_request(100).policy(Policy::default().max_response(4096));
    let ledger = Arc::<Ledger>::default();
    let app = Router::new()
        .route("/resumable", post(idem.resumable(resumable)))
        .route("/once", post(idem.at_most_once(once)))
        .route("/final", post(idem.at_most_once(once).errors_are_final()))
        .with_state(Arc::clone(&ledger));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async { axum::serve(listener, app).await });
    (address, ledger)
}
