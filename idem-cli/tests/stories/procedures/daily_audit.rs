//! The example script audits the tutorial's service, with the export of the tutorial's mock provider.

use std::{fs, path::Path};

use serde_json::json;

use super::{block, inline, paste, tutorial::Tutorial};
use crate::Said;

#[path = "../../../../examples/payments/src/bin/mock-provider.rs"]
#[expect(
    dead_code,
    clippy::disallowed_methods,
    clippy::indexing_slicing,
    reason = "an application, of which only the routes are used"
)]
pub(super) mod mock;

pub(super) const PAGE: &str = include_str!("../../../../docs/guides/audit.md");
const SCRIPT: &str = include_str!("../../../../examples/audit/tutorial.sh");

async fn start(folder: &Path) -> Tutorial {
    fs::write(folder.join("audit.sh"), SCRIPT).expect("the script");
    let service = Tutorial::with_provider(&folder.join("payments.db"), mock::router(), |engine| engine).await;
    sqlx::raw_sql(block(PAGE, "The script", "sql")).execute(service.store.pool()).await.expect("the table");
    service
}

async fn audit(folder: &Path, provider: &str) -> Said {
    paste(folder, &format!("no_proxy=127.0.0.1 PROVIDER_URL={provider} sh audit.sh")).await
}

#[tokio::test]
async fn the_audit_by_hand_prints_what_the_page_shows() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("payments.db");
    let service = Tutorial::with_provider(&file, mock::router(), |engine| engine).await;
    let url = &service.app.provider.url;
    let run = async |lines: &str| {
        let lines = lines.replace("http://127.0.0.1:3001", url);
        paste(folder.path(), &format!("export no_proxy=127.0.0.1\n{lines}")).await
    };
    for (key, order, card, cents, status) in
        [("k1", "o1", "visa", 500, 201), ("k2", "o2", "visa", 1200, 201), ("k3", "o3", "abandoned", 700, 202)]
    {
        let body = json!({ "order": order, "card": card, "cents": cents });
        assert_eq!(service.post("/v1/payments", key, body).await, status);
    }
    let charge = sqlx::query_scalar("SELECT id FROM payments WHERE order_id = 'o2'");
    let charge: String = charge.fetch_one(service.store.pool()).await.unwrap();
    assert_eq!(run(&inline(PAGE, "curl -X POST").replace("ID", &charge)).await.code, 0);

    assert_eq!(run(block(PAGE, "Fetch the export", "sh")).await.code, 0);
    let export = fs::read_to_string(folder.path().join("charges.csv")).unwrap();
    let command = block(PAGE, "Run the command", "sh");
    let before = run(command).await;
    let show = format!("DATABASE_URL=sqlite://payments.db {}", inline(PAGE, "idem show "));
    let operation = run(&show).await;
    assert_eq!(run(block(PAGE, "Act on the audit finding", "sh")).await.code, 0);
    let after = run(command).await;

    let shown = [
        block(PAGE, "Fetch the export", "csv"),
        block(PAGE, "Run the command", "text"),
        block(PAGE, "Act on the audit finding", "text"),
    ];
    let here = folder.path().canonicalize().unwrap().display().to_string();
    let printed = [&export, &before.text, &after.text].map(|text| text.replace(&here, "/srv/payments"));
    assert_eq!(printed, shown);
    assert!(operation.code == 0 && operation.text.contains("completed"), "{operation:?}");
    assert_eq!([before.code, after.code], [5, 0]);

    // A reader sets the script up in the same folder.
    fs::write(folder.path().join("audit.sh"), SCRIPT).unwrap();
    sqlx::raw_sql(block(PAGE, "The script", "sql")).execute(service.store.pool()).await.unwrap();
    assert_eq!(audit(folder.path(), url).await.code, 0);
}

