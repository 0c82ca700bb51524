//! A person stops the worker, or lets it retry.

use super::*;

const ANNA: [(&str, &str); 2] = [("person", "<b>anna</b>"), OWN];

async fn stopped(desk: &Desk) -> Vec<String> {
    let backlog = desk.backlog().await.expect("a backlog");
    let all = backlog.in_doubt.into_iter().chain(backlog.blocked);
    all.filter(|it| it.stopped).map(|it| it.waiting.name).collect()
}

#[tokio::test]
async fn a_stop_needs_the_right_and_a_confirmation_and_leaves_a_doubt() {
    let (app, desk) = console().await;
    let (path, version) = charge(&desk).await;
    assert!(see(&app, "anna", &path).await.text.contains("Check a stop"));
    assert!(!see(&app, "viewer", &path).await.text.contains("Check a stop"));
    let form = format!("kind=stop&version={version}&why=%3Cscript%3E");
    let confirmed = format!("{form}&confirmed=yes");
    for form in [&confirmed, &format!("{confirmed}&account=on")] {
        let foreign = send(&app, &[("person", "anna"), ("sec-fetch-site", "cross-site")], &path, form).await;
        let viewer = send(&app, &[("person", "viewer"), OWN], &path, form).await;
        assert_eq!((foreign.status, viewer.status), (StatusCode::FORBIDDEN, StatusCode::CONFLICT));
    }
    let asked = send(&app, &ANNA, &path, &form).await.text;
    assert!(asked.contains("nothing is undone") && !asked.contains("cannot be taken back"), "{asked}");
    assert!(!asked.contains("<script>") && stopped(&desk).await.is_empty());

    assert_eq!(send(&app, &ANNA, &path, &confirmed).await.status, StatusCode::SEE_OTHER);
    assert!(send(&app, &ANNA, &path, &confirmed).await.text.contains("has changed since you saw it"));
    let page = see(&app, "viewer", &path).await.text;
    for part in ["in doubt</span>", "It is also stopped", "stopped by ", "idem retry"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<script>") && !page.contains("<b>anna"), "text is no markup: {page}");
    assert!(see(&app, "viewer", "/doubts").await.text.contains("stopped</span>"));
}

#[tokio::test]
async fn the_retry_of_an_account_lifts_only_the_stops_that_were_shown() {
    let (app, desk) = console().await;
    let (path, _) = charge(&desk).await;
    let asked = send(&app, &ANNA, &path, "kind=stop&account=on&why=fraud").await.text;
    assert!(
        asked.contains("all open operations of this account?") && asked.contains("before you confirm"),
        "{asked}"
    );
    let done = send(&app, &ANNA, &path, "kind=stop&account=on&why=%3Ci%3Efraud&confirmed=yes").await.text;
    let names = stopped(&desk).await;
    assert!(names.len() > 2 && done.contains(&format!("Stopped ({})", names.len())), "{done}");
    assert!(!done.contains("acct_7"), "{done}");
    let overview = see(&app, "viewer", "").await.text;
    assert!(overview.contains("stopped</h2>") && overview.contains("fraud"), "{overview}");
    assert!(!overview.contains("<i>fraud"), "{overview}");
    assert!(see(&app, "viewer", "/operations?state=stopped").await.text.contains("stopped</span>"));
    let page = see(&app, "viewer", "/operation/order-1044").await.text;
    assert!(page.contains("answered 422") && !page.contains("Correct the handler"), "{page}");

    let form = "kind=retry&account=on&why=cleared";
    let asked = send(&app, &ANNA, &path, form).await.text;
    assert!(asked.contains("first call, even for an old request"), "{asked}");
    assert!(names.iter().all(|name| asked.contains(name)), "{asked}");
    let (unseen, shown) = names.split_first().expect("some");
    let done = send(&app, &ANNA, &path, &format!("{form}&shown={}&confirmed=yes", shown.join("+"))).await;
    assert!(done.text.contains("stopped since you saw the list"), "{done:?}");
    assert_eq!(stopped(&desk).await, std::slice::from_ref(unseen));
}
