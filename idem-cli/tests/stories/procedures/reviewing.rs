//! After a restore, a person reviews the open operations before anything runs.

use std::{fmt::Write as _, fs, path::Path, sync::Arc, time::Duration};

use idem::{Engine, SqliteStore};
use serde_json::json;

use super::{
    block, inline, paste,
    restoring::restore_commands,
    tutorial::{Bank, Mode, Tutorial},
    version,
};
use crate::{Said, World};

const PAGE: &str = include_str!("../../../../docs/guides/backup.md");

/// These refunds are open in the backup. Only the last two are right, and one of these was stopped earlier.
const REFUNDS: [&str; 4] = ["by-hand", "stolen", "right", "held"];

/// Returns the code block of the review that has these words.
fn step(words: &str) -> &'static str {
    let (_, section) = PAGE.split_once("# Review the open operations\n").expect("the heading");
    let mut blocks = section.split("```").filter_map(|code| code.strip_prefix("sh\n"));
    blocks.find(|code| code.contains(words)).expect("a block")
}

async fn refund(service: &Tutorial, key: &str) -> u16 {
    let payment = service.bank.keys("/charges").remove(0);
    service.post(&format!("/v1/payments/{payment}/refunds"), key, json!(100)).await.as_u16()
}

async fn run(folder: &Path, lines: &str) -> Said {
    let said = paste(folder, &format!("set -e\n{lines}")).await;
    assert_eq!(said.code, 0, "{lines}: {said:?}");
    said
}

/// Leaves the restored `shop.db` and `old/shop.db` in the folder.
async fn restore(folder: &Path) -> Arc<Bank> {
    let before = tempfile::tempdir().expect("a folder");
    let service = Tutorial::with_a_payment(before.path()).await;
    service.bank.set(Mode::Refuses);
    for key in REFUNDS {
        assert_eq!(refund(&service, key).await, 503);
    }
    run(before.path(), "idem stop held --why 'a dispute' --yes").await;
    service.wait().await;
    run(before.path(), block(PAGE, "Backup and restore", "sh")).await;
    fs::copy(before.path().join("backup.db"), folder.join("backup.db")).expect("a copy");

    service.bank.set(Mode::Works);
    let shown = run(before.path(), "idem show by-hand").await;
    run(before.path(), &format!("idem answer {} 409 --why 'paid by hand' --yes", version(&shown))).await;
    assert!(service.bank.call("/refunds", "re_manual").is_ok());
    run(before.path(), "idem stop stolen --why 'the token was stolen' --yes").await;
    let bank = service.stop_into(folder).await;
    run(folder, restore_commands()).await;
    bank
}

/// Takes the steps before the start. `databases` sets the two variables.
async fn review(folder: &Path, bank: &Bank, databases: &str, wait: impl AsyncFn()) {
    let run = async |lines: &str| run(folder, &format!("export {databases}\n{lines}")).await;
    assert!(run(inline(PAGE, "idem list")).await.text.starts_with("No operation"));
    // A person may have to begin again.
    for stops in [3, 0] {
        assert_eq!(run(step("idem stop")).await.text.matches("Stopped (1)").count(), stops);
    }

    let mut export = "id,key\n".to_owned();
    for key in bank.keys("/refunds") {
        writeln!(export, "{key},{key}").expect("a row");
    }
    fs::write(folder.join("refunds.csv"), export).expect("the export");
    let audit = "idem audit refunds.csv --id-column id --key-column key --effect refund --booked - --min-paid 1 || true";
    assert!(run(audit).await.text.contains("unbooked: re_manual"));
    let history = run(step("$OLD_URL")).await.text;
    assert!(history.contains("paid by hand") && history.contains("the token was stolen"), "{history}");
    assert_eq!(
        history.matches("a dispute").count(),
        3,
        "both lists and the old log have the earlier stop: {history}"
    );

    wait().await;
    let (show, answer) = step("idem answer").trim_end().split_once('\n').expect("two lines");
    for key in ["by-hand", "stolen"] {
        let shown = run(&show.replace("NAME", key)).await;
        run(&format!("{} --yes", answer.replace("NAME@VERSION", version(&shown)))).await;
    }
}