#[tokio::test]
async fn a_healthy_day_passes_and_each_loss_fails_until_it_is_reviewed() {
    let folder = tempfile::tempdir().unwrap();
    let service = start(folder.path()).await;
    let provider = &service.app.provider;
    let audit = || audit(folder.path(), &provider.url);
    let said = audit().await;
    assert!(said.code == 0 && said.text.matches("a header and no rows").count() == 2, "{said:?}");

    for (key, card, cents, status) in [
        ("refunded", "visa", 500, 201),
        ("paid", "visa", 500, 201),
        ("declined", "declined", 500, 402),
        ("pending", "abandoned", 500, 202),
        ("timeout", "visa", 13, 503),
    ] {
        let body = json!({ "order": key, "card": card, "cents": cents });
        assert_eq!(service.post("/v1/payments", key, body).await, status);
    }
    let charge = sqlx::query_scalar("SELECT id FROM payments WHERE order_id = 'refunded'");
    let charge: String = charge.fetch_one(service.store.pool()).await.unwrap();
    assert_eq!(service.post(&format!("/v1/payments/{charge}/refunds"), "refund", json!(200)).await, 201);
    let said = audit().await;
    assert!(said.code == 0 && said.text.starts_with("open: "), "{said:?}");
    assert!(
        said.text.contains("Paid ids: 3, of which booked: 2")
            && said.text.contains("Paid ids: 1, of which booked: 1")
    );

    let by_hand =
        provider.http.post(format!("{}/refunds", provider.url)).header("idempotency-key", "by-hand");
    by_hand.json(&json!({ "charge": charge, "cents": 300 })).send().await.unwrap();
    let said = audit().await;
    assert!(said.code == 5 && said.text.contains("unbooked: re_by-hand in row 3\n"), "{said:?}");
    fs::write(folder.path().join("reviewed.txt"), "re_by-hand\n").unwrap();
    assert_eq!(audit().await.code, 0);

    let wrong_rows = "UPDATE payments SET state = CASE order_id WHEN 'paid' THEN 'pending' ELSE 'paid' END";
    sqlx::raw_sql(wrong_rows).execute(service.store.pool()).await.unwrap();
    let said = audit().await;
    assert!(
        said.code == 5 && said.text.starts_with("unbooked: ") && said.text.contains("\nunpaid: "),
        "{said:?}"
    );
}

#[tokio::test]
async fn a_chargeback_fails_until_it_is_booked_and_so_does_a_wrong_amount() {
    let folder = tempfile::tempdir().unwrap();
    let service = start(folder.path()).await;
    let url = &service.app.provider.url;
    let sql = async |sql: &'static str| sqlx::raw_sql(sql).execute(service.store.pool()).await.unwrap();
    for order in ["disputed", "kept"] {
        assert_eq!(service.pay(order, order).await, 201);
    }
    let charge = sqlx::query_scalar("SELECT id FROM payments WHERE order_id = 'disputed'");
    let charge: String = charge.fetch_one(service.store.pool()).await.unwrap();
    assert_eq!(service.post(&format!("/v1/payments/{charge}/refunds"), "refund", json!(200)).await, 201);
    let request = inline(PAGE, "curl -X POST").replace("http://127.0.0.1:3001", url).replace("ID", &charge);
    assert_eq!(paste(folder.path(), &format!("no_proxy=127.0.0.1 {request}")).await.code, 0);

    let said = audit(folder.path(), url).await;
    assert!(said.code == 5 && said.text.starts_with(&format!("unpaid: {charge} in row 2")), "{said:?}");
    sql("INSERT INTO chargebacks SELECT id, cents FROM payments WHERE order_id = 'disputed'").await;
    let said = audit(folder.path(), url).await;
    assert_eq!(said.code, 0, "{said:?}");

    sql("UPDATE refunds SET cents = 20").await;
    let said = audit(folder.path(), url).await;
    assert!(said.code == 5 && said.text.contains("Sums: paid 200, booked 20."), "{said:?}");
}

