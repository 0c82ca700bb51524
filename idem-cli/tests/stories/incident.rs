//! An outage of the provider has left many operations in doubt, on either store.

#![expect(clippy::indexing_slicing, reason = "a test's helpers fail like the test itself")]

mod declines;
mod effect;
mod files;
mod lists;
mod meant;
mod mixed;
mod queued;
mod slips;
mod twins;

use std::sync::{Arc, Mutex};

use idem::{
    admin::{
        Search,
        copy::{Row, StoredMessage},
    },
    engine::EffectName,
};
use idem_sqlite::SqliteStore;
use serde_json::json;

use super::*;

/// Shown as it is, it would run a script and reverse the amount.
const HOSTILE: &str = "<script>x()</script> \u{202e}RUE 52";

struct Incident {
    url: String,
    store: Arc<dyn Search>,
    /// The provider key of each call, with its order.
    calls: Arc<Mutex<Vec<(u32, String, String)>>>,
    folder: tempfile::TempDir,
    _postgres: Option<World>,
}

/// Runs a test on SQLite and on Postgres.
macro_rules! on_both {
    ($($(#[$attribute:meta])* $name:ident)+) => {$(
        mod $name {
            $(#[$attribute])*
            #[tokio::test]
            async fn on_sqlite() {
                super::$name(super::Incident::on_sqlite().await).await;
            }

            $(#[$attribute])*
            #[tokio::test]
            async fn on_postgres() {
                super::$name(super::Incident::on_postgres().await).await;
            }
        }
    )+};
}
use on_both;

impl Incident {
    async fn on_sqlite() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let url = format!("sqlite://{}/shop.db", folder.path().display());
        let store = SqliteStore::connect(&url).await.expect("a store");
        store.migrate().await.expect("tables");
        Self { url, store: Arc::new(store), calls: Arc::default(), folder, _postgres: None }
    }

    async fn on_postgres() -> Self {
        let (world, folder) = (World::new().await, tempfile::tempdir().expect("a folder"));
        let (url, store) = (world.database.url(), Arc::new(world.store.clone()));
        Self { url, store, calls: Arc::default(), folder, _postgres: Some(world) }
    }

    fn id(order: u32) -> KeyId {
        KeyId::new(
            Scope::new(format!("acct_{}", order % 2)).expect("a scope"),
            format!("order-{order}").parse().expect("a key"),
        )
    }

    /// Returns the body of the response. Without a `reply`, the provider stays silent.
    async fn send(&self, order: u32, reference: &str, reply: Option<Value>) -> Option<Value> {
        let (calls, name) =
            (Arc::clone(&self.calls), EffectName::from("charge").reference(reference.to_owned()));
        let work = async move |mut op: Operation| {
            let call = async move |key: idem::engine::ProviderKey| {
                calls.lock().expect("no panic").push((order, key.hex(), key.uuid()));
                reply.ok_or_else(|| std::io::Error::other("gateway timeout, trace 77ab").into())
            };
            let charge: Value = op.effect(name, Effect::at_most_once(), call).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &charge)?).await?)
        };
        let (engine, policy) = (Engine::new(Arc::clone(&self.store)), Policy::default());
        let prepared = engine.prepare(Self::id(order), Fingerprint::of(&order.to_string()).finish(), &policy);
        let route = if order.is_multiple_of(10) { "POST /donations" } else { "POST /charges" };
        match prepared.route(route.to_owned()).run(work).await {
            Ok(Answer::Executed(it) | Answer::Replayed(it)) => serde_json::from_slice(it.body()).ok(),
            _ => None,
        }
    }

    async fn pay(&self, order: u32, charge: Value) -> Option<Value> {
        self.send(order, &format!("invoice {order}, 25 EUR"), Some(charge)).await
    }

    async fn lose(&self, orders: impl IntoIterator<Item = u32>) {
        for order in orders {
            assert_eq!(self.send(order, &format!("invoice {order}, 25 EUR"), None).await, None);
        }
    }

    /// What a retry gets. It is `"again"` if the provider is called again.
    async fn retry(&self, order: u32) -> Option<Value> {
        self.pay(order, json!("again")).await
    }

    /// The provider key of an order, as hex digits and as a UUID.
    fn keys(&self, order: u32) -> (String, String) {
        let calls = self.calls.lock().expect("no panic");
        calls
            .iter()
            .find(|call| call.0 == order)
            .map(|call| (call.1.clone(), call.2.clone()))
            .expect("a call")
    }

    fn key(&self, order: u32) -> String {
        self.keys(order).0
    }

    async fn idem(&self, arguments: &[&str]) -> Said {
        idem(&self.url, &[arguments, &["--longest-call=0s"]].concat()).await
    }

    async fn json(&self, arguments: &[&str]) -> Value {
        let said = self.idem(&[arguments, &["--json"]].concat()).await;
        serde_json::from_str(&said.text).expect(&said.error)
    }

    /// Gives a completed order a published message and a dead letter.
    async fn emit(&self, order: u32) {
        let record = self.store.find(&Self::id(order)).await.expect("a read").expect("a record");
        let message = |is_dead: bool| {
            let (mut it, at) = (StoredMessage::default(), record.state.ended_at().expect("it has ended"));
            (it.id, it.operation, it.created_at, it.due_at) =
                (uuid::Uuid::new_v4(), Some(record.operation), at, at);
            (it.topic, it.content_type) =
                (format!("order.{}", if is_dead { "mailed" } else { "paid" }), "a/b".to_owned());
            (it.dead_at, it.error) = is_dead.then(|| (at, "refused by 10.0.0.7:4222".to_owned())).unzip();
            (it.published_at, it.expires_at) = (!is_dead).then_some((at, record.expires_at)).unzip();
            Row::Message(it.into())
        };
        self.store.import_rows(&[message(false), message(true)]).await.expect("messages");
    }
}

on_both! {
    #[ignore = "needs a browser: `tests/verification/run browser`"]
    an_incident_is_settled_by_clicks
}

async fn an_incident_is_settled_by_clicks(incident: Incident) {
    for order in 1001..=1060 {
        incident.pay(order, json!(format!("ch_{order}"))).await.expect("paid");
    }
    incident.emit(1059).await;
    incident.send(51, HOSTILE, None).await;
    incident.lose((52..=54).chain(1..=50)).await;
    let rows = (1..=50).map(|order| format!("ch_{order};25,00;Paid;{}\r\n", incident.key(order)));
    let export = incident.folder.path().join("export.csv");
    let head = "\u{feff}Payments of today;;;\r\nID;Amount;STATUS;Idempotency-Key\r\nch_0;1,00;Paid;other\r\n";
    fs::write(&export, head.to_owned() + &rows.collect::<String>()).expect("written");

    let mut browser = Command::new("python3");
    browser
        .args(["-Bu", "../tests/verification/browser", env!("CARGO_BIN_EXE_idem"), "--export"])
        .arg(export);
    assert!(browser.env("DATABASE_URL", &incident.url).status().await.expect("it runs").success());
    for order in (1..=50).chain([52]) {
        assert_eq!(incident.retry(order).await, Some(json!(format!("ch_{order}"))));
    }
    for order in [51, 53, 54] {
        assert_eq!(incident.retry(order).await, Some(json!("again")));
    }
}
