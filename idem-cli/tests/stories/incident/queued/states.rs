//! Text for people calls each job and each state by its name, and the values in JSON stay.

use super::*;

on_both! {
    a_cancelled_job_is_not_called_completed
    a_failing_job_is_not_called_free
    a_job_has_the_name_that_a_stop_takes
    the_overview_counts_scheduled_jobs
}

async fn a_cancelled_job_is_not_called_completed(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.schedule("renewal", "sub_1", SystemTime::now() + DAY).await;
    incident.tells(&["jobs", "cancel", "sub_1", "--yes"], 0, &[]).await;
    for text in [
        incident.tells(&["show", "sub_1"], 0, &["is cancelled", "nothing was done"]).await,
        incident.tells(&["find", "sub_1"], 0, &["cancelled"]).await,
        shop.shows("/operation/sub_1", None, &[">cancelled<", "nothing was done"]).await,
    ] {
        assert!(!text.contains("completed") && !text.contains("began"), "{text}");
    }
    let shown = incident.json(&["show", "sub_1"]).await;
    assert_eq!(
        [&shown["state"], &shown["events"][0][1], &shown["events"][1][1]],
        ["completed", "began", "ended"]
    );
    assert_eq!(shown["cancelled"], true);

    // A cancellation by the application leaves the message in the queue.
    shop.schedule("renewal", "sub_2", SystemTime::now() + DAY).await;
    assert_eq!(shop.job("renewal").cancel("sub_2").await.expect("a status"), idem::KeyStatus::Cancelled);
    incident.tells(&["jobs"], 0, &["renewal  cancelled"]).await;
    assert_eq!(incident.jobs(&[], "state").await, ["scheduled"]);
}

async fn a_failing_job_is_not_called_free(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "po_1", "the bank is closed").await;
    shop.pass(&["payout"], 20).await;
    let name = shop.name("payout", "po_1");
    let texts = ["failing", "the bank is closed"];
    for text in [
        incident.tells(&["show", &name], 0, &["is failing. A relay will run it", texts[1]]).await,
        incident.tells(&["find", &name], 0, &texts).await,
        incident.tells(&["list", "--scope", "payout"], 0, &["failed"]).await,
        shop.shows(&format!("/operation/{name}"), None, &texts).await,
        shop.shows("/find", Some("text=po_1"), &texts).await,
    ] {
        assert!(!text.contains("free") && !text.contains("ended"), "{text}");
    }
    let shown = incident.json(&["show", &name]).await;
    assert_eq!([&shown["state"], &shown["queued"][0]["state"]], ["free", "failing"]);
}

async fn a_job_has_the_name_that_a_stop_takes(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("ship order", "open", "call").await;
    shop.queue("ship order", "dead", "429").await;
    shop.pass(&["ship order"], 1).await;
    incident.tells(&["jobs"], 0, &["\nship order  0"]).await;
    incident.tells(&["outbox"], 0, &["ship order"]).await;
    for path in ["/jobs", "/letters"] {
        let page = shop.shows(path, None, &[">ship order<"]).await;
        assert!(!page.contains(">ship_order<"), "{page}");
    }
    let count = &incident.json(&["jobs"]).await["counts"][0];
    assert_eq!([&count["job"], &count["job_name"]], ["ship_order", "ship order"]);
    let command = |scope| ["stop", "--scope", scope, "--why=fraud", "--yes"];
    incident.tells(&command("ship_order"), 0, &[r#"called "ship order""#]).await;
    assert!(!incident.tells(&command("ship order"), 0, &["Stopped (1)"]).await.contains("called"));
}

async fn the_overview_counts_scheduled_jobs(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("renewal", "failing", "503").await;
    shop.pass(&["renewal"], 20).await;
    shop.schedule("renewal", "sub_1", SystemTime::now() + DAY).await;
    incident.tells(&[], 0, &["  1 job is scheduled", "jobs --state scheduled"]).await;
    assert_eq!(incident.json(&[]).await["scheduled_jobs"], 1);
    shop.shows("/", None, &["Scheduled jobs</dt><dd>1<"]).await;
}

#[tokio::test]
async fn the_console_confirms_an_action_after_its_redirect() {
    let incident = Incident::on_sqlite().await;
    let shop = Shop::of(&incident).await;
    for key in ["a", "b", "c", "d"] {
        shop.queue("payout", key, "closed").await;
    }
    shop.pass(&["payout"], 1).await;
    shop.shows("/job/a", Some("action=cancel&why=x&confirmed=yes"), &["1 job was cancelled."]).await;
    shop.shows("/job/b", Some("action=retry&why=x&confirmed=yes"), &["1 job will be tried again."]).await;
    let discard = incident.letters_with("--error=closed").await + "&action=discard&why=x&confirmed=yes";
    shop.shows("/letters", Some(&discard), &["2 dead letters were discarded."]).await;
    assert!(!shop.shows("/jobs?cancelled=call+me", None, &[]).await.contains("call me"));
}
