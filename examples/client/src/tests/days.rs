//! A client that runs for days against this project's own server with its keys in Postgres.

use std::{assert_matches, time::Duration};

use http::Request;
use idem::{
    PostgresStore,
    client::{Client, Doubt, Intent, Reqwest, Retry, Sent, SqliteJournal},
};
use idem_test_support::{Database, elapse, postgres};
use sqlx::PgPool;
use tempfile::TempDir;
use tokio::time::{advance, pause, resume};

use crate::{
    buyer::Buyer,
    shop::{
        Fault::{LosesTheAnswer, MissesTheReply, Says, WorksSlowly},
        Shop,
    },
};

const HOUR: Duration = Duration::from_hours(1);

struct World {
    shop: Shop,
    records: PgPool,
    _database: Database,
    folder: TempDir,
}

impl World {
    async fn new() -> Self {
        let database = postgres().database().await;
        let records = database.pool(8).await;
        let store =
            PostgresStore::with(records.clone(), idem_test_support::patient()).await.expect("a store");
        store.migrate().await.unwrap();
        Self {
            shop: Shop::open(store).await.unwrap(),
            records,
            _database: database,
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// The client, opened as by a new process.
    async fn client(&self) -> Client {
        let journal = SqliteJournal::open(self.folder.path().join("intents.db")).await.unwrap();
        let retry = Retry::default().failures(2).pauses(
            Duration::from_millis(1),
            Duration::from_millis(10),
            Duration::from_millis(100),
        );
        Client::new(journal, Reqwest::new(reqwest::Client::builder).unwrap()).retry(retry)
    }

    async fn intent(&self, client: &Client, reference: &str) -> Intent {
        let request = Request::post(format!("http://{}/charges/{reference}", self.shop.address));
        client.record(reference, request.body("{}").unwrap()).await.unwrap()
    }

    /// Lets time pass for the client's clock and for the rows of the server's store.
    async fn elapse(&self, hours: u32) {
        pause();
        advance(hours * HOUR).await;
        resume();
        elapse(&self.records, "idempotency_key", hours * HOUR).await;
    }
}

/// The shop charges at once, its answer takes longer than the client waits, and the buyer presses the button again.
#[tokio::test]
async fn a_buyer_who_presses_twice_is_charged_once() {
    let world = World::new().await;
    world.shop.makes("order", &[WorksSlowly]);
    let journal = SqliteJournal::open(world.folder.path().join("intents.db")).await.unwrap();
    let buyer = Buyer::new(world.shop.address, journal).unwrap();
    let (first, second) = tokio::join!(buyer.pay("order"), buyer.pay("order"));
    assert_eq!((first.unwrap(), second.unwrap()), ("201 charged order".into(), "201 charged order".into()));
    assert_eq!((world.shop.keys("order"), world.shop.charges("order")), (1, 1));
    assert!(
        world.shop.requests("order") >= 2,
        "the first attempt was given up, and the operation was in progress"
    );
}

#[tokio::test]
async fn after_23_hours_the_answer_is_still_there_and_after_25_nothing_is_sent() {
    let world = World::new().await;
    let client = world.client().await;
    for reference in ["tomorrow", "too-late"] {
        // The shop charges and loses the answer, for both attempts.
        world
            .shop
            .makes(reference, &[LosesTheAnswer, LosesTheAnswer, Says(503, &[("retry-after", "soon")], "")]);
        let sent = client.send(world.intent(&client, reference).await).await.unwrap();
        assert_matches!(sent, Sent::Unknown(intent) if intent.doubt() == Some(Doubt::Attempts));
    }
    drop(client);

    world.elapse(23).await;
    let client = world.client().await;
    let Sent::Answered(answer) = client.send(world.intent(&client, "tomorrow").await).await.unwrap() else {
        panic!("the server keeps the answer for a day");
    };
    assert_eq!((answer.status(), &**answer.body()), (201, &b"charged tomorrow"[..]));
    assert!(answer.headers().iter().any(|(name, value)| name == "idempotent-replayed" && value == "true"));
    drop(client);

    world.elapse(2).await;
    let client = world.client().await;
    assert!(client.unfinished().next().await.unwrap().is_none());
    let Sent::Unknown(intent) = client.send(world.intent(&client, "too-late").await).await.unwrap() else {
        panic!("the answer must be unknown");
    };
    assert!(intent.needs_look_up());
    for (reference, requests) in [("tomorrow", 4), ("too-late", 2)] {
        let shop = &world.shop;
        assert_eq!(
            (shop.requests(reference), shop.keys(reference), shop.charges(reference)),
            (requests, 1, 1)
        );
    }

    // This is the reason why the client sends nothing: the server has forgotten the key, and would charge again.
    world.shop.makes("too-late", &[]);
    let by_hand = reqwest::Client::new()
        .post(format!("http://{}/charges/too-late", world.shop.address))
        .header("idempotency-key", intent.key().as_str())
        .body("{}");
    assert_eq!(by_hand.send().await.unwrap().status(), 201);
    assert_eq!(world.shop.charges("too-late"), 2);
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the test waits for the shop's worker")]
async fn the_shop_finishes_a_charge_whose_client_has_left() {
    let world = World::new().await;
    world.shop.makes("left", &[MissesTheReply]);
    let client = world.client().await.retry(Retry::default().failures(1));
    assert_matches!(client.send(world.intent(&client, "left").await).await.unwrap(), Sent::Unknown(_));
    elapse(&world.records, "idempotency_key", HOUR).await;
    let completed = "SELECT 1 FROM idempotency_key WHERE status = 'completed'";
    while sqlx::query(completed).fetch_optional(&world.records).await.unwrap().is_none() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!((world.shop.requests("left"), world.shop.charges("left")), (1, 1));
}
