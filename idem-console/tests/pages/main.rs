//! The pages of the web console, as a browser asks for them.

#![expect(clippy::expect_used, reason = "a test's helpers fail like the test itself")]

mod failed;
mod jobs;
mod large;
mod lists;
mod many;
mod orders;
mod unlisted;

use axum::{
    Router,
    body::{Body, to_bytes},
    http::{Request, StatusCode, request::Parts},
};
use idem_console::{Console, Demo, Desk, Person};
use tower::ServiceExt as _;

/// The answer of a page.
#[derive(Debug)]
struct Page {
    status: StatusCode,
    location: String,
    text: String,
}

/// The console under `/admin/idem`, for the people whose names are in the header `person`.
async fn console() -> (Router, Desk) {
    let desk = Desk::new(Demo::start().await.expect("a demo"));
    let console = Console::new(desk.clone(), |parts: &Parts| {
        let name = parts.headers.get("person")?.to_str().ok()?;
        Some(Person::new(name).decides(name != "viewer").reveals(name == "support"))
    });
    (Router::new().nest_service("/admin/idem", console.router()), desk)
}

async fn ask(app: &Router, request: Request<Body>) -> Page {
    let (parts, body) = app.clone().oneshot(request).await.expect("an answer").into_parts();
    let text = to_bytes(body, usize::MAX).await.expect("a body").to_vec();
    let header =
        |name| parts.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
    if parts.status == StatusCode::OK {
        assert!(header("content-security-policy").contains("default-src 'none'"));
        assert_eq!(header("cache-control"), "no-store");
    }
    let location = header("location");
    Page { status: parts.status, location, text: String::from_utf8(text).expect("text") }
}

async fn see(app: &Router, person: &str, path: &str) -> Page {
    let request = Request::get(format!("/admin/idem{path}")).header("person", person);
    ask(app, request.body(Body::empty()).expect("a request")).await
}

async fn send(app: &Router, headers: &[(&str, &str)], path: &str, form: &str) -> Page {
    let request = Request::post(format!("/admin/idem{path}"))
        .header("host", "shop.example")
        .header("content-type", "application/x-www-form-urlencoded");
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    ask(app, request.body(form.to_owned().into()).expect("a request")).await
}

/// The path of a charge in doubt, and the version of its record.
async fn charge(desk: &Desk) -> (String, String) {
    let waiting = desk.overview().await.expect("an overview").waiting;
    let charge = waiting.iter().find(|it| it.point.as_deref() == Some("charge")).expect("a charge");
    let case = desk.find_one(&charge.operation).await.expect("there");
    (format!("/operation/{}", charge.operation), case.version())
}

