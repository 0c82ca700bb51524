//! A person asks about one customer.

use super::*;

on_both! {
    the_id_of_an_account_leads_to_its_operations
    a_search_of_several_lines_says_what_it_has_not_searched
    the_pages_of_a_job_name_the_job_and_no_account
    a_twin_has_its_date
    a_settled_job_says_that_it_goes_on
}

async fn the_id_of_an_account_leads_to_its_operations(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for order in 1..=43 {
        incident.pay(order, json!(format!("ch_{order}"))).await.expect("paid");
    }
    let texts = ["account with this id", "invoice 43, 25 EUR", "their own keys", "older operations"];
    for text in [
        incident.tells(&["find", "acct_1"], 4, &texts).await,
        shop.shows("/find", Some("text=acct_1"), &texts).await,
    ] {
        assert!(["No record", "invoice 42,", "acct_1"].iter().all(|it| !text.contains(it)), "{text}");
    }
    assert_eq!(incident.json(&["find", "acct_1"]).await, json!([]));
    incident.tells(&["show", "acct_1"], 4, &[]).await;
    assert!(!incident.tells(&["find", "ch_43"], 0, &[]).await.contains("account"));
}

async fn a_search_of_several_lines_says_what_it_has_not_searched(incident: Incident) {
    for order in 1..=2 {
        incident.pay(order, json!(format!("ch_{order}"))).await.expect("paid");
    }
    for (text, code) in [("ch_1\nch_2\n", 4), ("order-1\nch_2\n", 0)] {
        let said =
            incident.tells(&["find", text], code, &["2 words of the text were not tried", "by itself"]).await;
        assert!(!said.contains("300,000"), "{said}");
    }
    assert!(!incident.tells(&["find", "ch_1\n"], 0, &["300,000"]).await.contains("not tried"));
}

async fn the_pages_of_a_job_name_the_job_and_no_account(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("renewal", "sub_1", "call").await;
    shop.queue("renewal", "sub_2", "call").await;
    shop.pass(&["renewal"], 20).await;
    let shown = incident.json(&["show", "sub_1"]).await;
    let list = format!("/operations?account={}", shown["operation"].as_str().expect("an id"));
    let all = "the job <bdi>renewal</bdi>, for all customers";
    for page in [
        shop.shows(
            "/operation/sub_1",
            None,
            &[&format!("All operations of {all}"), &format!("open operations of {all}")],
        )
        .await,
        shop.shows(&list, None, &["Only the job <bdi>renewal</bdi> is shown, for all customers"]).await,
        shop.shows("/operation/sub_1", Some("kind=stop&account=on&why=x"), &["renewal, for all customers"])
            .await,
    ] {
        assert!(["this account", "the account", "idem:job"].iter().all(|it| !page.contains(it)), "{page}");
    }
}

async fn a_twin_has_its_date(incident: Incident) {
    incident.send(1, "sub_1", Some(json!("ch_1"))).await.expect("paid");
    Shop::of(&incident).await.elapse(DAY / 2).await;
    incident.send(2, "sub_1", None).await;
    let began = &incident.json(&["show", "order-1"]).await["created_at"];
    let date = format!("{} began at {}", Incident::id(1).name(), began.as_str().expect("a time"));
    let shown = incident.idem(&["show", "order-2"]).await.text;
    let seen = shown.split(' ').next().expect("a version");
    incident.tells(&["settle", seen, "--not-done=charge", "--why=absent", "--dry-run"], 0, &[&date]).await;
}

async fn a_settled_job_says_that_it_goes_on(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("renewal", "sub_1", "call").await;
    shop.pass(&["renewal"], 20).await;
    assert!(!incident.tells(&["jobs"], 0, &["failing"]).await.contains("settled"));
    let shown = incident.idem(&["show", "sub_1"]).await.text;
    let seen = shown.split(' ').next().expect("a version");
    incident.tells(&["settle", seen, "--not-done=pay", "--why=absent", "--yes"], 0, &[]).await;
    incident.tells(&["jobs"], 0, &["Its call is settled"]).await;
}
