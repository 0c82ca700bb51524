//! A service on the store finishes the request of a process that was killed after its charge.

use std::{
    collections::BTreeSet,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Extension, Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::StatusCode,
};
use idem::{
    admin::Admin as _,
    conformance::Harness as _,
    prelude::*,
    service::{Running, Service},
    store,
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Runtime,
    sync::Notify,
    time::{interval, timeout},
};
use tower::ServiceExt as _;

use super::{HOUR, MySqlHarness};
use crate::MySqlStore;

const PATIENCE: Duration = Duration::from_mins(1);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(u32);

/// It charges once for each key, and never answers the first call.
#[derive(Default)]
struct Bank {
    calls: Mutex<Vec<String>>,
    has_charged: Notify,
}

impl Bank {
    async fn charge(&self, key: String) -> Result<(), Fault> {
        let is_first = self.calls.lock().unwrap().is_empty();
        self.calls.lock().unwrap().push(key);
        if is_first {
            self.has_charged.notify_one();
            pending::<()>().await;
        }
        Ok(())
    }
}

async fn charge(mut op: Operation, State(bank): State<Arc<Bank>>) -> Result<Reply, Problem> {
    op.effect("charge", Effect::keyed(HOUR * 6), async |key| bank.charge(key.hex()).await).await?;
    Ok(op.complete((StatusCode::CREATED, "charged")).await?)
}

fn start(store: &MySqlStore, bank: &Arc<Bank>) -> (Router, Running) {
    let engine = Engine::new(store.clone());
    let mut service = Service::without_outbox(&engine, store, Arc::clone(bank));
    let route = service.route("POST /charges", Idempotency::for_account::<Account>(engine).resumable(charge));
    (route.layer(Extension(Account(7))).with_state(Arc::clone(bank)), service.start())
}

fn post() -> Request {
    Request::post("/charges").header("idempotency-key", "a3f7b9d1-order-1001").body(Body::empty()).unwrap()
}

#[test]
fn the_worker_finishes_a_killed_request_with_one_charge() {
    let survivor = Runtime::new().unwrap();
    let harness = survivor.block_on(MySqlHarness::start());
    let bank = Arc::new(Bank::default());

    // Like a kill, the end of a runtime stops its tasks and closes their connections without a last write.
    let victim = Runtime::new().unwrap();
    let killed = victim.block_on(async {
        let (router, running) = start(&harness.connect(harness.database.options(), 2).await, &bank);
        victim.spawn(router.oneshot(post()));
        timeout(PATIENCE, bank.has_charged.notified()).await.expect("the request reaches the bank");
        running
    });
    drop(victim);
    drop(killed);

    survivor.block_on(async {
        let store = &harness.store;
        assert_eq!(store.stuck(9).await.unwrap(), [], "the killed process still has its lease");
        harness.elapse(HOUR).await;
        let [abandoned] = store.stuck(9).await.unwrap().try_into().unwrap();

        let (router, running) = start(store, &bank);
        let finished = async {
            let mut pause = interval(Duration::from_millis(20));
            while store.find(&abandoned.id).await.unwrap().unwrap().state == store::State::InProgress {
                pause.tick().await;
            }
        };
        timeout(PATIENCE, finished).await.expect("the worker finishes the request");

        let replay = router.oneshot(post()).await.unwrap();
        assert_eq!(replay.status(), 201);
        assert_eq!(to_bytes(replay.into_body(), 100).await.unwrap(), "charged");
        assert_eq!(running.stop(PATIENCE).await, 0);
    });

    let calls = bank.calls.lock().unwrap();
    assert_eq!(calls.len(), 2, "the request and the worker call the bank, and the replay does not");
    assert_eq!(BTreeSet::from_iter(&*calls).len(), 1, "both calls have one key, so the bank charges once");
}
