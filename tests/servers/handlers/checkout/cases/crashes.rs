//! `crash_test` for the route and both jobs.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use idem::{
    prelude::*,
    service::Running,
    testing::{self, ProviderError, Quirk, Trial, crash_test},
};

use super::{
    Keys,
    app::App,
    deadline::DEADLINE,
    fulfil::FULFIL,
    keys,
    mock::Mock,
    remote::{Page, Payment, Provider, Session, Warehouse},
    routes::wire,
    shop::{RELEASED, RESERVED, SESSION, SHIPPED, app_on, books, checkout, order, send},
};

/// The mock behind the faults of a trial.
struct Faulty {
    mock: Arc<Mock>,
    sessions: testing::Provider,
    expiries: testing::Provider,
    shipments: testing::Provider,
}

#[async_trait]
impl Provider for Faulty {
    async fn create(&self, key: &ProviderKey, order: &str, cents: i64) -> Result<Option<Page>, Fault> {
        match self.sessions.call(key.hex(), format!("{order} {cents}")).await {
            Ok(_) => self.mock.create(key, order, cents).await,
            Err(ProviderError::Declined) => Ok(None),
            Err(ProviderError::Refused) => Err(Fault::not_done("refused")),
            Err(other) => Err(other.into()),
        }
    }

    async fn find(&self, key: &ProviderKey) -> Result<Option<Page>, BoxError> {
        let is_created = self.sessions.find(key.hex()).is_some();
        Ok(if is_created { self.mock.create(key, "", 0).await.unwrap() } else { None })
    }

    async fn expire(&self, session: &str) -> Result<(), BoxError> {
        let before = self.expiries.ledger().len();
        let called = self.expiries.call("", session).await;
        if self.expiries.ledger().len() > before {
            self.mock.expire(session).await?;
        }
        Ok(called.map(drop)?)
    }

    async fn fetch(&self, session: &str) -> Result<Session, BoxError> {
        self.mock.fetch(session).await
    }
}

#[async_trait]
impl Warehouse for Faulty {
    async fn ship(&self, key: &ProviderKey, order: &str) -> Result<String, Fault> {
        Ok(self.shipments.call(key.hex(), order).await?)
    }

    async fn find(&self, key: &ProviderKey) -> Result<Option<String>, BoxError> {
        Ok(self.shipments.find(key.hex()))
    }
}

type Change = fn(testing::Provider) -> testing::Provider;

struct Started {
    app: App,
    router: Router,
    running: Running,
    remote: Arc<Faulty>,
}

async fn start(trial: &Trial<Keys>, sessions: Change, shipments: Change) -> Started {
    let remote = Arc::new(Faulty {
        mock: Arc::default(),
        sessions: sessions(trial.provider("sessions")),
        expiries: trial.provider("expiries").without_keys().allow_repeats(),
        shipments: shipments(trial.provider("shipments")),
    });
    let (provider, warehouse) = (Arc::<Faulty>::clone(&remote), Arc::<Faulty>::clone(&remote));
    let app = App { provider, warehouse, ..app_on(trial.harness(), &remote.mock).await };
    let (router, service) = wire(trial.engine(), app.clone());
    Started { app, router, running: trial.start(service), remote }
}

const USUAL: Change = |provider| provider;
const REJECTS_REPEATS: Change = |provider| provider.with(Quirk::RejectsRepeats);

#[tokio::test]
async fn a_checkout_has_one_session_and_one_deadline() {
    for sessions in [USUAL, REJECTS_REPEATS] {
        crash_test(keys().await, async |trial| {
            let shop = start(trial, sessions, USUAL).await;
            assert_eq!(trial.send(&shop.router, &checkout("cart-1")).await.status(), 201);
            assert_eq!((shop.remote.sessions.ledger().len(), &*books(&shop.app).await), (1, RESERVED));
            assert_eq!(trial.run_queued().await, ["deadline"]);
            assert_eq!(books(&shop.app).await, RELEASED);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_refused_session_returns_its_unit() {
    crash_test(keys().await, async |trial| {
        let shop = start(trial, testing::Provider::declining, USUAL).await;
        assert_eq!(trial.send(&shop.router, &checkout("cart-1")).await.status(), 402);
        assert_eq!(books(&shop.app).await, RELEASED);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn the_unit_of_a_client_that_leaves_comes_back() {
    crash_test(keys().await, async |trial| {
        let shop = start(trial, USUAL, USUAL).await;
        trial.send_and_leave(&shop.router, &checkout("cart-1")).await;
        trial.run_queued().await;
        let books = books(&shop.app).await;
        assert!([RELEASED, "no order, 1 in stock"].contains(&&*books), "{books}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_deadline_releases_books_or_queues_its_successor_once() {
    for (payment, queued, expected) in [
        (Payment::Failed, &[][..], RELEASED),
        (Payment::Succeeded, &["fulfil"], SHIPPED),
        (Payment::Processing, &["deadline"], RESERVED),
    ] {
        crash_test(keys().await, async |trial| {
            let shop = start(trial, USUAL, USUAL).await;
            assert_eq!(send(&shop.router, checkout("cart-1")).await, 201);
            shop.remote.mock.pay(SESSION, payment).await;
            let (job, due) = (shop.running.job(DEADLINE), (order(&shop.app).await, 0));
            trial.run(|| job.run(due.clone(), due.clone())).await?;
            assert_eq!(trial.run_queued().await, queued);
            assert_eq!(books(&shop.app).await, expected);
            assert!(!shop.remote.mock.pay(SESSION, Payment::Succeeded).await, "the page is closed");
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_paid_order_is_shipped_once() {
    for shipments in [USUAL, REJECTS_REPEATS] {
        crash_test(keys().await, async |trial| {
            let shop = start(trial, USUAL, shipments).await;
            assert_eq!(send(&shop.router, checkout("cart-1")).await, 201);
            shop.remote.mock.pay(SESSION, Payment::Succeeded).await;
            for event in shop.remote.mock.take_events().await? {
                assert_eq!(send(&shop.router, event).await, 204);
            }
            let (job, order) = (shop.running.job(FULFIL), order(&shop.app).await);
            trial.run(|| job.run(&order, order.clone())).await?;
            assert_eq!(trial.run_queued().await, ["deadline"]);
            assert_eq!((shop.remote.shipments.ledger(), &*books(&shop.app).await), (vec![order], SHIPPED));
            Ok(())
        })
        .await;
    }
}
