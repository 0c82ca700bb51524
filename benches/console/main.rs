//! How long each page of the console takes with a million records:
//! `cargo bench -p idem-benches --bench console`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod doubts;
mod index;
mod jobs;

use axum::{
    Router,
    body::{Body, to_bytes},
    http::Request,
};
use figures::{Spread, shop::Shop};
use idem::{PostgresStore, admin::Search, conformance::SqliteHarness, outbox::OutboxStore};
use idem_console::{Console, Desk, Person};
use idem_test_support::Postgres;
use tokio::time::Instant;
use tower::ServiceExt as _;

const TIMES: usize = 5;

fn main() {
    figures::run("console", 1_000_000, 2_000, async |records| {
        let server = Postgres::builder().start().await;
        let (file, database) = (SqliteHarness::new().await.expect("a file"), server.database().await);
        let store = PostgresStore::connect(&database.url()).await.expect("a store");
        store.migrate().await.expect("tables");
        doubts::measure("SQLite", file.sqlite(), (records / 10).max(1000)).await;
        doubts::measure("Postgres", store, (records / 10).max(1000)).await;
        if std::env::args().any(|argument| argument == "doubts") {
            return;
        }

        let file = SqliteHarness::new().await.expect("a file");
        let shop = Shop::fill(&file.sqlite(), records).await;
        measure(&format!("SQLite, {records} records"), file.sqlite(), pages(&shop)).await;
        index::measure(&file.sqlite(), records).await;
        jobs::fill(&file.sqlite(), records).await;
        measure(&format!("SQLite, {records} unpublished messages"), file.sqlite(), pages_of_jobs()).await;
        drop(file);

        let database = server.database().await;
        let settings = idem::postgres::Settings::new().call_timeout(std::time::Duration::from_mins(2));
        let store =
            PostgresStore::with(database.pool(2).await, settings.expect("valid")).await.expect("a store");
        store.migrate().await.expect("tables");
        let shop = Shop::fill(&store, records).await;
        // What the worker and autovacuum have done in a service that runs.
        let swept = "UPDATE idempotency_key_late SET looked_until = now() - interval '2 minutes'";
        for sql in [swept, "VACUUM ANALYZE"] {
            sqlx::raw_sql(sql).execute(store.pool()).await.expect("maintenance");
        }
        measure(&format!("Postgres, {records} records"), store.clone(), pages(&shop)).await;
        jobs::fill(&store, records).await;
        sqlx::raw_sql("VACUUM ANALYZE").execute(store.pool()).await.expect("maintenance");
        measure(&format!("Postgres, {records} unpublished messages"), store, pages_of_jobs()).await;
    });
}

async fn measure(name: &str, store: impl Search + OutboxStore, pages: Vec<Page>) {
    let app = Console::new(Desk::new(store), |_| Some(Person::new("bench").decides(true))).router();
    println!("\n{name}: ms of the first view, and the median of {TIMES} more");
    for (what, path, form, expected) in pages {
        let mut times = Vec::new();
        for _ in 0..=TIMES {
            let began = Instant::now();
            let page = view(&app, &path, &form).await;
            times.push(began.elapsed().as_secs_f64() * 1000.0);
            assert!(page.contains(expected), "{what}: {page}");
        }
        let first = times.remove(0);
        println!("    {what:<42} {first:>7.0} {:>7.0}", Spread::of(times).median);
    }
}

/// Its name, its path, its form if it has one, and a text that it shows.
type Page = (&'static str, String, String, &'static str);

fn pages_of_jobs() -> Vec<Page> {
    let get = |what, path: &str, expected| (what, path.to_owned(), String::new(), expected);
    vec![
        get("jobs", "/jobs", "dead</span>"),
        get("jobs: scheduled", "/jobs?state=scheduled", "Jobs"),
        get("jobs: failing", "/jobs?state=failing", "Jobs"),
        get("jobs: a name that none has", "/jobs?name=none", "Jobs"),
        get("dead letters", "/letters", "the bank"),
    ]
}

fn pages(shop: &Shop) -> Vec<Page> {
    let Shop { old, recent, doubt, letter, export, .. } = shop;
    let get = |what, path: &str, expected| (what, path.to_owned(), String::new(), expected);
    let find = |what, text: &str, expected| (what, "/find".to_owned(), format!("text={text}"), expected);
    vec![
        get("overview", "/", "50 in doubt"),
        get("list", "/operations", "Older"),
        get("list: in doubt", "/operations?state=in_doubt", "in doubt</span>"),
        get("list: a state that none has", "/operations?state=free", "match"),
        get("list: a route that none has", "/operations?route=none", "match"),
        get("list: six hours ago", "/operations?until=6h", "Older"),
        get("list: a small account", &format!("/operations?account={}", old.operation), "completed</span>"),
        get(
            "list: an account with half of all",
            &format!("/operations?account={}", recent.operation),
            "Older",
        ),
        get("an operation of a small account", &format!("/operation/{}", old.operation), "Timeline"),
        get(
            "an operation of the large account",
            &format!("/operation/{}", recent.operation),
            "was published",
        ),
        get("an operation in doubt", &format!("/operation/{}", doubt.operation), "Earlier calls returned"),
        get("all in doubt", "/doubts", "50 in doubt"),
        (
            "the preview of a file with 10,000 rows",
            "/doubts/file".to_owned(),
            export.clone(),
            "decides 50 of 50",
        ),
        get("dead letters", "/letters", "refused"),
        get("a dead letter", &format!("/letter/{letter}"), "refused"),
        get("decisions", "/decisions", "<h1>Log"),
        find("find a name", &old.id.name(), "/operation/"),
        find("find a client's key", old.id.key().as_str(), "/operation/"),
        find("find the provider key of a doubt", &doubt.provider_key("charge").hex(), "/operation/"),
        find("find the provider key of a recent charge", &recent.provider_key("charge").hex(), "/operation/"),
        find("find the id of a recent charge", &format!("ch_{}", shop.records - 998), "/operation/"),
        find("find a line of a log", &format!("ERROR failed key={}", old.id.key().as_str()), "1 found"),
        find("find a sentence", "Where is my order ORD-1005? I paid on 2027-01-08", "0 found"),
        find("find a text that none has", "nothing", "0 found"),
        find("find a provider key that none has", &"0".repeat(32), "0 found"),
    ]
}

/// Returns the page, or the address to which it leads.
async fn view(app: &Router, path: &str, form: &str) -> String {
    let request = match (form, path) {
        ("", _) => Request::get(path).body(Body::empty()),
        (file, "/doubts/file") => {
            Request::post(path).header("content-type", "multipart/form-data; boundary=cut").body(
                format!(
                    "--cut\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\n{file}\r\n--cut--\r\n"
                )
                .into(),
            )
        }
        _ => Request::post(path)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.to_owned().into()),
    };
    let mut request = request.expect("a request");
    request.headers_mut().insert("sec-fetch-site", "same-origin".parse().expect("a value"));
    let (head, body) = app.clone().oneshot(request).await.expect("a response").into_parts();
    let body = to_bytes(body, usize::MAX).await.expect("a body");
    if let Some(results) = head.headers.get("location").and_then(|it| it.to_str().ok())
        && results.starts_with("/found")
    {
        return Box::pin(view(app, results, "")).await;
    }
    String::from_utf8_lossy(head.headers.get("location").map_or(&body, |it| it.as_bytes())).into_owned()
}
