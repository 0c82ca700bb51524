//! A shop that sends its customers to the provider's page. The README in this folder explains it.
//!
//! `tests/servers/handlers/checkout` tests these files, also on Postgres. No real provider was called.
//!
//! ```text
//! cargo run --example checkout
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

mod app;
mod checkout;
mod deadline;
mod fulfil;
mod mock;
mod outcome;
mod remote;
mod routes;
mod webhook;

use std::{sync::Arc, time::Duration};

use axum::{Router, http::Request};
use idem::{prelude::*, service::Running};
use tower::ServiceExt as _;

use app::{App, TABLES};
use deadline::DEADLINE;
use mock::{Mock, SECRET};
use remote::Payment;

/// On Postgres, these are `PostgresStore` and `PgConnection`.
type Store = SqliteStore;
type Connection = sqlx::SqliteConnection;

/// How long `main` waits for the background work.
const GIVE_UP_AFTER: Duration = Duration::from_mins(10);

struct Shop {
    store: Store,
    router: Router,
    running: Running,
    mock: Arc<Mock>,
}

impl Shop {
    async fn check_out(&self, key: &str, expected: u16) -> Result<(), BoxError> {
        let request = Request::post("/checkouts").header("idempotency-key", key);
        let request = request.header("content-type", "application/json").body(r#""a book""#.to_owned())?;
        let status = self.router.clone().oneshot(request).await?.status();
        println!("  POST /checkouts gets {status}");
        assert_eq!(status, expected);
        Ok(())
    }

    async fn send_events_twice(&self) -> Result<(), BoxError> {
        for event in self.mock.take_events().await? {
            println!("  the provider sends twice: {}", event.body());
            for _ in 0..2 {
                assert_eq!(self.router.clone().oneshot(event.clone()).await?.status(), 204);
            }
        }
        Ok(())
    }

    /// Runs the job now, so that the example need not wait for its time.
    async fn reach_deadline(&self, session: &str, round: u32) -> Result<(), BoxError> {
        println!("  round {round} of the deadline comes");
        let order = sqlx::query_scalar("SELECT id FROM orders WHERE session = $1").bind(session);
        let due = (order.fetch_one(self.store.pool()).await?, round);
        Ok(self.running.job(DEADLINE).run(due.clone(), due).await?)
    }

    async fn show(&self, session: &str, expected: (&str, i64)) -> Result<(), BoxError> {
        let read =
            sqlx::query_as("SELECT state, units FROM orders JOIN stock USING (item) WHERE session = $1");
        let (state, units): (String, i64) = read.bind(session).fetch_one(self.store.pool()).await?;
        println!("  the order is {state}; books in stock: {units}");
        assert_eq!((state.as_str(), units), expected);
        Ok(())
    }

    async fn tell(&self) -> Result<(), BoxError> {
        println!("A customer pays by card. The provider's first reply is lost.");
        self.mock.0.lock().await.loses_next_reply = true;
        self.check_out("cart-1", 503).await?;
        self.check_out("cart-1", 201).await?;
        self.mock.pay("cs_1", Payment::Succeeded).await;
        self.send_events_twice().await?;
        self.show("cs_1", ("paid", 2)).await?;

        println!("A customer leaves the page open, and comes back too late.");
        self.check_out("cart-2", 201).await?;
        self.reach_deadline("cs_2", 0).await?;
        assert!(!self.mock.pay("cs_2", Payment::Succeeded).await);
        println!("  the page refuses the payment");
        self.send_events_twice().await?;
        self.show("cs_2", ("released", 2)).await?;

        println!("A customer pays by bank debit. It fails a day later, and that webhook is lost.");
        self.check_out("cart-3", 201).await?;
        self.mock.pay("cs_3", Payment::Processing).await;
        self.send_events_twice().await?;
        self.reach_deadline("cs_3", 0).await?;
        self.show("cs_3", ("reserved", 1)).await?;
        self.mock.end_debit("cs_3", false).await;
        self.reach_deadline("cs_3", 1).await?;
        self.show("cs_3", ("released", 2)).await
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::ERROR).init();
    let folder = tempfile::tempdir()?;
    let store = Store::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    for sql in [TABLES, "INSERT INTO stock VALUES ('a book', 500, 3)"] {
        sqlx::raw_sql(sql).execute(store.pool()).await?;
    }

    let mock = Arc::new(Mock::default());
    let app = App {
        store: store.clone(),
        provider: Arc::<Mock>::clone(&mock),
        warehouse: Arc::<Mock>::clone(&mock),
        webhook_secret: SECRET.to_owned(),
    };
    let (router, service) = routes::wire(Engine::new(store.clone()), app);
    let shop = Shop { store, router, running: service.start(), mock };
    shop.tell().await?;

    let mut poll = tokio::time::interval(Duration::from_millis(100));
    let began = poll.tick().await;
    while shop.mock.0.lock().await.shipments.is_empty() {
        assert!(poll.tick().await - began < GIVE_UP_AFTER, "the paid order was not shipped");
    }
    shop.running.stop(Duration::from_secs(5)).await;
    let records = shop.mock.0.lock().await;
    println!("sessions: {}, shipments: {}", records.sessions.len(), records.shipments.len());
    assert_eq!((records.sessions.len(), records.shipments.len()), (3, 1));
    Ok(())
}

#[test]
fn each_order_ends_as_paid_or_as_released() -> Result<(), BoxError> {
    main()
}
