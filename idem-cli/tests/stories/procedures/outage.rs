//! The runbook's call in doubt, its outage, and its two questions about a customer.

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

use super::{block, inline, paste, version};
use crate::Said;

const RUNBOOK: &str = include_str!("../../../../docs/guides/alerts.md");
const SETTLE: &str = include_str!("../../../../docs/guides/settle.md");
/// The id of the runbook's operation, which is random in each run.
const OPERATION: &str = "c9aaf115-f630-4b4a-b4c4-4afe08906cf9";

/// Returns the words of each line without dates, times of day and ages, on which the width of a column depends too.
fn without_times(text: &str) -> Vec<Vec<&str>> {
    let is_time = |word: &str| {
        let word = word.trim_matches(['(', ')', ',']);
        let is_age = word.strip_suffix(['s', 'm', 'h']).is_some_and(|it| it.parse::<u32>().is_ok());
        let is_date_or_clock = word.chars().all(|it| it.is_ascii_digit() || "-:TZ".contains(it));
        is_age || (is_date_or_clock && word.len() > 1 && word.contains(['-', ':']))
    };
    text.lines().map(|line| line.split_whitespace().filter(|word| !is_time(word)).collect()).collect()
}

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

    /// Asserts that each section of the page shows the text beside its heading.
    fn assert_shown(&self, page: &'static str, outputs: &[(&str, String)]) {
        let here = self.folder.path().canonicalize().expect("a folder").display().to_string();
        let stale: Vec<_> = outputs
            .iter()
            .map(|(heading, printed)| (heading, printed.replace(&here, "/srv/shop")))
            .filter(|(heading, printed)| {
                without_times(printed) != without_times(block(page, heading, "text"))
            })
            .map(|(heading, printed)| format!("{heading:?} should show:\n{printed}"))
            .collect();
        assert!(stale.is_empty(), "{}", stale.join("\n"));
    }
}

/// The charge of order 1111 is in doubt.
async fn with_a_doubt() -> Shop {
    let shop = Shop::open().await;
    shop.charge(100, Some("ch_100")).await.expect("paid");
    assert_eq!(shop.charge(1111, None).await, None);
    shop.store.__elapse(Duration::from_mins(10)).await.expect("moved");
    shop
}

#[tokio::test]
async fn the_runbook_shows_what_the_commands_print_for_a_call_in_doubt() {
    let shop = with_a_doubt().await;
    let run = async |lines: &str| paste(shop.folder.path(), lines).await.text;
    let incidents = run("idem").await;
    let doubts = run(inline(RUNBOOK, "idem doubts")).await;
    let shown = run(block(RUNBOOK, "Read its open calls", "sh")).await;
    let (_, rest) = shown.split_once(", operation ").expect(&shown);
    let operation = rest.lines().next().unwrap();
    // A version ends with the first part of the operation's id.
    let [real, printed] = [operation, OPERATION].map(|id| id.split('-').next().unwrap());
    let settle = block(RUNBOOK, "Record that the call happened", "sh").replace(printed, real);
    let settled = run(&settle.replace(" --why", " --yes --why")).await;

    shop.assert_shown(
        RUNBOOK,
        &[
            ("See what is wrong", incidents),
            ("Find the operation", doubts),
            ("Read its open calls", shown.replace(operation, OPERATION).replace(real, printed)),
            ("Record that the call happened", settled),
        ],
    );
    assert_eq!(shop.charge(1111, Some("new")).await.as_deref(), Some("ch_3QK9"));
}

#[tokio::test]
async fn only_the_runbooks_not_done_lets_the_call_be_made_again() {
    let not_done = block(RUNBOOK, "Record that the call was not done", "sh").trim_end();
    let decline = inline(RUNBOOK, "--happened charge=null");
    let declined = format!("idem settle NAME@VERSION {decline} --any-shape --why listed");
    for (line, response) in [(not_done, "new"), (declined.as_str(), "declined")] {
        let shop = with_a_doubt().await;
        let shown = paste(shop.folder.path(), "idem show k1111").await;
        let line = format!("{} --yes", line.replace("NAME@VERSION", version(&shown)));
        let said = paste(shop.folder.path(), &line).await;
        assert_eq!(said.code, 0, "{said:?}");
        assert_eq!(shop.charge(1111, Some("new")).await.as_deref(), Some(response));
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
    fs::write(shop.folder.path().join("export.csv"), &export).expect("written");

    let paid = shop.follow("Settle what was paid").await.text;
    assert!(paid.contains("decides 1 of 5") && paid.contains("1 without a row"), "{paid}");
    let declined = shop.follow("Settle the declines").await.text;
    assert!(declined.contains("decides 2 of 4") && !declined.contains("Warning"), "{declined}");
    shop.assert_shown(SETTLE, &[("Settle what was paid", paid), ("Settle the declines", declined)]);
    assert_eq!(export, block(SETTLE, "Export the charges", "csv"));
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