/// The form that retries the group of dead letters with this error.
async fn retry_all(app: &Router, error: &str) -> String {
    let page = see(app, "anna", "/letters").await.text;
    let row = page.split("<tr>").find(|row| row.contains(error)).expect("a group");
    let (_, ids) = row.rsplit_once(r#"name="ids" value=""#).expect("its messages");
    format!("action=all&ids={}", ids.split('"').next().unwrap_or_default().replace(' ', "+"))
}

const OWN: (&str, &str) = ("sec-fetch-site", "same-origin");

#[tokio::test]
async fn only_people_whom_the_application_names_see_a_page() {
    let (app, desk) = console().await;
    let stranger = ask(&app, Request::get("/admin/idem").body(Body::empty()).expect("a request")).await;
    assert_eq!(stranger.status, StatusCode::FORBIDDEN);
    for path in ["", "/operations", "/doubts", "/letters", "/decisions", &charge(&desk).await.0] {
        let page = see(&app, "viewer", path).await;
        assert!(page.status == StatusCode::OK && page.text.contains("may only look"), "{page:?}");
        assert!(page.text.contains(r#"href="/admin/idem/jobs""#), "links lead to where it is mounted");
        assert!(!page.text.contains("Check this decision"), "{page:?}");
        assert!(!page.text.contains("order-10") && !page.text.contains("acct_7"), "secrets are hidden");
    }
}

#[tokio::test]
async fn a_slash_at_the_end_of_its_path_hides_no_page() {
    let (app, desk) = console().await;
    assert!(see(&app, "anna", "/").await.text.contains(r#"href="/admin/idem" aria-current"#));
    let app = Router::new().nest("/admin/idem/", Console::new(desk, |_| Some(Person::new("a"))).router());
    for path in ["/", "/jobs"] {
        let page = see(&app, "anna", path).await.text;
        assert!(
            page.contains(r#"href="/admin/idem/""#) && page.contains(r#"href="/admin/idem/jobs""#),
            "{page}"
        );
    }
}

#[tokio::test]
async fn a_form_of_another_site_and_a_viewer_change_nothing() {
    let (app, desk) = console().await;
    let (path, version) = charge(&desk).await;
    let form = format!("kind=settle&version={version}&outcome+charge=not+done&why=x&confirmed=yes");
    for (headers, status) in [
        (&[("person", "anna"), ("sec-fetch-site", "cross-site")][..], StatusCode::FORBIDDEN),
        (&[("person", "anna"), ("origin", "https://evil.example")], StatusCode::FORBIDDEN),
        (&[("person", "anna")], StatusCode::FORBIDDEN),
        (&[("person", "viewer"), OWN], StatusCode::CONFLICT),
    ] {
        let page = send(&app, headers, &path, &form).await;
        assert_eq!(page.status, status, "{headers:?} {page:?}");
    }
    assert_eq!(charge(&desk).await, (path.clone(), version), "nothing was written");
    let reveal = send(&app, &[("person", "anna"), OWN], &path, "kind=reveal").await;
    assert!(reveal.status == StatusCode::CONFLICT && !reveal.text.contains("order-10"));
    let reveal = send(&app, &[("person", "support"), OWN], &path, "kind=reveal").await;
    assert!(reveal.text.contains("order-10"));
    let plain = send(&app, &[("person", "anna"), ("origin", "http://shop.example")], &path, &form).await;
    assert_eq!(plain.status, StatusCode::SEE_OTHER, "a browser over plain HTTP");
}

#[tokio::test]
async fn a_refused_form_names_its_cause() {
    let (app, desk) = console().await;
    let (path, version) = charge(&desk).await;
    let form = format!("kind=settle&version={version}&outcome+charge=not+done&result+charge=ch_1&why=x");
    let both = send(&app, &[("person", "anna"), OWN], &path, &form).await;
    assert!(both.text.contains("has a result, but is not marked as happened"), "{both:?}");
    let proxied = send(&app, &[("person", "anna"), ("origin", "http://ops.test:8080")], &path, &form).await;
    assert!(proxied.text.contains("proxy_set_header Host $http_host"), "{proxied:?}");
    let form = form.replace("not+done", "happened").replace("ch_1", "[1]");
    let shape = send(&app, &[("person", "anna"), OWN], &path, &form).await;
    assert!(shape.text.contains("JSON of any type") && !shape.text.contains("any-shape"), "{shape:?}");
}

#[tokio::test]
async fn a_decision_is_confirmed_first_and_written_once() {
    let (app, desk) = console().await;
    let (path, version) = charge(&desk).await;
    let me = [("person", "<b>anna</b>"), OWN];
    let form =
        format!("kind=settle&version={version}&outcome+charge=happened&result+charge=ch_1&why=%3Cscript%3E");
    let asked = send(&app, &me, &path, &form).await;
    assert!(asked.text.contains("This cannot be taken back"), "{asked:?}");
    assert_eq!(charge(&desk).await.1, version, "nothing is written yet");
    let decided = send(&app, &me, &path, &format!("{form}&confirmed=yes")).await;
    assert_eq!((decided.status, decided.location), (StatusCode::SEE_OTHER, format!("/admin/idem{path}")));
    let again = send(&app, &me, &path, &format!("{form}&confirmed=yes")).await;
    assert!(
        again.status == StatusCode::CONFLICT && again.text.contains("has changed since you saw it"),
        "{again:?}"
    );
    let log = see(&app, "viewer", "/decisions").await.text;
    assert!(!log.contains("<script>") && !log.contains("<b>anna"), "text is no markup: {log}");
    assert_eq!(log.matches(&path).count(), 1);
}

#[tokio::test]
async fn only_the_dead_letters_that_were_shown_are_sent_again() {
    let (app, _) = console().await;
    let asked = send(&app, &[("person", "anna"), OWN], "/letters", &retry_all(&app, "too large").await).await;
    assert!(asked.text.contains("Send up to 3 messages again?"), "{asked:?}");
    assert!(asked.text.contains("of order.charged: message too large"), "{asked:?}");
    let (_, ids) = asked.text.split_once(r#"name="ids" value=""#).expect("the messages that were shown");
    let one = ids.split([' ', '"']).next().expect("an id");
    let sent = send(
        &app,
        &[("person", "anna"), OWN],
        "/letters",
        &format!("action=all&ids={one}&why=x&confirmed=yes"),
    )
    .await;
    assert_eq!(sent.status, StatusCode::SEE_OTHER);
    assert!(see(&app, "anna", "").await.text.contains("106 dead letters"));
}

#[tokio::test]
async fn an_unknown_operation_is_not_found() {
    let (app, _) = console().await;
    assert_eq!(
        see(&app, "anna", "/operation/0b9c41d2-5e0f-4c55-9d0e-6a1f7f0a2b11").await.status,
        StatusCode::NOT_FOUND
    );
}

#[tokio::test]
async fn a_blocked_operation_is_listed_with_its_failure() {
    let (app, desk) = console().await;
    let blocked = desk.backlog().await.expect("a backlog").blocked.pop().expect("one");
    for path in [String::new(), format!("/operation/{}", blocked.waiting.operation)] {
        let page = see(&app, "anna", &path).await.text;
        assert!(
            page.contains("blocked<") && page.contains("answered 422") && !page.contains("Or end"),
            "{page}"
        );
    }
}

#[tokio::test]
async fn a_person_sees_what_to_look_for_and_what_is_decided() {
    let (app, desk) = console().await;
    let (path, version) = charge(&desk).await;
    let page = see(&app, "anna", &path).await.text;
    for part in ["INV-50", "If your code sent", "proves nothing", "Earlier calls returned <code>string"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    let form = format!("kind=settle&version={version}&outcome+charge=not+done&why=not+listed");
    let asked = send(&app, &[("person", "anna"), OWN], &path, &form).await.text;
    for part in ["INV-50", "proves nothing", "<dd>POST /charges", "<dd>not listed"] {
        assert!(asked.contains(part), "{part}: {asked}");
    }
}

#[tokio::test]
async fn debug_and_errors_show_no_key_body_or_result() {
    let (_, desk) = console().await;
    let case = desk.find_one("order-1041").await.expect("there");
    let finding = [("charge".to_owned(), Some("ch_secret".to_owned()))];
    let missing = desk.find_one("key-secret").await.expect_err("not there");
    let all = (
        desk.settle(&case, &finding, false).await.expect("a ruling"),
        desk.answer(&case, 201, b"body-secret".into(), "text/plain").expect("a ruling"),
        desk.report(&case, true).await.expect("a report"),
        desk.backlog().await.expect("a backlog"),
    );
    let shown = format!("{all:?} {case:?} {missing} {missing:?}");
    let key = case.provider_key("charge").expect("open").hex();
    for secret in ["secret", "order-1041", "acct_7", "reservation", "INV-50", &key] {
        assert!(!shown.contains(secret), "{secret}: {shown}");
    }
}
