//! A handler that queues a job, as in the guide on jobs, on both stores. The guide's schedule
//! has its tests in `examples/subscriptions`.

use axum::{Json, Router, extract::State, http::StatusCode};
use idem::{
    prelude::*,
    service::Service,
    testing::{Harness as _, SqliteHarness, crash_test},
};
use uuid::Uuid;

use crate::rig::{self, app, idem, number, postgres, request, tables};

include!("jobs/accept.rs");

#[tokio::test]
async fn an_accepted_payout_is_queued_once() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = trial.harness().sqlite();
        let table = "CREATE TABLE payouts (id text PRIMARY KEY, cents int)";
        sqlx::raw_sql(table).execute(store.pool()).await?;
        // A trial follows one operation, so the job has an engine of its own.
        let payout =
            Job::new(&Engine::new(store.clone()), "payout", async |_, cents: i64| Ok(cents.to_string()));
        let app = app(trial, &store, |op, state| accept(op, State(state), Json(500)));
        let id: String = serde_json::from_slice(trial.send(&app, &request("{}")).await.body())?;
        assert_eq!(Relay::without_publisher(store).job(&payout).pass().await?.published, 1);
        assert_eq!(payout.run(id, 500).await?, "500");
        Ok(())
    })
    .await;
}

mod on_postgres {
    use super::{PostgresStore as SqliteStore, *};

    include!("jobs/accept.rs");

    #[tokio::test]
    async fn a_trial_runs_the_payout_that_its_request_has_queued() {
        crash_test(postgres().await, async |trial| {
            let store = tables(trial, "CREATE TABLE payouts (id text PRIMARY KEY, cents bigint)").await;
            let bank = trial.provider("bank");
            let mut service = Service::new(&trial.engine(), &store, store.clone());
            service.job(PAYOUT, async move |mut op, _, cents| {
                Ok(rig::pay(&mut op, "pay", &bank, &cents.to_string()).await?)
            });
            let route = service.route("POST /", idem(trial).store_requests().resumable(accept));
            let app: Router = route.with_state(store.clone());
            trial.start(service);
            assert_eq!(trial.send(&app, &request("500")).await.status(), 202);
            assert_eq!(trial.run_queued().await, ["payout"]);
            assert_eq!(trial.run_queued().await, [""; 0]);
            assert_eq!(trial.provider("bank").ledger(), ["500"]);
            assert_eq!(number(&store, "SELECT count(*) FROM payouts").await, 1);
            Ok(())
        })
        .await;
    }
}
