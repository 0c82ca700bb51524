//! The README's charge through a `Service`, against the same one wired by hand.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::{Request, State},
    middleware::map_request,
    routing::post,
};
use idem::{prelude::*, service::Service};
use sqlx::{PgPool, postgres::PgConnectOptions};

use crate::{
    Plan, compare, heading,
    load::Job,
    ours::{self, KEYED},
};

/// Both ways use one store, so the idle polls of the workers and the relay slow both alike.
macro_rules! compare_on {
    ($kind:ty, $store:ident, $plan:expr, $pool:expr) => {
        let idem = Idempotency::recommended(Engine::new($store.clone()), |request| {
            Scope::new(request.extensions.get::<u64>()?).ok()
        });
        let charge = idem.resumable(ours::charge!($kind));
        let worker = Worker::new(&$store).route("POST /charges", &charge, $store.clone()).spawn();
        let by_hand = Router::new().route("/charges", post(charge));

        let engine = Engine::new($store.clone());
        let mut service = Service::new(&engine, &$store, $store.clone());
        let idem = Idempotency::for_account::<u64>(engine);
        let mounted = service.route("POST /charges", idem.resumable(ours::charge!($kind)));
        let running = service.start();

        let [by_hand, mounted] =
            [by_hand, mounted].map(|app| app.layer(map_request(authenticate)).with_state($store.clone()));
        compare($plan, Job::Charge, [("by hand", &by_hand), ("service", &mounted)], $pool, None).await;
        worker.stop(STOP_WITHIN).await;
        running.stop(STOP_WITHIN).await;
    };
}

const STOP_WITHIN: Duration = Duration::from_secs(5);

/// A difference of a few percent needs many short rounds.
pub(crate) async fn measure(plan: &Plan, server: PgConnectOptions, pool: &PgPool) {
    let plan = Plan { rounds: plan.rounds * plan.rounds, each: plan.each / 3, ..*plan };
    heading(&plan, "a service on Postgres, against hand wiring");
    let store = ours::store(server).await;
    compare_on!(PostgresStore, store, &plan, Some(pool));

    heading(&plan, "a service on SQLite, against hand wiring");
    let folder = tempfile::tempdir().expect("a folder");
    let store = ours::sqlite_store(&folder.path().join("idem.db"), idem::sqlite::Settings::new()).await;
    compare_on!(SqliteStore, store, &plan, None);
}

async fn authenticate(mut request: Request) -> Request {
    let account = request.headers().get("account").and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
    request.extensions_mut().insert(account.expect("an account"));
    request
}
