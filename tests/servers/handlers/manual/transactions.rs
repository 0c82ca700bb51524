//! The pages whose handlers need a database.

use std::time::Duration;

use axum::{
    Extension, Json, Router,
    extract::State,
    response::{IntoResponse, Response},
    routing::post,
};
use http::{Request, StatusCode};
use idem::{
    BoxError, Effect, Engine, Idempotency, Operation, PostgresStore, Problem, Reply, Scope, SqliteStore,
    StoredResponse,
    outbox::Message,
    service::Service,
    testing::{Harness, Provider, SqliteHarness, Trial, crash_test},
};
use tokio::time::Instant;

use super::{call as charge_card, call as pay, install};
use crate::rig::{self, app, idem, memory, number, postgres, request, tables};

const MESSAGES: &str = "SELECT count(*) FROM idempotency_key_outbox";
/// The README's handler has 22 faults, and 14 of them are also tried with the worker first.
const FAULTS_WITH_WORKER: usize = 36;

mod readme {
    use std::cell::Cell;

    use uuid::Uuid;

    use super::*;

    handlers_of!("readme");
    handlers_of!("testing");

    include!("transactions/random_key.rs");

    thread_local! {
        static IS_WRONG: Cell<bool> = const { Cell::new(false) };
    }

    fn shop(engine: Engine, store: SqliteStore, bank: Provider) -> (Router, Service<SqliteStore>) {
        install(bank);
        if !IS_WRONG.get() {
            return wire(engine, store);
        }
        let mut service = Service::new(&engine, &store, store.clone());
        let idem = Idempotency::for_account::<Account>(engine);
        let router = service.route("POST /charges", idem.resumable(wrong_charge));
        (router.layer(Extension(Account(42))).with_state(store), service)
    }

    #[tokio::test]
    async fn the_guide_shows_the_output_of_the_failing_test() {
        IS_WRONG.set(true);
        let story = rig::rejected(SqliteHarness::start().await, "killed after the call", buy_a_book).await;
        let page = include_str!("../../../../docs/guides/testing.md");
        assert!(page.contains(&format!("```text\n{story}```")), "the page lacks this output:\n{story}");
    }

    #[tokio::test]
    async fn a_book_is_paid_once() {
        let begun = Instant::now();
        let faults = crash_test(SqliteHarness::start().await, buy_a_book).await;
        println!("{faults} faults in {:.2?}, with creating and dropping the database", begun.elapsed());
        assert_eq!(faults, FAULTS_WITH_WORKER);
    }

    #[tokio::test]
    async fn a_book_is_paid_once_without_a_service() {
        let faults = crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            let bank = install(trial.provider("bank"));
            sqlx::query("CREATE TABLE orders (item text, charge text)").execute(store.pool()).await?;
            let app: Router =
                Router::new().route("/", post(idem(trial).resumable(charge))).with_state(store.clone());
            assert_eq!(trial.send(&app, &request(r#""a book""#)).await.status(), 201);
            assert_eq!(bank.ledger(), ["a book"]);
            assert_eq!(sqlx::query("SELECT 1 FROM orders").fetch_all(store.pool()).await?.len(), 1);
            Ok(())
        });
        assert_eq!(faults.await, 22);
    }

    #[tokio::test]
    async fn a_deploy_may_add_an_effect_at_the_end() {
        crash_test(memory().await, async |trial| {
            let bank = trial.provider("bank");
            let new = app(trial, &bank, async |mut op, bank| {
                rig::pay(&mut op, "charge", &bank, "5 EUR").await?;
                rig::pay(&mut op, "fee", &bank, "1 EUR").await?;
                rig::end(op, 201).await
            });
            deploy(trial, &app(trial, &bank, rig::charge), &new, &request("{}")).await;
            Ok(())
        })
        .await;
    }
}

mod readme_on_postgres {
    use std::assert_matches;

    use super::{PostgresStore as SqliteStore, *};

    handlers_of!("readme");

