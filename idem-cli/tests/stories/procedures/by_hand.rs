//! A person ends an operation of the tutorial's service, while its client retries.

use std::path::Path;

use super::{
    block, inline, paste,
    tutorial::{Mode, Tutorial},
    version,
};
use crate::Said;

const PAGE: &str = include_str!("../../../../docs/guides/alerts.md");

/// Runs one line of the procedure. `name` has the version if the line asks for it.
async fn run(folder: &Path, command: &str, name: &str, flags: &str) -> Said {
    let mut lines = block(PAGE, "End an operation by hand", "sh").lines();
    let line = lines.find(|line| line.starts_with(&format!("idem {command} "))).expect("the command");
    let line = line.replace("NAME@VERSION", name).replace("NAME", name);
    paste(folder, &format!("{line} {flags}")).await
}

async fn with_a_refused_refund(folder: &Path) -> Tutorial {
    let service = Tutorial::with_a_payment(folder).await;
    service.bank.set(Mode::Refuses);
    assert_eq!(service.refund("refund-1").await, 503);
    service
}

#[tokio::test]
async fn a_refund_is_made_once_wherever_a_retry_comes_between_the_steps() {
    for mode in [Mode::Works, Mode::LosesReplies] {
        for retry_after in ["stop", "show", "answer"] {
            let folder = tempfile::tempdir().unwrap();
            let service = with_a_refused_refund(folder.path()).await;
            service.bank.set(mode);
            let step = async |command, name: &str, flags| {
                let said = run(folder.path(), command, name, flags).await;
                if command == retry_after {
                    service.refund("refund-1").await;
                }
                service.wait().await;
                said
            };
            assert_eq!(step("stop", "refund-1", "--yes").await.code, 0);
            let shown = step("show", "refund-1", "").await;
            let is_at_the_provider = service.bank.keys("/refunds").iter().any(|key| shown.text.contains(key));
            let is_made_by_hand =
                !is_at_the_provider && step("answer", version(&shown), "--yes").await.code == 0;
            let refunds = service.bank.keys("/refunds").len() + usize::from(is_made_by_hand);
            assert_eq!(refunds, 1, "{mode:?} after {retry_after}");
            assert_eq!(is_made_by_hand, retry_after == "answer");
        }
    }
}

#[tokio::test]
async fn a_refund_by_hand_before_the_answer_is_made_again_by_a_retry() {
    let folder = tempfile::tempdir().unwrap();
    let service = with_a_refused_refund(folder.path()).await;
    assert_eq!(run(folder.path(), "stop", "refund-1", "--yes").await.code, 0);
    service.bank.set(Mode::Works);
    assert!(service.bank.call("/refunds", "by hand").is_ok());
    assert_eq!(service.refund("refund-1").await, 201);
    assert_eq!(service.bank.keys("/refunds").len(), 2);
}

#[tokio::test]
async fn of_two_people_only_one_may_go_on_and_the_log_says_what_is_left_to_do() {
    let folder = tempfile::tempdir().unwrap();
    let service = with_a_refused_refund(folder.path()).await;
    assert_eq!(run(folder.path(), "stop", "refund-1", "--yes").await.code, 0);
    service.wait().await;
    let shown = run(folder.path(), "show", "refund-1", "").await;
    let answer = async |flags| run(folder.path(), "answer", version(&shown), flags).await.code;
    tokio::join!(answer("--yes --by day-shift"), answer("--yes --by night-shift"));
    assert_eq!(paste(folder.path(), "idem --check").await.code, 0);
    let log = paste(folder.path(), inline(PAGE, "idem log")).await.text;
    assert_ne!(log.contains("day-shift"), log.contains("night-shift"), "{log}");
    assert!(log.contains("to refund by hand"), "{log}");
}

#[tokio::test]
async fn a_charge_that_is_settled_gets_its_row_and_its_event_from_the_handler() {
    let folder = tempfile::tempdir().unwrap();
    let service = Tutorial::with_a_payment(folder.path()).await;
    service.bank.set(Mode::LosesReplies);
    assert_eq!(service.pay("pay-1", "o1").await, 503);
    assert_eq!(run(folder.path(), "stop", "pay-1", "--yes").await.code, 0);
    service.wait().await;
    let shown = run(folder.path(), "show", "pay-1", "").await;
    let settle =
        format!("idem settle {} {} --why listed --yes", version(&shown), inline(PAGE, "--happened 'charge="));
    let said = paste(folder.path(), &format!("{settle} && idem retry pay-1 --why settled --yes")).await;
    assert_eq!(said.code, 0, "{said:?}");
    let statuses: [_; 2] = tokio::join!(service.pay("pay-1", "o1"), service.pay("pay-1", "o1")).into();
    assert_eq!(statuses, [201, 201]);
    assert_eq!(service.bank.keys("/charges").len(), 2);
    assert_eq!(service.count("SELECT 1 FROM payments").await, 2);
    assert_eq!(service.count("SELECT 1 FROM idempotency_key_outbox WHERE topic = 'payment.paid'").await, 2);
}

#[tokio::test]
async fn an_order_whose_payment_was_given_up_takes_one_other_payment() {
    let folder = tempfile::tempdir().unwrap();
    let service = Tutorial::with_a_payment(folder.path()).await;
    service.bank.set(Mode::Refuses);
    assert_eq!(service.pay("pay-1", "o1").await, 503);
    service.bank.set(Mode::Works);
    assert_eq!(run(folder.path(), "stop", "pay-1", "--yes").await.code, 0);
    service.wait().await;
    let shown = run(folder.path(), "show", "pay-1", "").await;
    assert_eq!(run(folder.path(), "answer", version(&shown), "--yes").await.code, 0);
    assert_eq!(service.pay("too-early", "o1").await, 409);
    // The second round repeats the statement after the order has been paid.
    for (key, status) in [("pay-2", 201), ("pay-3", 409)] {
        sqlx::raw_sql(inline(PAGE, "DELETE FROM orders")).execute(service.store.pool()).await.unwrap();
        assert_eq!(service.pay("pay-1", "o1").await, 409);
        assert_eq!(service.pay(key, "o1").await, status);
    }
    assert_eq!(service.bank.keys("/charges").len(), 2);
}

#[tokio::test]
async fn two_receivers_of_one_event_refund_a_duplicate_payment_once() {
    for mode in [Mode::Works, Mode::LosesReplies] {
        let folder = tempfile::tempdir().unwrap();
        let service = Tutorial::with_a_payment(folder.path()).await;
        service.bank.set(mode);
        tokio::join!(service.refund("refund-1"), service.refund("refund-2"));
        assert_eq!(service.refund("refund-3").await, 422);
        assert_eq!(service.bank.keys("/refunds").len(), 1);
    }
}

#[tokio::test]
async fn a_revealed_request_has_its_address_its_headers_and_its_body_apart() {
    let folder = tempfile::tempdir().unwrap();
    let _service = with_a_refused_refund(folder.path()).await;
    let shown = paste(folder.path(), "idem show refund-1 --reveal").await.text;
    let (_, request) = shown.split_once("\nrequest  POST /v1/payments/").unwrap_or_else(|| panic!("{shown}"));
    let lines: Vec<_> = request.lines().map(str::trim).collect();
    assert!(lines.contains(&"content-type: application/json") && lines.contains(&"body: 500"), "{shown}");
}
