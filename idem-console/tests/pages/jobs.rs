//! The pages of the queued jobs.

use super::{lists::links, *};

const ANNA: [(&str, &str); 2] = [("person", "anna"), OWN];

async fn first_job(app: &Router, state: &str) -> String {
    let page = see(app, "anna", &format!("/jobs?state={state}")).await;
    links(&page, "/job/").into_iter().find(|link| link.len() > 20).expect("a job")
}

#[tokio::test]
async fn a_job_and_the_request_that_queued_it_link_to_each_other() {
    let (app, _) = console().await;
    for state in ["scheduled", "waiting", "failing", "dead"] {
        let job = first_job(&app, state).await;
        let page = see(&app, "anna", &job).await;
        assert!(page.text.contains(&format!(">{state}</span>")), "{page:?}");
        let request = see(&app, "anna", &links(&page, "/operation/")[0]).await;
        assert_eq!(links(&request, "/job/"), [&*job]);
        assert!(request.text.contains("the job "), "{request:?}");
    }
}

#[tokio::test]
async fn key_and_input_are_shown_only_on_request_and_with_the_privilege() {
    let (app, _) = console().await;
    let job = first_job(&app, "dead").await;
    for page in [see(&app, "support", "/jobs").await, see(&app, "support", &job).await] {
        assert!(page.status == StatusCode::OK && !page.text.contains("for order-"), "{page:?}");
    }
    assert_eq!(send(&app, &ANNA, &job, "action=reveal").await.status, StatusCode::CONFLICT);
    let revealed = send(&app, &[("person", "support"), OWN], &job, "action=reveal").await;
    assert!(revealed.text.contains("receipt for order-"), "{revealed:?}");
}

#[tokio::test]
async fn a_cancellation_is_confirmed_first() {
    let (app, _) = console().await;
    let job = first_job(&app, "scheduled").await;
    let refused = send(&app, &[("person", "viewer"), OWN], &job, "action=cancel&confirmed=yes").await;
    assert_eq!(refused.status, StatusCode::CONFLICT);
    let asked = send(&app, &ANNA, &job, "action=cancel").await.text;
    assert!(asked.contains("Cancel the job ") && !asked.contains("for order-"), "the key is hidden: {asked}");
    assert_eq!(see(&app, "anna", &job).await.status, StatusCode::OK);
    assert_eq!(
        send(&app, &ANNA, &job, "action=cancel&why=x&confirmed=yes").await.status,
        StatusCode::SEE_OTHER
    );
    assert_eq!(see(&app, "anna", &job).await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn dead_jobs_are_no_events() {
    let (app, _) = console().await;
    let page = see(&app, "anna", "/letters").await;
    assert!(page.text.matches("Retry all").count() == 2 && !page.text.contains("broker"), "{page:?}");
    let asked = send(&app, &ANNA, "/letters", &retry_all(&app, "the template is missing").await).await;
    assert!(asked.text.contains("Retry 4 jobs?") && !asked.text.contains("Consumers"), "{asked:?}");
    let job = first_job(&app, "dead").await;
    assert!(see(&app, "anna", &job.replace("/job/", "/letter/")).await.location.ends_with(&job));
}

#[tokio::test]
async fn a_timeline_has_the_real_name_of_a_job_and_its_details_keep_the_topic() {
    let (app, desk) = console().await;
    let job = see(&app, "anna", &first_job(&app, "failing").await).await;
    let request = &links(&job, "/operation/")[0];
    assert!(see(&app, "anna", request).await.text.contains("the job shipping label waits"));
    let case = desk.find_one(request.trim_start_matches("/operation/")).await.expect("there");
    let events = desk.details(&case, false).await.expect("details").events;
    assert!(events.iter().any(|(_, text)| text.contains("the job shipping_label waits")), "{events:?}");
}
