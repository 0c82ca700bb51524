//! An action on dead letters hits only what a person has chosen, and names what it leaves out.

use super::{
    operator::{Operator, has},
    *,
};

on_both! {
    two_causes_whose_errors_have_ids_are_parted_by_a_text
    a_discard_of_different_errors_begins_with_nothing_ticked
    the_retry_of_a_group_names_the_jobs_that_it_skips
    a_filter_takes_no_longer_number_and_ignores_case
    a_discard_without_a_tick_keeps_its_form
}

async fn two_causes_whose_errors_have_ids_are_parted_by_a_text(it: Incident) {
    let error = |id: usize| format!("bank rejected payment P{id} with {}", ["AC04", "AM04"][id % 2]);
    it.bury("payout.sent", &(1001..=1060).map(error).collect::<Vec<_>>()).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    assert_eq!(anna.leads_to("/letters", "error=AC04").await, "/letters", "no address has the text");
    has(&anna.sends("/letters", "error=%3Cb%3E").await, &["No dead letter has this text", "&#60;b&#62;"]);
    let listed = anna.submits("", &anna.sees("/letters").await, "Filter", "error=AC04").await;
    let asked = anna.submits("", &listed, "Discard", "action=discard").await;
    has(&asked, &["Discard 30 messages?", "P1002 with AC04", "P1060 with AC04"]);
    assert!(!asked.contains("AM04") && !asked.contains(" checked>"), "{asked}");
    assert_eq!(asked.matches(r#"type="checkbox""#).count(), 1);

    let ticked = asked.replace(r#""> <bdi>30 messages"#, r#"" checked> <bdi>30 messages"#);
    has(
        &anna.submits("/letters", &ticked, "confirmed", "why=closed").await,
        &["30 dead letters were discarded"],
    );
    let left = it.tells(&["outbox", "discard", "--dry-run"], 0, &["30 dead letters match"]).await;
    assert!(!left.contains("AC04"), "{left}");
}

async fn a_discard_of_different_errors_begins_with_nothing_ticked(it: Incident) {
    it.bury("order.paid", &[10, 10, 19].map(|code| format!("Kafka error code {code}"))).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    for (error, action, heading, ticked) in [
        ("Kafka", "discard", "Discard up to 3 messages?", 0),
        ("Kafka", "all", "Send up to 3 messages again?", 2),
        ("code 10", "discard", "Discard 2 messages?", 1),
    ] {
        let ids = it.letters_with(&format!("--error={error}")).await;
        let asked = anna.sends("/letters", &format!("{ids}&action={action}")).await;
        assert!(asked.contains(heading) && asked.matches(" checked>").count() == ticked, "{asked}");
    }
}

async fn the_retry_of_a_group_names_the_jobs_that_it_skips(it: Incident) {
    let shop = Shop::of(&it).await;
    shop.queue("payout", "old", "closed").await;
    shop.pass(&["payout"], 1).await;
    shop.elapse(40 * DAY).await;
    let message = it.jobs(&[], "id").await.remove(0);
    let name = shop.name("payout", "old");
    let named = [&*name, message.as_str().expect("an id")];
    shop.queue("payout", "new", "closed").await;
    shop.pass(&["payout"], 1).await;
    shop.shows("/letters", Some(&(it.letters_with("--error=closed").await + "&action=all")), &named).await;
    it.tells(&["outbox", "retry", "--yes"], 0, &named).await;
}

async fn a_filter_takes_no_longer_number_and_ignores_case(it: Incident) {
    let errors = ["error code 3", "error code 35", "error code 13", "rejected with AC04"];
    it.bury("order.paid", &errors.map(str::to_owned)).await;
    for (text, count) in [("error code 3", 1), ("3", 1), ("ac04", 1), ("Error Code", 3), ("code #", 3)] {
        let ids = it.letters_with(&format!("--error={text}")).await;
        assert_eq!(ids.len(), "ids=".len() + 37 * count - 1, "{text}: {ids}");
    }
}

async fn a_discard_without_a_tick_keeps_its_form(it: Incident) {
    let error = |id: usize| format!("bank rejected payment P{id} with {}", ["AC04", "AM04"][id % 2]);
    it.bury("payout.sent", &(1001..=1024).map(error).collect::<Vec<_>>()).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    let listed = anna.sends("/letters", "error=AC04").await;
    let asked = anna.submits("", &listed, "Discard", "action=discard").await;
    let again = anna.submits("/letters", &asked, "confirmed", "why=accounts+closed").await;
    has(&again, &["Nothing was ticked", "Discard 12 messages?", r#"value="accounts closed""#]);
    assert_eq!(again.matches(r#"type="checkbox""#).count(), 1, "the filter has made the choice: {again}");
    assert_eq!(again.matches(r#"name="why""#).count(), 1, "{again}");
    let ticked = again.replace(r#""> <bdi>12 messages"#, r#"" checked> <bdi>12 messages"#);
    has(&anna.submits("/letters", &ticked, "confirmed", "why=x").await, &["12 dead letters were discarded"]);
}
