//! What the pages say about one customer, after an operator has answered or stopped their operations.

use super::*;

on_both! {
    an_answered_operation_keeps_its_call_and_its_json
    an_operation_that_has_ended_by_itself_has_no_call_in_doubt
    the_search_of_an_account_notes_twins_and_does_not_count_what_it_has_not_read
    the_stop_of_an_account_warns_of_its_queued_jobs
}

async fn an_answered_operation_keeps_its_call_and_its_json(incident: Incident) {
    let shop = Shop::of(&incident).await;
    incident.lose([1]).await;
    let shown = incident.tells(&["show", "order-1"], 0, &[]).await;
    let seen = shown.split(' ').next().expect("a name");
    incident.tells(&["answer", seen, "403", "--body={}", "--why=fraud", "--yes"], 0, &[]).await;

    let key = incident.key(1);
    let hidden =
        incident.tells(&["show", "order-1"], 0, &["charge  MAY HAVE HAPPENED  invoice 1, 25 EUR"]).await;
    incident.tells(&["show", "order-1", "--reveal"], 0, &[&key]).await;
    incident.tells(&["find", "acct_1"], 4, &["403 (charge may have happened)  invoice 1, 25 EUR"]).await;
    incident.tells(&["find", "order-1"], 0, &["charge may have happened"]).await;
    shop.shows("/operations", None, &["invoice 1, 25 EUR", "charge may have happened"]).await;
    let page = shop.shows("/operation/order-1", None, &["may have happened", "invoice 1, 25 EUR"]).await;
    assert!(
        !hidden.contains(&key) && !page.contains(&key) && !page.contains("Check this decision"),
        "{page}"
    );
    shop.shows("/operation/order-1", Some("kind=reveal"), &[&key]).await;

    let shown = incident.json(&["show", "order-1", "--reveal"]).await;
    assert_eq!([&shown["effects"], &shown["notes"], &shown["may_have_happened"]], [&json!([]); 3]);
    assert_eq!(incident.json(&["list"]).await["operations"][0]["reference"], Value::Null);
}

async fn an_operation_that_has_ended_by_itself_has_no_call_in_doubt(incident: Incident) {
    let engine = Engine::new(Arc::clone(&incident.store));
    let run = async |order: u32, is_deferred: bool, fails: bool| {
        let work = async move |mut op: Operation| {
            if is_deferred {
                op.effect("charge", Effect::keyed(DAY).defer_result(), async |_| Ok(1)).await?;
            } else {
                op.at_most_once().await?;
            }
            if fails {
                return Err("the commit fails".into());
            }
            Ok::<_, BoxError>(op.complete(StoredResponse::json(402, &())?).await?)
        };
        let request = Fingerprint::of(&order.to_string()).finish();
        let policy = Policy::default();
        assert_eq!(engine.run(Incident::id(order), request, &policy, work).await.is_err(), fails);
    };
    let decide = async |order: u32, command: &str, words: &[&str]| {
        let shown = incident.tells(&["show", &format!("order-{order}")], 0, &[]).await;
        let seen = shown.split(' ').next().expect("a name");
        incident.tells(&[&[command, seen, "--why=looked up", "--yes"], words].concat(), 0, &[]).await;
    };
    run(1, true, false).await;
    run(2, false, false).await;
    // A second run ends these.
    run(3, true, true).await;
    run(3, true, false).await;
    run(4, false, true).await;
    decide(4, "settle", &["--not-done=handler"]).await;
    run(4, false, false).await;
    // This response is the finding.
    run(5, false, true).await;
    decide(5, "answer", &["201", "--body={}"]).await;
    let listed = incident.tells(&["list"], 0, &["completed"]).await;
    assert!(!listed.contains("may have happened"), "{listed}");
}

async fn the_search_of_an_account_notes_twins_and_does_not_count_what_it_has_not_read(incident: Incident) {
    let shop = Shop::of(&incident).await;
    // These have one request.
    incident.payment(1, None, json!("ch_1")).await;
    incident.payment(3, None, json!("ch_3")).await;
    let twin = format!("the same request as {}, with another key", Incident::id(1).name());
    incident.tells(&["find", "acct_1"], 4, &[&twin]).await;
    shop.shows("/find", Some("text=acct_1"), &["<h1>2 found", &twin]).await;
    for order in (5..50).step_by(2) {
        incident.pay(order, json!("ch")).await.expect("paid");
    }
    assert!(
        !shop.shows("/find", Some("text=acct_1"), &["At least 20 found"]).await.contains("the same request")
    );
}

async fn the_stop_of_an_account_warns_of_its_queued_jobs(incident: Incident) {
    let shop = Shop::of(&incident).await;
    let command = ["stop", "--scope=acct_1", "--why=fraud", "--yes"];
    incident
        .tells(&command, 0, &["Not covered: the jobs and events", "No unpublished message was found"])
        .await;
    for order in [1, 2, 3] {
        incident.pay(order, json!("ch")).await.expect("paid");
        incident.emit(order).await;
    }
    incident.tells(&command, 0, &["at least 2 unpublished messages"]).await;
    incident.fail(5, "POST /charges", "charge", "504".to_owned()).await;
    let form = "kind=stop&why=fraud&account=on&confirmed=yes";
    shop.shows("/operation/order-5", Some(form), &["Stopped (1)", "at least 2 unpublished messages"]).await;
    let stopped = incident.json(&command).await;
    assert!(
        stopped["waiting_jobs"] == 0 && stopped["warnings"].to_string().contains("at least 2"),
        "{stopped}"
    );
    let retried = incident.tells(&["retry", "--scope=acct_1", "--why=no fraud", "--yes"], 0, &[]).await;
    assert!(!retried.contains("Not covered"), "{retried}");
}

#[tokio::test]
async fn a_stop_is_written_and_warns_although_the_messages_cannot_be_counted() {
    let incident = Incident::on_postgres().await;
    incident.fail(1, "POST /charges", "charge", "504".to_owned()).await;
    let pool = PgPool::connect(&incident.url).await.unwrap();
    let mut lock = pool.begin().await.unwrap();
    sqlx::raw_sql("LOCK idempotency_key_outbox").execute(&mut *lock).await.unwrap();
    let texts = ["Stopped (1)", "Not covered: the jobs and events", "could not be counted"];
    incident.tells(&["stop", "--scope=acct_1", "--why=fraud", "--yes"], 0, &texts).await;
}