    #[tokio::test]
    async fn only_the_type_of_the_store_changes() {
        let faults = crash_test(postgres().await, async |trial| {
            let store = tables(trial, "CREATE TABLE orders (item text, charge text)").await;
            let bank = trial.provider("bank");
            install(bank.clone());
            let app = Router::new().route("/", post(idem(trial).resumable(charge))).with_state(store.clone());
            assert_eq!(trial.send(&app, &request(r#""a book""#)).await.status(), 201);
            assert_eq!((bank.ledger().len(), number(&store, "SELECT count(*) FROM orders").await), (1, 1));
            Ok(())
        });
        assert_eq!(faults.await, 22);
    }

    #[tokio::test]
    async fn the_service_books_each_charge_of_a_client_that_leaves() {
        crash_test(postgres().await, async |trial| {
            let store = tables(trial, "CREATE TABLE orders (item text, charge text)").await;
            let bank = install(trial.provider("bank"));
            let (router, service) = wire(trial.engine(), store.clone());
            trial.start(service);
            let mut request = request(r#""a book""#);
            *request.uri_mut() = "/charges".parse()?;
            trial.send_and_leave(&router, &request).await;
            let books = (bank.ledger().len(), number(&store, "SELECT count(*) FROM orders").await);
            assert_matches!(books, (0, 0) | (1, 1));
            // A reader's retries have to meet the keys that an earlier README has stored.
            assert_eq!(number(&store, "SELECT count(*) FROM idempotency_key WHERE scope <> '42'").await, 0);
            Ok(())
        })
        .await;
    }
}

mod tenants {
    use super::*;

    handlers_of!("rustdoc_tenants");

    #[tokio::test]
    async fn the_order_has_the_tenant_of_its_scope() {
        crash_test(postgres().await, async |trial| {
            let orders = "CREATE TABLE orders (tenant text DEFAULT current_setting('app.tenant'), item text)";
            let store = tables(trial, orders).await;
            let app = app(trial, &store, |op, store| order(op, State(store), Json("a book".to_owned())));
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            assert_eq!(number(&store, "SELECT count(*) FROM orders WHERE tenant = '42'").await, 1);
            Ok(())
        })
        .await;
    }
}

mod commits {
    use super::*;

    include!("transactions/fewer_commits.rs");

    #[tokio::test]
    async fn a_book_is_paid_and_announced_once() {
        crash_test(postgres().await, async |trial| {
            let store = tables(trial, "CREATE TABLE orders (item text, charge text)").await;
            let bank = install(trial.provider("bank"));
            let route = post(idem(trial).resumable(charge));
            let app: Router = Router::new().route("/", route).with_state(store.clone());
            assert_eq!(trial.send(&app, &request(r#""a book""#)).await.status(), 201);
            assert_eq!(bank.ledger(), ["a book"]);
            for count in ["SELECT count(*) FROM orders", MESSAGES] {
                assert_eq!(number(&store, count).await, 1, "{count}");
            }
            Ok(())
        })
        .await;
    }
}

mod errors {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("the balance is too low")]
    struct NoFunds;

    enum AppError {
        Refused(NoFunds),
        Failed(Problem),
    }

    impl From<idem::Error> for AppError {
        fn from(error: idem::Error) -> Self {
            match error.downcast::<NoFunds>() {
                Ok(own) => Self::Refused(own),
                Err(other) => Self::Failed(other.into()),
            }
        }
    }

    impl IntoResponse for AppError {
        fn into_response(self) -> Response {
            match self {
                Self::Refused(why) => (StatusCode::PAYMENT_REQUIRED, why.to_string()).into_response(),
                Self::Failed(problem) => problem.into_response(),
            }
        }
    }

    async fn withdraw(
        mut op: Operation,
        State(store): State<PostgresStore>,
        Json(cents): Json<u32>,
    ) -> Result<Reply, AppError> {
        let account = op.id().scope().as_str().to_owned();
        // The check is part of the step, so a resumed run does not check the debited balance.
        let debit = store.step(&mut op, "debit", async |tx| {
            let update =
                sqlx::query("UPDATE wallet SET cents = cents - $1 WHERE account = $2 AND cents >= $1");
            let done = update.bind(i64::from(cents)).bind(&account).execute(&mut **tx).await?;
            if done.rows_affected() == 0 { Err(NoFunds.into()) } else { Ok(()) }
        });
        debit.await?;
        let keyed = Effect::keyed(Duration::from_hours(6));
        let receipt: String = op.effect("pay", keyed, async |key| Ok(pay(cents, &key.hex()).await?)).await?;
        let answer = StoredResponse::json(201, &receipt)?;
        Ok(op.complete(answer).await?.into())
    }

    #[tokio::test]
    async fn a_wallet_is_debited_once_or_not_at_all() {
        for (cents, status, payouts, left) in [("500", 201, 1, 0), ("501", 402, 0, 500)] {
            crash_test(postgres().await, async |trial| {
                let store =
                    tables(trial, "CREATE TABLE wallet AS SELECT '42' AS account, 500::bigint AS cents")
                        .await;
                let bank = install(trial.provider("bank"));
                let app: Router =
                    Router::new().route("/", post(idem(trial).resumable(withdraw))).with_state(store.clone());
                assert_eq!(trial.send(&app, &request(cents)).await.status(), status);
                assert_eq!(bank.ledger().len(), payouts);
                assert_eq!(number(&store, "SELECT cents FROM wallet").await, left);
                Ok(())
            })
            .await;
        }
    }
}

mod rows {
    use idem::Error;

    use super::*;

    handlers_of!("events");
    include!("transactions/steps.rs");

    #[tokio::test]
    async fn two_keys_that_wait_for_one_balance_spend_it_once() {
        use tower::ServiceExt as _;
        let harness = postgres().await;
        let store = harness.postgres();
        let table =
            "CREATE TABLE balances (account bigint, cents bigint); INSERT INTO balances VALUES (1, 100)";
        sqlx::raw_sql(table).execute(store.pool()).await.unwrap();
        let own = store.clone();
        let handler = async move |mut op: Operation| {
            debit(&mut op, &own, 1, 100).await?;
            rig::end(op, 201).await
        };
        let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()).store_requests();
        let app = Router::new().route("/", post(idem.resumable(handler)));
        let send = async |key| {
            let request = Request::post("/").header("idempotency-key", key).body(String::new()).unwrap();
            app.clone().oneshot(request).await.unwrap().status().as_u16()
        };
        let mut lock = store.pool().begin().await.unwrap();
        sqlx::query("SELECT FROM balances FOR UPDATE").execute(&mut *lock).await.unwrap();
        let unlock = async {
            let waiting = "SELECT count(*) FROM pg_stat_activity
                WHERE datname = current_database() AND wait_event_type = 'Lock' AND query LIKE '%balances%'";
            while number(&store, waiting).await < 2 {}
            lock.commit().await.unwrap();
        };
        let (first, second, ()) = tokio::join!(send("a"), send("b"), unlock);
        assert_eq!((first.min(second), first.max(second)), (201, 402));
        assert_eq!(number(&store, "SELECT cents FROM balances").await, 0);
    }

    #[tokio::test]
    async fn a_reservation_an_order_and_its_event_are_written_once() {
        const TABLES: &str = "CREATE TABLE orders (id bigserial, item text);
            CREATE TABLE reservation (id bigserial, item text)";
        crash_test(postgres().await, async |trial| {
            let store = tables(trial, TABLES).await;
            let app = app(trial, &store, async |mut op, store| {
                reserve(&mut op, &store, "a book".to_owned()).await?;
                order(op, State(store), Json("a book".to_owned())).await
            });
            let answer = trial.send(&app, &request("{}")).await;
            assert_eq!(*answer.body(), number(&store, "SELECT id FROM orders").await.to_string());
            for count in ["SELECT count(*) FROM orders", "SELECT count(*) FROM reservation", MESSAGES] {
                assert_eq!(number(&store, count).await, 1, "{count}");
            }
            Ok(())
        })
        .await;
    }
}
