//! The pages whose handlers run on any store.

use std::{
    cell::Cell,
    future::{Ready, ready},
    io,
    time::Duration,
};

use axum::{Extension, Json, Router, routing::post};
use idem::{
    Effect, Idempotency, Operation, Problem, Reply, StoredResponse,
    engine::EffectName,
    testing::{Harness as _, ProviderError, crash_test},
    worker::Worker,
};

use super::{call, install};
use crate::rig::{app, idem, memory, request};

mod batches {
    use std::collections::BTreeMap;

    use super::*;

    handlers_of!("batches");

    async fn pay_out(payee: &str, cents: u64, key: &str) -> Result<Option<String>, ProviderError> {
        call(format!("{payee} {cents}"), key).await.map(Some)
    }

    #[tokio::test]
    async fn each_payee_is_paid_once() {
        // More than run at once.
        let payouts: BTreeMap<_, _> = ('a'..='j').map(String::from).zip(1..).collect();
        let due: Vec<_> = payouts.iter().map(|(payee, cents)| format!("{payee} {cents}")).collect();
        crash_test(memory().await, async |trial| {
            let (bank, app) = (install(trial.provider("bank")), app(trial, &Json(payouts.clone()), pay_all));
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            let mut paid = bank.ledger();
            paid.sort();
            assert_eq!(paid, due);
            Ok(())
        })
        .await;
    }
}

mod charge {
    use std::{cell::RefCell, collections::BTreeSet, time::SystemTime};

    use http::StatusCode;
    use idem::{
        BoxError, Delayed, Engine, Error, Fault, Job, JobName, Scope, SqliteStore,
        engine::ProviderKey,
        error::ErrorKind,
        outbox::Relay,
        testing::{Harness as _, Quirk, SqliteHarness},
    };
    use tower::ServiceExt as _;
    use uuid::Uuid;

    use super::*;

    handlers_of!("charge");

    mod captures;

    thread_local! {
        static IS_SOLD_OUT: Cell<bool> = const { Cell::new(false) };
        static IS_LATE: Cell<bool> = const { Cell::new(false) };
        /// Each authorisation succeeds without the fake provider.
        static IS_APPROVED: Cell<bool> = const { Cell::new(false) };
        /// What the next captures get, the last one first.
        static CAPTURES: RefCell<Vec<ProviderError>> = const { RefCell::new(Vec::new()) };
        static RELEASED: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
        /// While it is `Some`, every call times out, and is counted.
        static OUTAGE: Cell<Option<u32>> = const { Cell::new(None) };
    }

    fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_hours(IS_LATE.get().into())
    }

    fn reach() -> Result<(), ProviderError> {
        let Some(calls) = OUTAGE.get() else { return Ok(()) };
        OUTAGE.set(Some(calls + 1));
        Err(ProviderError::TimedOut)
    }

    fn answer(called: Result<String, ProviderError>) -> Result<Answer, ProviderError> {
        match called {
            Err(ProviderError::Declined) => Ok(Answer::Declined),
            Err(ProviderError::Rejected) => Ok(Answer::Refused),
            other => other.map(Answer::Approved),
        }
    }

    async fn authorize(key: &str) -> Result<Answer, ProviderError> {
        reach()?;
        if IS_APPROVED.get() {
            return Ok(Answer::Approved(key.to_owned()));
        }
        answer(call("authorize", key).await)
    }

    async fn capture(_: &str, key: &str) -> Result<Answer, ProviderError> {
        let Some(script) = CAPTURES.with_borrow_mut(Vec::pop) else {
            return answer(call("capture", key).await);
        };
        answer(Err(script))
    }

    fn release(authorization: &str) -> Ready<io::Result<()>> {
        RELEASED.with_borrow_mut(|released| released.insert(authorization.to_owned()));
        ready(Ok(()))
    }

    async fn one_seat(store: &SqliteStore) {
        let table = "CREATE TABLE shows (id int, free int); INSERT INTO shows VALUES (7, 1)";
        sqlx::raw_sql(table).execute(store.pool()).await.unwrap();
    }

    async fn free_seats(store: &SqliteStore) -> i64 {
        sqlx::query_scalar("SELECT free FROM shows").fetch_one(store.pool()).await.unwrap()
    }

    fn is_sold_out() -> Ready<io::Result<bool>> {
        ready(Ok(IS_SOLD_OUT.get()))
    }

    async fn cancel(key: &str) -> Result<(), ProviderError> {
        reach()?;
        super::super::BANK.with_borrow(Clone::clone).unwrap().void(key).await
    }

    async fn cancel_payment(key: &str) -> Result<Option<String>, ProviderError> {
        let charge = super::super::BANK.with_borrow(Clone::clone).unwrap().find(key);
        if IS_LATE.get() && charge.is_some() {
            return Ok(charge);
        }
        cancel(key).await.map(|()| None)
    }

    async fn is_captured(authorization: &str, key: &ProviderKey) -> Result<bool, Fault> {
        Ok(approved(capture(authorization, &key.hex()).await?, key)?.is_some())
    }

    #[tokio::test]
    async fn a_charge_at_the_till_stands_if_its_void_is_too_late() {
        IS_LATE.set(true);
        crash_test(memory().await, async |trial| {
            let bank = install(trial.provider("bank").with(Quirk::LosesReplies));
            let response = trial.send(&app(trial, &(), |op, ()| pay_at_the_till(op)), &request("{}")).await;
            assert_eq!(response.status(), if bank.ledger().is_empty() { 402 } else { 201 });
            Ok(())
        })
        .await;
    }

    #[tokio::test]
    async fn a_charge_at_the_till_stands_or_is_voided() {
        for quirk in [Quirk::LosesReplies, Quirk::RejectsRepeats, Quirk::ReplaysErrors] {
            crash_test(memory().await, async |trial| {
                let bank = install(trial.provider("bank").with(quirk));
                let response =
                    trial.send(&app(trial, &(), |op, ()| pay_at_the_till(op)), &request("{}")).await;
                let ended = (response.status().as_u16(), bank.ledger().len());
                assert!(
                    ended == (402, 0) || (ended == (201, 1) && quirk != Quirk::LosesReplies),
                    "{ended:?}"
                );
                Ok(())
            })
            .await;
        }
    }

    #[tokio::test]
    async fn a_held_seat_is_paid_or_free_whether_the_retry_comes_in_time_or_late() {
        for (is_late, declines) in [(false, false), (true, false), (false, true)] {
            let given_up = Cell::new(0);
            crash_test(SqliteHarness::start().await, async |trial| {
                let (store, bank) = (trial.harness().sqlite(), trial.provider("bank"));
                let bank = install(if declines { bank.declining() } else { bank });
                one_seat(&store).await;
                let app = app(trial, &store, |op, store| buy_a_ticket(op, store, 7));
                IS_LATE.set(false);
                trial.send_once(&app, &request("{}")).await;
                IS_LATE.set(is_late);
                let status = trial.send(&app, &request("{}")).await.status().as_u16();
                let expected = if status == 201 { (201, "authorize, capture", 0) } else { (402, "", 1) };
                assert_eq!((status, &*bank.ledger().join(", "), free_seats(&store).await), expected);
                given_up.set(given_up.get() + usize::from(status == 402));
                Ok(())
            })
            .await;
            assert_eq!(given_up.get() > 0, is_late || declines);
        }
    }

    #[tokio::test]
    async fn only_the_refusal_of_a_first_capture_frees_the_seat_and_the_card() {
        use ProviderError::{Rejected, TimedOut};
        for (captures, expected) in [(vec![Rejected], (402, 1, 1)), (vec![Rejected, TimedOut], (503, 0, 0))] {
            let harness = SqliteHarness::start().await;
            let store = harness.sqlite();
            one_seat(&store).await;
            let own = store.clone();
            let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok());
            let app = Router::new().route("/", post(idem.resumable(move |op| buy_a_ticket(op, own, 7))));
            CAPTURES.set(captures);
            RELEASED.take();
            IS_APPROVED.set(true);
            app.clone().oneshot(request("{}")).await.unwrap();
            let status = app.oneshot(request("{}")).await.unwrap().status().as_u16();
            assert_eq!((status, free_seats(&store).await, RELEASED.take().len()), expected);
        }
    }

    #[tokio::test]
    async fn a_hold_is_released_at_its_deadline_unless_the_capture_has_taken_it() {
        for is_captured in [false, true] {
            crash_test(SqliteHarness::start().await, async |trial| {
                let store = trial.harness().sqlite();
                sqlx::raw_sql(HOLDS).execute(store.pool()).await?;
                // A trial follows one operation, so the job has an engine of its own.
                let job = release_job(&Engine::new(store.clone()), store.clone());
                let app = app(trial, &store, async |op, store| keep_hold(op, &store, "auth 1").await);
                assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
                let capture = sqlx::query("UPDATE holds SET taken_by = 'capture' WHERE $1").bind(is_captured);
                capture.execute(store.pool()).await?;
                let relay = Relay::without_publisher(store).job(&job);
                assert_eq!(relay.pass().await?.published, 0);
                trial.harness().elapse(Duration::from_hours(6 * 24)).await;
                assert_eq!((relay.pass().await?.published, RELEASED.take().is_empty()), (1, is_captured));
                Ok(())
            })
            .await;
        }
    }

    #[tokio::test]
    async fn a_release_that_has_taken_its_hold_is_finished() {
        crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            for sql in [HOLDS, "INSERT INTO holds VALUES ('h', 'auth 1', NULL)"] {
                sqlx::raw_sql(sql).execute(store.pool()).await?;
            }
            let job = release_job(&trial.engine(), store);
            trial.run(|| job.run("h", "h".to_owned())).await?;
            assert_eq!(Vec::from_iter(RELEASED.take()), ["auth 1"]);
            Ok(())
        })
        .await;
    }

    fn release_job(engine: &Engine, store: SqliteStore) -> Job<String, ()> {
        RELEASE.job(engine, store, release_hold)
    }

    #[tokio::test]
    async fn a_held_seat_comes_free_while_the_provider_is_down() {
        let harness = SqliteHarness::start().await;
        let store = harness.sqlite();
        one_seat(&store).await;
        let (own, idem) =
            (store.clone(), Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()));
        let app = Router::new().route("/", post(idem.resumable(move |op| buy_a_ticket(op, own, 7))));
        OUTAGE.set(Some(0));
        // The late runs make one call each, which is the void.
        for (is_late, free, calls) in [(false, 0, 1), (false, 0, 2), (true, 1, 3), (true, 1, 4)] {
            IS_LATE.set(is_late);
            let status = app.clone().oneshot(request("{}")).await.unwrap().status();
            assert_eq!((status.as_u16(), free_seats(&store).await, OUTAGE.get()), (503, free, Some(calls)));
        }
    }

    #[tokio::test]
    async fn a_seat_may_be_sold_or_come_free_before_the_retry() {
        for at_first in [true, false] {
            crash_test(memory().await, async |trial| {
                let (bank, app) = (install(trial.provider("bank")), app(trial, &(), |op, ()| buy_a_seat(op)));
                IS_SOLD_OUT.set(at_first);
                trial.send_once(&app, &request("{}")).await;
                IS_SOLD_OUT.set(!at_first);
                let has_seat = trial.send(&app, &request("{}")).await.status() == 201;
                assert_eq!(bank.ledger().join(", "), if has_seat { "charge" } else { "charge, refund" });
                Ok(())
            })
            .await;
        }
    }
}

