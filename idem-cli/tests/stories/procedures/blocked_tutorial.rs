//! The runbook's steps for blocked and hanging calls, on the tutorial's service and its mock provider.

use std::{
    fs,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use axum::{
    body::to_bytes,
    extract::Request,
    http::StatusCode,
    middleware::{Next, from_fn},
    response::IntoResponse as _,
};
use idem_console::{Console, Desk, Person};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::Notify;
use tower::ServiceExt as _;

use super::{block, daily_audit::mock, inline, paste, tutorial::Tutorial, version};
use crate::Said;

const RUNBOOK: &str = include_str!("../../../../docs/guides/alerts.md");
const SETTLE: &str = include_str!("../../../../docs/guides/settle.md");

/// What goes wrong between the service and the mock.
#[derive(Default)]
struct Trouble {
    /// The mock does its work, and the service gets 500.
    replays_errors: AtomicBool,
    /// The next call stands still before it reaches the mock.
    hangs: AtomicBool,
    has_hung: Notify,
}

struct Shop {
    service: Tutorial,
    trouble: Arc<Trouble>,
    folder: TempDir,
}

impl Shop {
    /// One order is paid, so that the command knows the shape of a result.
    async fn open() -> Self {
        let trouble = Arc::new(Trouble::default());
        let shared = Arc::clone(&trouble);
        let interfere = move |request: Request, next: Next| {
            let trouble = Arc::clone(&shared);
            async move {
                let is_call = request.uri().path().starts_with("/charges");
                if is_call && trouble.hangs.swap(false, SeqCst) {
                    trouble.has_hung.notify_one();
                    pending::<()>().await;
                }
                let response = next.run(request).await;
                let fails = is_call && trouble.replays_errors.load(SeqCst);
                if fails { StatusCode::INTERNAL_SERVER_ERROR.into_response() } else { response }
            }
        };
        let folder = tempfile::tempdir().expect("a folder");
        let provider = mock::router().layer(from_fn(interfere));
        let service =
            Tutorial::with_provider(&folder.path().join("shop.db"), provider, |engine| engine).await;
        assert_eq!(service.pay("earlier", "earlier").await, 201);
        Self { service, trouble, folder }
    }

    /// The order's client tries so often, and then leaves. Three tries block the operation.
    async fn fail(&self, order: &str, card: &str, tries: usize) {
        self.trouble.replays_errors.store(true, SeqCst);
        for _ in 0..tries {
            let body = json!({ "order": order, "card": card, "cents": 500 });
            assert_eq!(self.service.post("/v1/payments", order, body).await, 503);
        }
    }

    /// Returns the mock's export, and saves it under the runbook's names of columns and statuses.
    async fn export(&self) -> String {
        let provider = &self.service.app.provider;
        let response = provider.http.get(format!("{}/export/charges", provider.url)).send().await;
        let export = response.expect("a response").text().await.expect("text");
        let renamed = export.replace("id,status,cents,key", "Charge ID,Status,Cents,Idempotency key");
        let renamed = renamed.replace("succeeded", "Paid").replace("failed", "Failed");
        fs::write(self.folder.path().join("export.csv"), renamed.replace("pending", "Pending"))
            .expect("written");
        export
    }

    async fn paste(&self, lines: &str) -> Said {
        paste(self.folder.path(), &lines.replace(" --why", " --yes --why")).await
    }

    async fn settle_paid(&self) -> Said {
        self.export().await;
        let line = block(SETTLE, "Settle the paid calls", "sh");
        self.paste(&line.replace("Paid=<Charge ID>", inline(SETTLE, "Paid={"))).await
    }

    async fn name(&self, key: &str) -> String {
        version(&self.paste(&format!("idem show {key}")).await).split('@').next().expect("a name").to_owned()
    }

    async fn page(&self, path: &str) -> String {
        self.ask_console(Request::get(path).body(String::new()).expect("a request")).await
    }

    async fn ask_console(&self, request: Request<String>) -> String {
        let person = |_: &_| Some(Person::new("anna").decides(true));
        let console = Console::new(Desk::new(self.service.store.clone()), person);
        let page = console.router().oneshot(request).await.expect("a page").into_body();
        String::from_utf8_lossy(&to_bytes(page, usize::MAX).await.expect("its body")).into_owned()
    }

    async fn payments(&self) -> Vec<String> {
        let query = sqlx::query_scalar("SELECT order_id || ' ' || state FROM payments ORDER BY 1");
        query.fetch_all(self.service.store.pool()).await.expect("rows")
    }
}

#[tokio::test]
async fn paid_declined_and_pending_charges_are_settled_with_the_tutorials_results() {
    let shop = Shop::open().await;
    for (order, card) in [("o1", "visa"), ("o2", "late"), ("o3", "abandoned")] {
        shop.fail(order, card, 3).await;
    }
    shop.service.wait().await;
    assert!(shop.settle_paid().await.text.contains("1 decision is written"));
    for result in ["Failed={", "Pending={"] {
        let line = block(SETTLE, "Settle the declined calls", "sh");
        let said = shop.paste(&line.replace("Failed=null", &format!("'{}'", inline(SETTLE, result)))).await;
        assert!(said.text.contains("1 decision is written"), "{said:?}");
    }
    assert_eq!(shop.paste(inline(SETTLE, "idem doubts --all")).await.text.matches("POST").count(), 3);
    shop.service.run_worker().await;
    assert_eq!(shop.payments().await, ["earlier paid", "o1 paid", "o2 failed", "o3 pending"]);
    assert!(!shop.paste(inline(SETTLE, "idem doubts --all")).await.text.contains("POST"));
}

#[tokio::test]
async fn paid_charges_that_are_not_blocked_yet_are_counted_and_named() {
    let shop = Shop::open().await;
    for (order, card) in [("o1", "visa"), ("o2", "visa"), ("without-a-row", "declined")] {
        shop.fail(order, card, 1).await;
    }
    shop.service.wait().await;
    let names = [shop.name("o1").await, shop.name("o2").await];
    let assert_named = |said: &Said| {
        assert!(said.code == 5 && said.text.contains("2 operations that are not blocked yet"), "{said:?}");
        assert!(names.iter().all(|name| said.text.contains(name)), "{said:?}");
        assert!(said.text.contains("idem settle") && !said.text.contains("same spelling"), "{said:?}");
    };
    let said = shop.settle_paid().await;
    assert_named(&said);
    assert!(!said.text.contains(&shop.name("without-a-row").await), "{said:?}");

    // They also count if the file decides everything that is blocked.
    shop.fail("o3", "visa", 3).await;
    shop.service.wait().await;
    let said = shop.settle_paid().await;
    assert!(said.text.contains("1 decision is written"), "{said:?}");
    assert_named(&said);

    let said = shop.paste("idem reconcile export.csv --happened Paid --json --why x").await;
    assert!(said.code == 3 && !said.text.contains("not blocked yet"), "without the flag: {said:?}");

    // Once they are blocked too, an operation without a row does not keep the file from ending with 0.
    for order in ["o1", "o2"] {
        shop.fail(order, "visa", 2).await;
    }
    shop.service.wait().await;
    let said = shop.settle_paid().await;
    assert!(said.code == 0 && said.text.contains("2 decisions are written"), "{said:?}");
}

#[tokio::test]
async fn each_paid_charge_that_is_running_is_named() {
    let shop = Shop::open().await;
    for order in ["o1", "o2"] {
        shop.fail(order, "visa", 3).await;
    }
    let run =
        "UPDATE idempotency_key SET lease_until = lease_until + 3600000000 WHERE status = 'in_progress'";
    sqlx::raw_sql(run).execute(shop.service.store.pool()).await.unwrap();
    let said = shop.settle_paid().await;
    for order in ["o1", "o2"] {
        assert!(said.code == 5 && said.text.contains(&shop.name(order).await), "{said:?}");
    }
}

#[tokio::test]
async fn the_console_and_the_command_give_one_advice_for_a_blocked_call() {
    let shop = Shop::open().await;
    shop.fail("o1", "visa", 3).await;
    let shown = shop.paste("idem show o1").await.text;
    let advice = shown.lines().find(|line| line.contains("at the provider. A retry")).expect(&shown);
    let page = shop.page(&format!("/operation/{}", shop.name("o1").await)).await;
    assert!(page.contains(advice) && !page.contains("roll back"), "{page}");
}

#[tokio::test]
async fn the_consoles_warning_names_the_order_and_links_to_the_twin() {
    let shop = Shop::open().await;
    shop.fail("o1", "visa", 3).await;
    shop.trouble.replays_errors.store(false, SeqCst);
    sqlx::raw_sql("DELETE FROM orders WHERE id = 'o1'").execute(shop.service.store.pool()).await.unwrap();
    assert_eq!(shop.service.pay("again", "o1").await, 201);
    shop.service.wait().await;

    let shown = shop.paste("idem show o1 --json").await.text;
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let text = |field| shown.get(field).and_then(Value::as_str).unwrap();
    let form = format!("kind=settle&version={}&outcome+charge=not+done&why=x", text("version"));
    let request =
        Request::post(format!("/operation/{}", text("operation"))).header("sec-fetch-site", "same-origin");
    let request = request.header("content-type", "application/x-www-form-urlencoded").body(form).unwrap();
    let page = shop.ask_console(request).await;
    let link = format!("/operation/{}", shop.name("again").await);
    assert!(page.contains(&format!("href=\"{link}\"")) && page.contains("reference, o1."), "{page}");
    assert!(shop.page(&link).await.contains("completed"));
}

#[tokio::test]
async fn the_hint_for_a_status_cannot_be_pasted_without_a_result() {
    let shop = Shop::open().await;
    shop.fail("o1", "visa", 3).await;
    shop.fail("o2", "late", 3).await;
    shop.service.wait().await;
    fs::write(shop.folder.path().join("mock.csv"), shop.export().await).unwrap();
    let hint = async |flag: &str| {
        let said = shop
            .paste(&format!("idem reconcile mock.csv {flag} --happened succeeded --dry-run --why x"))
            .await;
        said.text.lines().find(|line| line.contains("gets its meaning")).expect(&said.text).to_owned()
    };
    let blocked = hint("--blocked").await;
    assert!(!blocked.contains("--not-done"), "{blocked}");
    let (_, rest) = blocked.split_once("--happened ").unwrap();
    let flag = rest.split(' ').next().unwrap().trim_end_matches(['.', ',']);
    let said = shop.paste(&format!("idem reconcile mock.csv --blocked --happened {flag} --why x")).await;
    assert!(said.text.is_empty() && said.error.contains("RESULT"), "{said:?}");

    // After their window, the calls are in doubt.
    shop.service.store.__elapse(Duration::from_hours(7)).await.unwrap();
    let in_doubt = hint("").await;
    assert!(in_doubt.contains(flag) && in_doubt.contains("--not-done failed"), "{in_doubt}");
}

#[tokio::test]
async fn after_a_finding_that_does_not_decode_nothing_says_that_the_call_is_not_keyed() {
    let shop = Shop::open().await;
    shop.fail("o1", "late", 3).await;
    shop.service.wait().await;
    shop.export().await;
    assert_eq!(shop.paste(block(SETTLE, "Settle the declined calls", "sh")).await.code, 0);
    shop.service.run_worker().await;
    let shown = shop.paste("idem show o1").await;
    assert!(shown.text.contains("in doubt") && shown.text.contains("proves nothing"), "{shown:?}");
    let said =
        shop.paste(&format!("idem settle {} --not-done charge --dry-run --why x", version(&shown))).await;
    assert!(said.code == 0 && said.text.contains("proves nothing"), "{said:?}");
    assert!(!format!("{}{}", shown.text, said.text).contains("not keyed"), "{shown:?} {said:?}");
}

#[tokio::test]
async fn a_call_that_hangs_is_stopped_before_the_worker_pays_its_twins_order_again() {
    let shop = Shop::open().await;
    let store = &shop.service.store;
    let sql = async |sql: &'static str| sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    shop.trouble.hangs.store(true, SeqCst);
    let on_call = async {
        shop.trouble.has_hung.notified().await;
        // A service that reserves no orders lets the customer pay again.
        sql("DELETE FROM orders WHERE id = 'o1'").await;
        assert_eq!(shop.service.pay("again", "o1").await, 201);
        sql("UPDATE idempotency_key SET lease_until = lease_until + 3600000000 WHERE key = 'hanging'").await;
        store.__elapse(Duration::from_mins(6)).await.unwrap();

        assert!(shop.page("/").await.contains(r#"/operations?state=running">List"#));
        let name = shop.name("hanging").await;
        let listed = shop.paste(block(RUNBOOK, "Calls hang", "sh")).await.text;
        assert!(listed.contains(&name) && listed.contains("o1"), "{listed}");
        let found = shop.paste(&inline(RUNBOOK, "idem find REFERENCE").replace("REFERENCE", "o1")).await.text;
        assert!(found.contains(&name) && found.contains(&shop.name("again").await), "{found}");

        let commands = block(RUNBOOK, "Stop a hanging call that has a twin", "sh").replace("NAME", &name);
        let restart = async {
            // The window stays open, so only the stop keeps the worker from repeating the call.
            store.__elapse(Duration::from_hours(1)).await.unwrap();
            loop {
                store.__elapse(Duration::from_secs(10)).await.unwrap();
                let stopped = shop.paste("idem show hanging --json").await.text;
                if serde_json::from_str::<Value>(&stopped).unwrap()["stopped"] == true {
                    break;
                }
            }
        };
        assert_eq!(tokio::join!(paste(shop.folder.path(), &commands), restart).0.code, 0);
    };
    tokio::select! {
        status = shop.service.pay("hanging", "o1") => panic!("the call has ended with {status}"),
        () = on_call => {}
    }
    shop.service.run_worker().await;
    assert_eq!(shop.export().await.matches("succeeded").count(), 2, "the earlier order, and the twin");
}

#[tokio::test]
async fn the_end_of_a_lease_does_not_say_that_the_process_has_gone() {
    let shop = Shop::open().await;
    shop.trouble.hangs.store(true, SeqCst);
    let lease_ended = async {
        shop.trouble.has_hung.notified().await;
        loop {
            shop.service.wait().await;
            let shown = shop.paste("idem show hanging").await.text;
            // The run may have renewed its lease in between.
            if shown.contains("the lease ended") {
                return shown;
            }
        }
    };
    tokio::select! {
        status = shop.service.pay("hanging", "o1") => panic!("the call has ended with {status}"),
        shown = lease_ended => assert!(shown.contains("no process holds the lease"), "{shown}"),
    }
}
