//! The runbook's outage, and its two questions about a customer.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse,
    engine::{Answer, EffectName, ProviderKey},
};
use idem_sqlite::SqliteStore;

use super::{block, paste, version};
use crate::Said;

const RUNBOOK: &str = include_str!("../../../../docs/guides/alerts.md");
const SETTLE: &str = include_str!("../../../../docs/guides/settle.md");

struct Shop {
    store: SqliteStore,
    /// The provider key of each order.
    keys: Arc<Mutex<BTreeMap<u32, String>>>,
    folder: tempfile::TempDir,
}

impl Shop {
    async fn open() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let url = format!("sqlite://{}/shop.db", folder.path().display());
        let store = SqliteStore::connect(&url).await.expect("a store");
        store.migrate().await.expect("tables");
        Self { store, keys: Arc::default(), folder }
    }

    /// Returns the response. Without a `reply`, the provider stays silent.
    async fn charge(&self, order: u32, reply: Option<&'static str>) -> Option<String> {
        let keys = Arc::clone(&self.keys);
        let work = async move |mut op: Operation| {
            let call = async move |key: ProviderKey| {
                keys.lock().expect("no panic").insert(order, key.hex());
                reply.map(|id| Some(id.to_owned())).ok_or(Fault::unknown("504 Gateway Timeout"))
            };
            let name = EffectName::from("charge").reference(format!("order-{order}"));
            let charge: Option<String> = op.effect(name, Effect::at_most_once(), call).await?;
            let response = charge.unwrap_or_else(|| "declined".to_owned());
            Ok::<_, BoxError>(op.complete(StoredResponse::new(200, response)?).await?)
        };
        let id =
            KeyId::new(Scope::new("cus_1003").expect("a scope"), format!("k{order}").parse().expect("a key"));
        let (engine, policy) = (Engine::new(self.store.clone()), Policy::default());
        let prepared = engine.prepare(id, Fingerprint::of(&order.to_string()).finish(), &policy);
        match prepared.route("POST /charges".to_owned()).run(work).await {
            Ok(Answer::Executed(it) | Answer::Replayed(it)) => String::from_utf8(it.body().to_vec()).ok(),
            _ => None,
        }
    }

    /// Runs the commands of a section, and answers their question with yes.
    async fn follow(&self, heading: &str) -> Said {
        let lines = block(SETTLE, heading, "sh").replace(" --why", " --yes --why");
        paste(self.folder.path(), &lines).await
    }
}

#[tokio::test]
async fn an_outage_with_declines_and_absent_rows_is_worked_through() {
    let shop = Shop::open().await;
    shop.charge(100, Some("ch_100")).await.expect("paid");
    for order in 1..=5 {
        assert_eq!(shop.charge(order, None).await, None);
    }
    shop.store.__elapse(Duration::from_mins(10)).await.expect("moved");
    let mut export = "Idempotency key,Status,Charge ID\n".to_owned();
    for (order, status) in [(1, "Paid"), (2, "Failed"), (3, "Canceled"), (4, "Failed"), (4, "Paid")] {
        let key = shop.keys.lock().expect("no panic").get(&order).cloned().expect("a call");
        writeln!(export, "{key},{status},ch_{order}").expect("a row");
    }
    fs::write(shop.folder.path().join("export.csv"), export).expect("written");

    let said = shop.follow("Settle what was paid").await;
    assert!(said.text.contains("decides 1 of 5") && said.text.contains("1 without a row"), "{said:?}");
    let said = shop.follow("Settle the declines").await;
    assert!(said.text.contains("decides 2 of 4") && !said.text.contains("Warning"), "{said:?}");
    // The call with two rows is still in doubt, and so is the one without a row.
    for (key, language) in [("k4", "sh"), ("k5", "text")] {
        let shown = paste(shop.folder.path(), &format!("idem show {key}")).await;
        let line = block(SETTLE, "Look up the rest", language).replace("NAME@VERSION", version(&shown));
        assert_eq!(paste(shop.folder.path(), &line.replace(" --why", " --yes --why")).await.code, 0);
    }

    for (order, response) in
        [(1, Some("ch_1")), (2, Some("declined")), (3, Some("declined")), (4, Some("ch_4")), (5, Some("new"))]
    {
        assert_eq!(shop.charge(order, Some("new")).await.as_deref(), response, "{order}");
    }
}

#[tokio::test]
async fn a_customer_is_looked_up_and_erased() {
    let shop = Shop::open().await;
    shop.charge(1111, Some("ch_3QK9")).await.expect("paid");
    let name = paste(shop.folder.path(), "idem show k1111").await;
    let lines = block(RUNBOOK, "Was this customer charged?", "sh");
    let lines = lines.replace("NAME", version(&name).split('@').next().expect("a name"));
    let said = paste(shop.folder.path(), &lines).await;
    assert!(said.text.contains("account with this id") && said.text.contains("ch_3QK9"), "{said:?}");

    let lines = block(RUNBOOK, "Erase this customer", "sh").replace("idem erase", "idem erase --yes");
    let said = paste(shop.folder.path(), &lines).await;
    assert!(
        said.code == 0 && said.text.contains("Erased 1 record") && said.text.contains("renewals"),
        "{said:?}"
    );
    assert!(!paste(shop.folder.path(), "idem show k1111 --reveal").await.text.contains("ch_3QK9"));
}