mod abandoned {
    use idem::{
        Engine,
        service::Service,
        testing::{MemoryHarness, Trial},
    };

    use super::*;
    use crate::rig::Checked;

    handlers_of!("abandoned");

    async fn pays_its_account(trial: &Trial<MemoryHarness>, app: &Router) -> Checked {
        let mut request = request("5");
        *request.uri_mut() = "/v1/payouts".parse()?;
        request.extensions_mut().insert(Account("42".to_owned()));
        assert_eq!(trial.send(app, &request).await.body(), r#"["42","5"]"#);
        Ok(())
    }

    #[tokio::test]
    async fn the_worker_gives_the_answer_that_the_client_would_get() {
        crash_test(memory().await, async |trial| {
            let engine = trial.engine();
            let mut service = Service::without_outbox(&engine, &trial.harness().store(), ());
            let app = routes(&mut service, engine);
            trial.start(service);
            pays_its_account(trial, &app).await
        })
        .await;
    }

    #[tokio::test]
    async fn a_worker_that_is_wired_by_hand_gives_the_same_answer() {
        crash_test(memory().await, async |trial| {
            let idem = idem(trial).store_requests().restore(|scope, extensions| {
                extensions.insert(Account(scope.as_str().to_owned()));
            });
            let pay_out = idem.resumable(pay_out);
            trial.worker(Worker::new(&trial.harness().store()).route("POST /v1/payouts", &pay_out, ()));
            let app = Router::new().nest("/v1", Router::new().route("/payouts", post(pay_out)));
            pays_its_account(trial, &app).await
        })
        .await;
    }
}