#[tokio::test]
async fn the_script_fails_if_it_has_not_compared_what_is_booked() {
    let folder = tempfile::tempdir().unwrap();
    let service = start(folder.path()).await;
    let provider = &service.app.provider;
    let fetch = async || {
        provider
            .http
            .get(format!("{}/export/charges", provider.url))
            .send()
            .await
            .unwrap()
            .text()
            .await
            .unwrap()
    };
    let empty = fetch().await;
    assert_eq!(service.pay("yesterday", "yesterday").await, 201);
    let stale = fetch().await;
    assert_eq!(service.pay("today", "today").await, 201);
    let whole = fetch().await;

    let files = folder.path().join("export");
    fs::create_dir(&files).unwrap();
    fs::write(files.join("refunds"), &empty).unwrap();
    let other_ids = whole.replace("ch_", "py_").replace("succeeded", "Paid");
    let renamed = whole.replace("succeeded", "paid");
    for (export, code) in [(&whole, 0), (&empty, 5), (&stale, 5), (&other_ids, 5), (&renamed, 5)] {
        fs::write(files.join("charges"), export).unwrap();
        let said = audit(folder.path(), &format!("file://{}", folder.path().display())).await;
        assert_eq!(said.code, code, "{export}: {said:?}");
    }
}

#[tokio::test]
async fn an_export_or_a_query_that_fails_ends_the_script_with_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let service = start(folder.path()).await;
    let url = &service.app.provider.url;
    let said = audit(folder.path(), &format!("{url}/no/such")).await;
    assert!(said.code != 0 && said.text.is_empty(), "{said:?}");
    sqlx::raw_sql("DROP TABLE refunds").execute(service.store.pool()).await.unwrap();
    let said = audit(folder.path(), url).await;
    assert!(said.code != 0 && said.error.contains("no such table"), "{said:?}");
}

/// Runs the script, and this statement as soon as its first audit has ended, as a webhook in a busy shop would.
async fn audit_beside(folder: &Path, provider: &str, statement: &str) -> Said {
    let program = format!(
        "#!/bin/sh\n{} \"$@\"; code=$?\nsqlite3 -cmd '.timeout 60000' payments.db \"{statement}\"\nexit $code\n",
        env!("CARGO_BIN_EXE_idem")
    );
    fs::write(folder.join("idem.txt"), program).expect("written");
    // A file that this process has open for writing could not be run.
    let install = "mkdir -p bin && cp idem.txt bin/idem && chmod +x bin/idem";
    paste(
        folder,
        &format!("{install} && PATH=$PWD/bin:$PATH no_proxy=127.0.0.1 PROVIDER_URL={provider} sh audit.sh"),
    )
    .await
}

#[tokio::test]
async fn a_payment_that_is_booked_during_the_audit_is_no_finding_and_a_loss_beside_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let service = start(folder.path()).await;
    let url = &service.app.provider.url;
    let sql = async |sql: &'static str| sqlx::raw_sql(sql).execute(service.store.pool()).await.unwrap();
    for order in ["late", "lost"] {
        assert_eq!(service.pay(order, order).await, 201);
    }
    let body = json!({ "order": "pending", "card": "abandoned", "cents": 500 });
    assert_eq!(service.post("/v1/payments", "pending", body).await, 202);

    // The payment that succeeds after the export is a finding of the second audit only.
    let webhooks = "UPDATE payments SET state = 'paid' WHERE order_id IN ('late', 'pending')";
    sql("UPDATE payments SET state = 'pending' WHERE order_id = 'late'").await;
    let said = audit_beside(folder.path(), url, webhooks).await;
    assert!(said.code == 0 && said.text.starts_with("unbooked: "), "{said:?}");

    sql("UPDATE payments SET state = 'pending'").await;
    let said = audit_beside(folder.path(), url, webhooks).await;
    let lost = sqlx::query_scalar("SELECT id FROM payments WHERE order_id = 'lost'");
    let lost: String = lost.fetch_one(service.store.pool()).await.unwrap();
    assert!(said.code == 5 && said.text.contains(&format!("Still found: \"{lost}\"")), "{said:?}");
    assert_eq!(said.text.matches("Still found").count(), 1, "{said:?}");
}

#[tokio::test]
async fn a_record_that_cannot_be_read_fails_the_script_without_a_finding() {
    let folder = tempfile::tempdir().unwrap();
    let service = start(folder.path()).await;
    assert_eq!(service.pay("paid", "paid").await, 201);
    let damage = "UPDATE idempotency_key SET response_headers = x'ff' WHERE key = 'paid'";
    sqlx::raw_sql(damage).execute(service.store.pool()).await.unwrap();
    let said = audit(folder.path(), &service.app.provider.url).await;
    assert!(said.code == 5 && !said.text.contains("unbooked"), "{said:?}");
}
