//! An action changes only the jobs that were meant, and its preview says which these are.

use super::*;

on_both! {
    an_error_matches_the_cause_or_a_whole_name_and_no_hidden_text
    a_preview_counts_the_jobs_by_name_and_cause_with_their_times
    an_error_matches_the_advice_only_with_the_whole_cause
    causes_that_encryption_hides_are_counted
    due_before_selects_by_the_time_of_a_job_and_not_by_its_next_try
}

async fn an_error_matches_the_cause_or_a_whole_name_and_no_hidden_text(incident: Incident) {
    let shop = Shop::of(&incident).await;
    let payout = shop.job("payout");
    let has_402 = |key: &String| payout.id(key).expect("an id").name().contains("402");
    let other = (0..100_000).map(|key| key.to_string()).find(has_402).expect("such a name");
    shop.queue("payout", "declined", "status 402").await;
    shop.queue("payout", &other, "status 503").await;
    shop.pass(&["payout"], 1).await;

    let name = shop.name("payout", &other);
    let as_in_a_timeline =
        format!("{name}: {}", payout.run(&other, "status 503".to_owned()).await.expect_err("it fails"));
    for (error, count) in
        [("402", 1), ("key", 0), ("status #", 2), (&name, 1), (&name[..7], 0), (&as_in_a_timeline, 1)]
    {
        assert_eq!(incident.jobs(&["--error", error], "id").await.len(), count, "{error}");
        let matching = format!(": {count} dead letter");
        incident.tells(&["outbox", "discard", "--error", error, "--dry-run"], 0, &[&matching]).await;
    }
    incident
        .tells(&["jobs", "cancel", "--name=payout", "--state=dead", "--error=402", "--yes"], 0, &[])
        .await;
    assert_eq!(incident.jobs(&[], "name").await, [name]);
}

async fn an_error_matches_the_advice_only_with_the_whole_cause(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for (key, cause) in [("a", "status 402"), ("b", "status 402"), ("c", "status 4021")] {
        shop.queue("payout", key, cause).await;
    }
    shop.pass(&["payout"], 1).await;

    let whole = shop.job("payout").run("a", "status 402".to_owned()).await.expect_err("it fails").to_string();
    let advice = whole.strip_suffix("status 402").expect("the cause comes last");
    let grouped = format!("{advice}status #");
    for (error, count) in
        [(&*whole, 2), (advice, 0), (&whole[..=advice.len()], 0), (&whole[1..], 0), (&grouped, 0)]
    {
        assert_eq!(incident.jobs(&["--error", error], "id").await.len(), count, "{error}");
        let matching = format!(": {count} dead letter");
        incident.tells(&["outbox", "discard", "--error", error, "--dry-run"], 0, &[&matching]).await;
    }
    incident.tells(&["jobs", "retry", "--name=payout", "--error", &whole, "--yes"], 0, &["2 jobs"]).await;
}

async fn a_preview_counts_the_jobs_by_name_and_cause_with_their_times(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for (key, cause) in [("a", "status 402"), ("b", "status 503"), ("c", "status 402")] {
        shop.queue("pay out", key, cause).await;
        shop.pass(&["pay out"], 1).await;
        shop.elapse(Duration::from_hours(1)).await;
    }
    let times = incident.jobs(&[], "time").await;
    let [first, second, third] = [0, 1, 2].map(|at| times[at].as_str().expect("a time"));
    let declined = format!("2 jobs of pay out, queued for {first} to {third}: status 402");
    let unavailable = format!("1 job of pay out, queued for {second}: status 503");
    let preview = [&*declined, &unavailable];
    for action in [
        &["jobs", "retry", "--name=pay out", "--dry-run"][..],
        &["jobs", "cancel", "--name=pay out", "--state=dead", "--dry-run"],
        &["jobs", "discard", "--name=pay out", "--state=dead", "--dry-run"],
        &["outbox", "retry", "--dry-run"],
        &["outbox", "discard", "--dry-run"],
    ] {
        incident.tells(action, 0, &preview).await;
        assert_eq!(incident.json(action).await["preview"], json!(preview));
    }
    incident.tells(&["jobs", "cancel", "b", "--dry-run"], 0, &[&unavailable]).await;
    incident
        .tells(
            &["outbox", "retry", "--limit=1", "--dry-run"],
            0,
            &[&format!("1 job of pay out, queued for {first}:")],
        )
        .await;
    let form = incident.letters_with("--topic=idem.job.pay_out").await + "&action=discard";
    shop.shows("/letters", Some(&form), &preview).await;
}

