//! A search finds a customer's jobs, and says what it has not seen.

use super::*;
use idem_test_kit::name_of;

on_both! {
    a_key_with_a_second_job_behind_a_backlog_is_refused
    a_part_of_a_key_finds_jobs_and_never_selects_one
    a_search_without_the_keyring_says_what_it_could_not_open
    an_empty_list_names_its_filters_and_the_jobs_that_exist
    a_number_behind_a_hash_is_offered_with_and_without_it
}

/// Adds more events than a store reads for one page.
async fn add_backlog(shop: &Shop) {
    shop.emit((0..31_000).map(|_| Message::json("order.paid", "").expect("an event"))).await;
}

async fn a_key_with_a_second_job_behind_a_backlog_is_refused(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.schedule("capture", "order-7", SystemTime::now() + DAY).await;
    shop.schedule("capture", "order-8", SystemTime::now() + DAY).await;
    add_backlog(&shop).await;
    shop.queue("reminder", "order-7", "").await;
    shop.queue("reminder", "order-9", "").await;

    incident
        .tells(&["jobs", "cancel", "order-7", "--yes"], 3, &["several jobs match", "(capture)", "(reminder)"])
        .await;
    incident.tells(&["jobs", "cancel", "order-9", "--yes"], 4, &["the job may exist"]).await;
    let cut_short = "Only the first queued jobs were searched";
    incident.tells(&["show", "order-7"], 0, &[cut_short]).await;
    incident.tells(&["find", "order-7"], 4, &[cut_short]).await;
    shop.shows("/find", Some("text=order-9"), &["0 found", cut_short]).await;
    shop.shows("/job/order-7", None, &[cut_short]).await;

    let unique = incident.tells(&["jobs", "cancel", "order-8", "--yes"], 0, &["1 job cancelled"]).await;
    assert!(!unique.contains(cut_short), "{unique}");
    incident.tells(&["jobs", "cancel", "order-7", "--name=capture", "--yes"], 0, &["1 job cancelled"]).await;
    assert_eq!(incident.jobs(&[], "job").await, ["reminder"; 2]);
    incident.tells(&["jobs", "--state=failing"], 0, &["matches these filters", "lower bounds"]).await;
}

async fn a_part_of_a_key_finds_jobs_and_never_selects_one(incident: Incident) {
    let shop = Shop::of(&incident).await;
    let tomorrow = SystemTime::now() + DAY;
    shop.schedule("renewal", ("sub_1", 7, 0), tomorrow).await;
    shop.schedule("renewal", ("sub_10", 7, 0), tomorrow).await;
    shop.schedule("renewal", (u128::MAX, 7, 0), tomorrow).await;
    let name = shop.name("renewal", r#"["sub_1",7,0]"#);

    let found = incident.tells(&["find", "sub_1"], 4, &[&name]).await;
    assert!(found.starts_with("Queued jobs") && found.matches("scheduled").count() == 1, "{found}");
    incident.tells(&["find", &u128::MAX.to_string()], 4, &["scheduled"]).await;
    shop.shows("/find", Some("text=sub_1"), &["1 found", &name]).await;
    assert_eq!(incident.json(&["find", "sub_1"]).await, json!([]));

    incident.tells(&["show", "sub_1"], 4, &[]).await;
    incident.tells(&["jobs", "cancel", "sub_1", "--yes"], 4, &[]).await;
    incident.tells(&["jobs", "cancel", "sub_1", "--name=renewal", "--yes"], 4, &[]).await;
    shop.shows("/job/sub_1", Some("action=cancel&confirmed=yes"), &["Nothing was written"]).await;
    assert_eq!(incident.jobs(&[], "id").await.len(), 3);
}

#[tokio::test]
async fn a_common_part_does_not_hide_the_job_with_that_whole_key() {
    let incident = Incident::on_sqlite().await;
    let shop = Shop::of(&incident).await;
    let renewal = shop.job("renewal");
    shop.emit((0..120).map(|id| name_of(&renewal).message((id, 7), String::new()).expect("a message"))).await;
    shop.queue("payout", "7", "").await;
    incident.tells(&["find", "7"], 4, &[&shop.name("payout", "7"), "More queued jobs match"]).await;
}

async fn a_search_without_the_keyring_says_what_it_could_not_open(mut incident: Incident) {
    let plain = Shop::of(&incident).await;
    let (sealed, keyring) = Shop::encrypted(&incident).await;
    incident.store = on_either!(sealed, store => Arc::new(store.clone()));
    incident.send(1, "bk_7", Some(json!("ch_1"))).await.expect("paid");
    // The search finds only this job, whose record is plain.
    plain.queue("receipt", "bk_7", "").await;
    plain.mend(&["receipt"]).await;
    sealed.queue("payout", "bk_7", "").await;

    let warnings = ["Some records are encrypted", "1 queued job could not be read"];
    incident.tells(&["find", "bk_7"], 0, &warnings).await;
    incident.tells(&["find", "bk_7", "--json"], 0, &warnings[..1]).await;
    plain.shows("/find", Some("text=bk_7"), &warnings).await;
    let opened = incident
        .tells(&["find", "bk_7", &keyring], 0, &[&Incident::id(1).name(), "only with their keyring"])
        .await;
    assert!(warnings.iter().all(|warning| !opened.contains(warning)), "{opened}");
}

async fn an_empty_list_names_its_filters_and_the_jobs_that_exist(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "a", "503").await;
    shop.pass(&["payout"], 1).await;
    shop.queue("ship order", "a", "").await;
    let names = "payout, ship order";
    for text in [
        incident.tells(&["jobs", "--name=payuot"], 0, &["No job matches these filters", names]).await,
        incident.tells(&["jobs", "retry", "--name=payuot", "--yes"], 0, &[names]).await,
        incident.tells(&["jobs", "retry", "a", "--name=payuot", "--yes"], 4, &[names]).await,
        shop.shows("/jobs?name=payuot", None, &["No job matches these filters", names]).await,
    ] {
        assert!(!text.contains("No queued job is scheduled"), "{text}");
    }
    assert!(!incident.tells(&["jobs", "--name=payout", "--state=failing"], 0, &[]).await.contains(names));
    incident.tells(&["jobs", "--state=dead"], 0, &["Only the jobs that match"]).await;
    incident.tells(&["outbox", "--error=402"], 0, &["match these filters"]).await;
}

async fn a_number_behind_a_hash_is_offered_with_and_without_it(it: Incident) {
    it.send(1, "5501", Some(json!("ch_1"))).await.expect("paid");
    it.send(2, "#5502", Some(json!("ch_2"))).await.expect("paid");
    let offers = [r#"value="5501""#, r##"value="#5501""##, r#"value="5502""#, r##"value="#5502""##];
    let page =
        Shop::of(&it).await.shows("/find", Some("text=where+is+order%235501+or+%235502"), &offers).await;
    assert!(page.contains("not tried"), "{page}");
}
