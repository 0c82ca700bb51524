//! The overview, the list and the page of a dead letter.

use std::time::SystemTime;

use idem_console::ConsoleStore;
use idem_core::{
    KeyId,
    admin::{Admin, LoggedDecision, Wanted},
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId},
    store::Record,
};

use super::*;

/// The paths of the links that begin with this text, below the console.
pub(super) fn links(page: &Page, start: &str) -> Vec<String> {
    let all = page.text.split(r#"href="/admin/idem"#).skip(1).filter_map(|rest| rest.split('"').next());
    all.filter(|path| path.starts_with(start)).map(|path| path.replace("&#38;", "&")).collect()
}

#[tokio::test]
async fn the_pages_of_the_list_have_every_operation_that_the_chart_counts() {
    let (app, _) = console().await;
    let (mut all, mut next) = (Vec::new(), Some("/operations".to_owned()));
    while let Some(path) = next {
        let page = see(&app, "viewer", &path).await;
        all.extend(links(&page, "/operation/"));
        next = links(&page, "/operations?cursor").pop();
    }
    let listed = all.len();
    all.sort();
    all.dedup();
    let counts = Demo::start().await.expect("a demo").count_states(10_000).await.expect("counts");
    assert!(all.len() == listed && listed as u64 == counts.newest && listed > 400, "{listed}");

    let overview = see(&app, "viewer", "").await;
    let bars = links(&overview, "/operations?since");
    let titles: Vec<_> = overview.text.split("</title><rect").collect();
    assert_eq!(bars.len(), 48);
    for (bar, title) in bars.iter().zip(titles).skip(46) {
        let count = links(&see(&app, "viewer", bar).await, "/operation/").len();
        assert!(title.ends_with(&format!(": {count} began")), "{count}: {title}");
    }
}

#[tokio::test]
async fn a_row_leads_with_its_reference_and_an_open_one_has_its_cause() {
    let (app, _) = console().await;
    for (path, texts) in [
        ("/doubts", ["><bdi>INV-501</bdi></a>", "the call timed out"]),
        ("/operations?state=blocked", ["><bdi>POST /charges</bdi></a>", "answered 422"]),
        ("/operation/order-1041", ["<bdi>INV-501</bdi> <span", "<title>Operation"]),
    ] {
        let page = see(&app, "viewer", path).await;
        assert!(texts.iter().all(|text| page.text.contains(text)), "{path}: {page:?}");
        let navigation = page.text.split("<nav").nth(1).and_then(|it| it.split("</nav>").next());
        assert_eq!(navigation.map(|it| it.matches("<a ").count()), Some(4));
    }
}

#[tokio::test]
async fn an_account_is_filtered_without_its_scope_in_an_address() {
    let (app, desk) = console().await;
    let me = [("person", "viewer"), OWN];
    let sent =
        send(&app, &me, "/operations", "scope=acct_7&state=in_doubt&route=POST+%2Fcharges&since=1h").await;
    assert!(sent.status == StatusCode::SEE_OTHER && !sent.location.contains("acct_7"), "{sent:?}");
    let page = see(&app, "viewer", &sent.location.replace("/admin/idem", "")).await;
    let mut expected = Vec::new();
    for key in ["order-1042", "order-1041"] {
        expected.push(format!("/operation/{}", desk.find_one(key).await.expect("there").record.operation));
    }
    assert_eq!(links(&page, "/operation/")[1..], expected);
    assert!(!page.text.contains("acct_7"));

    for (form, cause) in [("scope=nobody", "has no operations"), ("scope=%00", "without NUL")] {
        let page = send(&app, &me, "/operations", form).await;
        assert!(page.status == StatusCode::BAD_REQUEST && page.text.contains(cause), "{page:?}");
    }
    let page = see(&app, "viewer", "/operations?since=%22%3E%3Cb%3E%E2%80%AE").await;
    assert!(page.status == StatusCode::BAD_REQUEST && page.text.contains("a span such as 2h"), "{page:?}");
    assert!(page.text.contains("&#34;&#62;&#60;b&#62;&#8238;"), "what was typed stays, as text: {page:?}");
}

#[tokio::test]
async fn a_dead_letter_shows_its_real_error_and_its_operation() {
    let (app, _) = console().await;
    let letter = links(&see(&app, "anna", "/letters").await, "/letter/").remove(0);
    let page = see(&app, "anna", &letter).await;
    assert!(page.text.contains("connection refused: 10.0.0."), "{page:?}");
    let operation = see(&app, "anna", &links(&page, "/operation/")[0]).await;
    assert_eq!(links(&operation, "/letter/"), [&*letter]);
    let form = format!("ids={}&action=discard", letter.replace("/letter/", ""));
    let me = [("person", "anna"), OWN];
    assert!(send(&app, &me, "/letters", &form).await.text.contains("Discard 1 message?"));
    send(&app, &me, "/letters", &format!("{form}&why=x&confirmed=yes")).await;
    assert_eq!(see(&app, "anna", &letter).await.status, StatusCode::NOT_FOUND);
}

/// Has only the methods that every release asks for.
#[derive(Debug)]
pub(super) struct Plain(pub(super) Demo);

#[async_trait::async_trait]
impl ConsoleStore for Plain {
    fn records(&self) -> &dyn Admin {
        self.0.records()
    }
    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        self.0.place().await
    }
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        self.0.search(wanted).await
    }
    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        self.0.latest_decisions().await
    }
    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        self.0.outbox_depth().await
    }
    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        self.0.dead_letters(limit).await
    }
    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.0.retry_dead_letters(ids).await
    }
    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.0.discard_dead_letters(ids).await
    }
}

#[tokio::test]
async fn a_store_without_the_optional_methods_shows_all_that_waits() {
    let desk = Desk::new(Plain(Demo::start().await.expect("a demo")));
    let app =
        Router::new().nest("/admin/idem", Console::new(desk.clone(), |_| Some(Person::new("a"))).router());
    let twin = desk.find_one("order-1001").await.expect("there").record.operation;
    for (path, text) in [
        ("", "cannot count"),
        ("/doubts", "12 in doubt"),
        (&format!("/operation/{twin}"), "came with another key"),
        ("/operations", "does not implement"),
        ("/jobs", "does not implement"),
        ("/letters", "the template is missing"),
        ("/operations?state=blocked", "blocked</span>"),
        ("/operations?state=abandoned", "abandoned</span>"),
    ] {
        let page = see(&app, "a", path).await;
        assert!(page.text.contains(text), "{path}: {page:?}");
    }
}

#[tokio::test]
async fn a_page_that_needs_an_optional_method_does_not_blame_the_database() {
    let desk = Desk::new(Plain(Demo::start().await.expect("a demo")));
    let app = Router::new().nest("/admin/idem", Console::new(desk, |_| Some(Person::new("a"))).router());
    for (path, method) in [("/operations", "list_records"), ("/jobs", "list_jobs")] {
        let page = see(&app, "a", path).await;
        assert_eq!(page.status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(page.text.contains("<h1>Not available with this store</h1>"), "{path}: {page:?}");
        assert!(page.text.contains(method) && !page.text.contains("database failed"), "{path}: {page:?}");
    }
}