#[tokio::test]
async fn a_page_offers_only_a_cancellation_that_can_succeed_and_names_its_job() {
    let incident = Incident::on_sqlite().await;
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "po_1", "call").await;
    shop.pass(&["payout"], 20).await;
    assert!(!shop.shows("/job/po_1", None, &["Retry"]).await.contains("Cancel the job"));

    let engine = on_either!(shop, store => Engine::new(store.clone()));
    let refund = Job::new(&engine, "refund", async |mut op: Operation, order: String| {
        let call = async |_| Err::<(), _>(idem::Fault::not_done("429"));
        Ok(op.effect(EffectName::from("refund").reference(order), Effect::keyed(DAY / 4), call).await?)
    });
    shop.queue("refund", "<i>re_1", "ORD-7").await;
    refund.run("<i>re_1", "ORD-7".to_owned()).await.expect_err("refused");
    let path = format!("/job/{}", shop.name("refund", "<i>re_1"));
    shop.shows(&path, None, &["Cancel the job"]).await;
    shop.shows(&path, Some("action=cancel"), &["<dd>&#60;i&#62;re_1", "<dd>ORD-7"]).await;
}

#[tokio::test]
async fn a_preview_of_many_causes_lists_each() {
    let incident = Incident::on_sqlite().await;
    let shop = Shop::of(&incident).await;
    let numbered = (0..30).map(|number| format!("no invoice {number}"));
    for cause in numbered.chain(('a'..='z').map(String::from)) {
        shop.queue("payout", &cause, &cause).await;
    }
    shop.pass(&["payout"], 1).await;
    let texts = [": no invoice 0\n", ": no invoice 29\n", ": z\n"];
    let text = incident.tells(&["jobs", "retry", "--name=payout", "--dry-run"], 0, &texts).await;
    assert_eq!(text.matches("1 job of payout").count(), 56, "{text}");
}

async fn causes_that_encryption_hides_are_counted(incident: Incident) {
    let (shop, keyring) = Shop::encrypted(&incident).await;
    shop.queue("receipt", "dead", "no template").await;
    shop.pass(&["receipt"], 1).await;
    shop.queue("receipt", "failing", "no template").await;
    shop.pass(&["receipt"], 20).await;
    for (command, count) in [
        (&["jobs", "retry", "--name=receipt", "--yes"][..], "2 causes"),
        (&["jobs", "retry", "--name=receipt", "--yes", "--json"], "2 causes"),
        (&["jobs", "--state=failing"], "1 cause"),
        (&["outbox", "retry", "--yes"], "1 cause"),
        (&["outbox"], "1 cause"),
    ] {
        let command = [command, &["--error=template", &keyring]].concat();
        incident.tells(&command, 0, &[&format!("{count} could not be compared")]).await;
    }
    let all =
        incident.tells(&["jobs", "retry", "--name=receipt", "--yes", &keyring], 0, &["2 jobs will"]).await;
    assert!(!all.contains("compared"), "{all}");
}

async fn due_before_selects_by_the_time_of_a_job_and_not_by_its_next_try(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("renewal", "failing", "503").await;
    shop.elapse(DAY).await;
    shop.pass(&["renewal"], 20).await;
    let queued_for = &incident.jobs(&[], "time").await[0];
    let yesterday = humantime::parse_rfc3339(queued_for.as_str().expect("a time")).expect("a time");
    let soon = yesterday + 3 * DAY;
    shop.schedule("renewal", "soon", soon).await;
    shop.schedule("renewal", "later", soon + 5 * DAY).await;

    for (time, keys) in [
        (utc(&(yesterday + DAY / 2)), &["failing"][..]),
        (utc(&soon), &["failing"]),
        (utc(&soon).replace('Z', "-00:30"), &["failing", "soon"]),
        (utc(&(soon + DAY / 24)).replace('Z', "+01:00"), &["failing"]),
        ("4d".to_owned(), &["failing", "soon"]),
        ("2100-01-01Z".to_owned(), &["failing", "soon", "later"]),
        ("2001-01-01 09:30+05:30".to_owned(), &[]),
    ] {
        assert_eq!(incident.jobs(&["--due-before", &time, "--reveal"], "key").await, keys, "{time}");
    }
    for wrong in
        ["2100-01-01", "2100-01-01T09:00:00", "2100-01-01T09:00:00+26:00", "2100-01-01T09:00:00.5+01:00Z", ""]
    {
        incident.tells(&["jobs", "--due-before", wrong], 2, &["zone"]).await;
    }
    incident
        .tells(&["jobs", "cancel", "later", "--due-before=4d", "--yes"], 2, &["cannot be used with"])
        .await;
    incident
        .tells(&["jobs", "cancel", "--name=renewal", "--state=scheduled", "--due-before=4d", "--yes"], 0, &[])
        .await;
    assert_eq!(incident.jobs(&["--reveal"], "key").await, ["failing", "later"]);
}