/// Starts the service with its worker, and gives the right refund back to it.
async fn finish(folder: &Path, bank: Arc<Bank>) {
    let service = Tutorial::start(folder, Arc::clone(&bank), Engine::after_restore).await;
    service.run_worker().await;
    for key in ["by-hand", "stolen"] {
        assert_eq!(refund(&service, key).await, 409, "{key}");
    }

    run(folder, &format!("{} --yes", step("idem retry").trim_end().replace("NAME", "right"))).await;
    assert_eq!(bank.keys("/refunds"), ["re_manual"]);
    service.run_worker().await;
    assert_eq!(service.count("SELECT 1 FROM refunds").await, 1);
    assert_eq!(refund(&service, "right").await, 201);
    assert_eq!(bank.keys("/refunds").len(), 2, "the one by hand, and the right one");
    let open = run(folder, "idem doubts --all").await.text;
    assert!(open.lines().count() == 2 && open.contains("a dispute"), "{open}");
}

async fn elapse_in(folder: &Path) {
    let store =
        SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.display())).await.expect("a store");
    store.__elapse(Duration::from_mins(2)).await.expect("later");
}

const FILES: &str = "OLD_URL=sqlite://old/shop.db";

#[tokio::test]
async fn on_sqlite_only_the_right_refund_is_paid() {
    let folder = tempfile::tempdir().unwrap();
    let bank = restore(folder.path()).await;
    review(folder.path(), &bank, FILES, async || elapse_in(folder.path()).await).await;
    finish(folder.path(), bank).await;
}

/// The tutorial's service has only SQLite, so its records are moved to Postgres for the review.
#[tokio::test]
async fn on_postgres_only_the_right_refund_is_paid() {
    let folder = tempfile::tempdir().unwrap();
    let bank = restore(folder.path()).await;
    let (old, restored) = tokio::join!(World::new(), World::new());
    let urls = format!("OLD_URL='{}' DATABASE_URL='{}'", old.database.url(), restored.database.url());
    let there = r#"idem copy sqlite://old/shop.db "$OLD_URL"; idem copy sqlite://shop.db "$DATABASE_URL""#;
    run(folder.path(), &format!("{urls}\n{there}")).await;
    review(folder.path(), &bank, &urls, async || restored.elapse(2).await).await;
    let home = r#"sqlite3 shop.db 'DELETE FROM idempotency_key'; idem copy "$DATABASE_URL" sqlite://shop.db"#;
    run(folder.path(), &format!("{urls}\n{home}")).await;
    finish(folder.path(), bank).await;
}

#[tokio::test]
async fn a_stop_alone_lets_the_clients_pay_both_refunds() {
    let folder = tempfile::tempdir().unwrap();
    let bank = restore(folder.path()).await;
    run(folder.path(), step("idem stop")).await;
    let service = Tutorial::start(folder.path(), Arc::clone(&bank), Engine::after_restore).await;
    // After a restore they are in doubt at first, until the reconciliation finds no call under their keys.
    for status in [503, 201] {
        assert_eq!([refund(&service, "by-hand").await, refund(&service, "stolen").await], [status; 2]);
        service.run_worker().await;
    }
    assert_eq!(bank.keys("/refunds").len(), 3);
}

#[tokio::test]
async fn without_the_review_the_worker_pays_both_refunds() {
    let folder = tempfile::tempdir().unwrap();
    let bank = restore(folder.path()).await;
    Tutorial::start(folder.path(), Arc::clone(&bank), Engine::after_restore).await.run_worker().await;
    assert_eq!(bank.keys("/refunds").len(), 4, "the one by hand, the right one, and these two");
}

#[tokio::test]
async fn an_erase_after_the_answers_leaves_no_content_and_lets_no_retry_pay() {
    let folder = tempfile::tempdir().unwrap();
    let bank = restore(folder.path()).await;
    review(folder.path(), &bank, FILES, async || elapse_in(folder.path()).await).await;
    let erase = format!("{} --yes", step("idem erase").trim_end().replace("SCOPE", "acct_1"));
    let said = paste(folder.path(), &erase).await;
    assert!(
        said.text.contains("Erased 3 records") && said.text.contains("Open operations are left (2)"),
        "{said:?}"
    );
    let service = Tutorial::start(folder.path(), Arc::clone(&bank), Engine::after_restore).await;
    assert_eq!([refund(&service, "by-hand").await, refund(&service, "stolen").await], [409, 409]);
    assert_eq!(bank.keys("/refunds"), ["re_manual"]);
}
