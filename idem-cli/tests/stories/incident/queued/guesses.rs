//! A search, an action and a file guess nothing.

use super::{
    operator::{Operator, has},
    *,
};
use crate::incident::slips::NONE;

on_both! {
    a_line_of_a_log_finds_each_waiting_operation_that_it_names
    a_line_of_a_log_opens_no_other_customers_operation
    a_line_of_a_log_finds_the_payment_of_a_waiting_refund
    the_result_of_a_search_has_an_address_that_another_process_shows
    the_filter_of_the_log_takes_a_reference_that_looks_like_an_id
    only_the_ticked_errors_of_a_group_are_discarded_and_each_is_logged
    a_decision_that_was_overtaken_is_named_and_typed_findings_come_back
    #[ignore = "needs a browser: `tests/verification/run browser`"]
    nothing_is_guessed_or_lost_by_clicks
}

pub(super) fn form(text: &str) -> String {
    let url = reqwest::Url::parse_with_params("http://form", [("text", text)]).expect("an address");
    url.query().expect("a query").to_owned()
}

async fn a_line_of_a_log_finds_each_waiting_operation_that_it_names(it: Incident) {
    let references = ["ORD-2001", "o1", "invoice 501, 25 EUR", "Müller 7", "ORD-200"];
    for (order, reference) in (11..).zip(references) {
        it.send(order, reference, None).await;
    }
    for (text, orders) in [
        ("2027-01-05T19:44:09Z ERROR shop: refund failed for order ORD-2001", &[11][..]),
        ("level=error pid=41873 host=web-01 request_id=req_8f3k2 duration=1204ms order=ORD-2001", &[11]),
        (r#""POST /orders/ORD-2001/refund HTTP/1.1" 503"#, &[11]),
        ("ERROR refund failed, order: ORD-2001", &[11]),
        ("Order #ORD-2001", &[11]),
        ("order=o1", &[12]),
        (r#"msg=failed reference="invoice 501, 25 EUR""#, &[13]),
        (r#""GET /pay/invoice%20501,%2025%20EUR HTTP/1.1" 503"#, &[13]),
        (r#"{"level":"error","fields":{"payer":"M\u00fcller 7"}}"#, &[14]),
        ("ORD-2001\no1\ninvoice 501, 25 EUR\n", &[11, 12, 13]),
        ("POST /charges/order-14 failed", &[14]),
        ("login failed account=acct_0", &[12, 14]),
        ("order ORD-20011 and invoice 501", &[]),
    ] {
        let found = it.json(&["find", text]).await;
        let mut names: Vec<_> =
            found.as_array().expect("a list").iter().map(|it| it["name"].clone()).collect();
        let mut expected: Vec<_> = orders.iter().map(|order| json!(Incident::id(*order).name())).collect();
        for list in [&mut names, &mut expected] {
            list.sort_by_key(ToString::to_string);
        }
        assert_eq!(names, expected, "{text}");
    }
    it.pay(21, json!("ch_21")).await.expect("paid");
    it.tells(&["find", &format!("failed idempotency_key={}", it.key(21))], 0, &[&Incident::id(21).name()])
        .await;
    it.tells(&["find", "order=o1"], 0, &["the text has its whole reference"]).await;
    let absent =
        it.tells(&["find", "refund failed for ORD-9"], 4, &["4 words of the text were not tried"]).await;
    assert!(!absent.contains("retention"), "{absent}");
}

async fn a_line_of_a_log_opens_no_other_customers_operation(it: Incident) {
    it.send(1, "order 7301, 4999 EUR", None).await;
    it.send(2, "2999", None).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    has(
        &anna.sends("/find", &form("charge failed order=7302 amount=4999")).await,
        &["1 found", "has one word of the text", "not tried"],
    );
    let listed = anna.sends("/find", &form("order=1043 amount=2999")).await;
    has(&listed, &["1 found", "the text has its whole reference"]);
    has(&anna.sends("/find", "text=4999").await, &["1 found", "only a part of its reference"]);
    it.pay(3, json!({"id": "ch_3", "postcode": "7302"})).await.expect("paid");
    has(&anna.sends("/find", "text=7302").await, &["1 found", "a result or its response has the text"]);
    for exact in ["2999", "order 7301, 4999 EUR", "order-1", &Incident::id(1).name(), &it.key(1)] {
        has(&anna.sends("/find", &form(exact)).await, &["Check this decision"]);
    }
}

async fn a_line_of_a_log_finds_the_payment_of_a_waiting_refund(it: Incident) {
    it.send(1, "order 7301, 4999 EUR", Some(json!("ch_1"))).await.expect("paid");
    it.send(2, "order 7301, 4999 EUR", None).await;
    it.tells(&["find", "failed order=7301"], 0, &[&Incident::id(1).name(), &Incident::id(2).name()]).await;
}

#[tokio::test]
async fn the_operation_with_the_most_words_of_a_line_comes_first() {
    let it = Incident::on_sqlite().await;
    for order in 1..=5 {
        it.send(order, &format!("order 730{order}, 4999 EUR"), None).await;
    }
    let found = it.json(&["find", "failed order=7303 amount=4999"]).await;
    assert_eq!(found[0]["name"], Incident::id(3).name());
}

async fn the_filter_of_the_log_takes_a_reference_that_looks_like_an_id(it: Incident) {
    let anna = Operator::at(&it, "anna", "0s").await;
    for (order, reference) in [(1, "20270108"), (2, "0b9c41d2-5e0f-4c55-9d0e-6a1f7f0a2b11")] {
        let filter = format!("operation={reference}");
        assert_eq!(anna.leads_to("/decisions", &filter).await, "/decisions", "no address has the text");
        it.tells(&["log", "--operation", reference], 0, &["No entry matches"]).await;
        it.send(order, reference, None).await;
        it.reconcile(format!("key,status\n{},not done\n", it.key(order)), &["--yes"]).await;
        has(&anna.sends("/decisions", &filter).await, &[&Incident::id(order).name(), "did not happen"]);
    }
}

async fn the_result_of_a_search_has_an_address_that_another_process_shows(it: Incident) {
    it.lose(1..=70).await;
    it.pay(71, json!("ch_71")).await.expect("paid");
    let (anna, bob) = (Operator::at(&it, "anna", "0s").await, Operator::at(&it, "bob", "0s").await);
    for (text, parts) in [
        ("EUR", &["55 found", "leaves out 15 matches"][..]),
        ("acct_1", &["Operations of the account", "the text has only its account"]),
        ("ch_71", &["1 found", "a result or its response has the text"]),
    ] {
        let address = anna.leads_to("/find", &form(text)).await;
        assert!(
            address.len() < 3500 && ["EUR", "acct_1", "ch_71"].iter().all(|it| !address.contains(it)),
            "{address}"
        );
        has(&bob.sees(&address).await, parts);
    }
}

async fn only_the_ticked_errors_of_a_group_are_discarded_and_each_is_logged(it: Incident) {
    let errors =
        [10, 10, 10, 19, 19].into_iter().chain(100..121).map(|code| format!("Kafka error code {code}"));
    it.bury("order.paid", &errors.collect::<Vec<_>>()).await;
    let lines = [
        "3 events of order.paid: Kafka error code 10",
        "2 events of order.paid: Kafka error code 19",
        "code 120",
    ];
    it.tells(&["outbox", "discard", "--dry-run"], 0, &lines).await;

    let anna = Operator::at(&it, "anna", "0s").await;
    let asked = anna.submits("", &anna.sees("/letters").await, "Discard", "action=discard").await;
    has(&asked, &lines);
    has(&asked, &["Discard up to 26 messages?", "3 messages with these other errors"]);
    let boxes: Vec<_> = asked.split(r#"type="checkbox" name="ids" value=""#).skip(1).collect();
    let is_ticked: Vec<_> =
        boxes.iter().map(|it| it.split('>').next().expect("a tag").ends_with("checked")).collect();
    assert_eq!(is_ticked, [false; 21]);
    has(&anna.sends("/letters", "action=discard&confirmed=yes&why=none").await, &["Tick at least one"]);

    let ids = boxes[1].split('"').next().expect("ids");
    let ticked = format!("action=discard&confirmed=yes&why=unwanted&ids={}", ids.replace(' ', "+"));
    has(&anna.sends("/letters", &ticked).await, &["2 dead letters were discarded"]);
    let left = it.tells(&["outbox", "discard", "--dry-run"], 0, &[lines[0]]).await;
    assert!(!left.contains(lines[1]), "{left}");
    for id in ids.split(' ') {
        let log = it.json(&["log", "--operation", id]).await;
        assert_eq!(log.as_array().map(Vec::len), Some(1), "{log}");
        assert_eq!(log[0]["words"], format!("discarded the event order.paid (message {id})"));
    }
}

#[tokio::test]
async fn a_discarded_event_stays_in_the_timeline_of_its_operation() {
    let it = Incident::on_sqlite().await;
    it.pay(1, json!("ch_1")).await.expect("paid");
    it.emit(1).await;
    it.tells(&["outbox", "discard", "--yes", "--why=unwanted"], 0, &["1 message deleted"]).await;
    let discarded = ["discarded the event order.mailed"];
    it.tells(&["show", "order-1"], 0, &discarded).await;
    it.tells(&["log", "--operation", "invoice 1, 25 EUR"], 0, &discarded).await;
}

#[tokio::test]
async fn a_confirmation_says_that_the_log_cannot_take_its_action() {
    let it = Incident::on_sqlite().await;
    it.bury("order.paid", &["refused".to_owned()]).await;
    let pool = sqlx::SqlitePool::connect(&it.url).await.expect("the file");
    sqlx::raw_sql("DROP TABLE idempotency_key_action").execute(&pool).await.expect("dropped");
    let (anna, warning) = (Operator::at(&it, "anna", "0s").await, ["The log cannot take this action"]);
    has(&anna.submits("", &anna.sees("/letters").await, "Discard", "action=discard").await, &warning);
    it.tells(&["outbox", "discard", "--yes"], 0, &warning).await;
    let shop = Shop::of(&it).await;
    shop.queue("payout", "po_1", "call").await;
    shop.pass(&["payout"], 20).await;
    it.tells(&["stop", "po_1", "--why=fraud", "--dry-run"], 0, &warning).await;
}

async fn a_decision_that_was_overtaken_is_named_and_typed_findings_come_back(it: Incident) {
    it.lose(1..=2).await;
    let mut typed = "why=looked+up".to_owned();
    for order in 1..=2 {
        let (path, version) = it.page_of(&format!("order-{order}")).await;
        let id = path.trim_start_matches("/operation/");
        typed =
            format!("{typed}&seen={id}@{version}&outcome+{id}+charge=happened&result+{id}+charge=ch_{order}");
    }
    let (anna, bob) = (Operator::at(&it, "anna", "0s").await, Operator::at(&it, "bob", "0s").await);
    let preview = anna.sends("/doubts/decide", &typed).await;
    let edited = bob.submits("", &preview, "Edit the findings", "").await;
    has(
        &edited,
        &[r#"value="ch_1""#, r#"value="ch_2""#, r#"value="happened" selected"#, r#"value="looked up""#],
    );

    let too_long = format!("why={}", "%E8%AA%9E".repeat(400));
    has(&anna.submits("", &preview, "confirmed", &too_long).await, &["341 characters", "Edit the findings"]);

    it.reconcile(format!("key,status\n{},not done\n", it.key(2)), &["--yes"]).await;
    let name = Incident::id(2).name();
    let written = anna.submits("", &preview, "confirmed", "why=looked+up").await;
    has(&written, &["1 decision is written", &format!(r#"href="/operation/{name}""#), "invoice 2, 25 EUR"]);
    // A call that was found not done is still found by its reference.
    it.tells(&["find", "invoice 2"], 0, &[&name]).await;
}

#[tokio::test]
async fn a_single_decision_that_was_overtaken_links_to_its_operation() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-1").await);
    let finding = format!("version={version}&why=found&outcome+charge=happened&result+charge=ch_1");
    let asked = anna.sends(&path, &finding).await;
    it.reconcile(format!("key,status\n{},not done\n", it.key(1)), &["--yes"]).await;
    let refused = anna.submits(&path, &asked, "confirmed", "").await;
    has(&refused, &["Nothing was written", &format!(r#"href="{path}""#)]);
}

#[tokio::test]
async fn a_decision_without_its_database_says_that_nothing_was_written() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    let (path, version) = it.page_of("order-1").await;
    let id = path.trim_start_matches("/operation/");
    let one = format!("version={version}&why=x&outcome+charge=not+done&confirmed=yes");
    let many = format!("seen={id}@{version}&why=x&outcome+{id}+charge=not+done&confirmed=yes");
    let store = SqliteStore::connect(&it.url).await.expect("a store");
    let console =
        Console::new(Desk::new(store.clone()), |_| Some(Person::new("anna").decides(true))).router();
    sqlx::raw_sql("DROP TABLE idempotency_key").execute(store.pool()).await.expect("dropped");
    // First only the records cannot be read, and then nothing can.
    for _ in 0..2 {
        for (path, form) in [(&*path, &one), ("/doubts/decide", &many)] {
            let request = Request::post(path).header("sec-fetch-site", "same-origin");
            let request = request.header("content-type", "application/x-www-form-urlencoded");
            let response = console.clone().oneshot(request.body(form.clone()).expect("a request")).await;
            let (head, body) = response.expect("a response").into_parts();
            let body = to_bytes(body, usize::MAX).await.expect("a body");
            has(str::from_utf8(&body).expect("text"), &["Nothing was written", "database"]);
            assert_eq!(head.status, 503);
        }
        store.pool().close().await;
    }
}

#[tokio::test]
async fn a_stop_that_has_failed_is_tried_again_by_a_reload() {
    let it = Incident::on_sqlite().await;
    let shop = Shop::of(&it).await;
    shop.queue("payout", "po_1", "call").await;
    shop.pass(&["payout"], 20).await;
    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("po_1").await);
    let asked = anna.sends(&path, &format!("kind=stop&version={version}&why=fraud")).await;
    let pool = sqlx::SqlitePool::connect(&it.url).await.expect("the file");
    let refuse =
        "CREATE TRIGGER refuse BEFORE UPDATE ON idempotency_key BEGIN SELECT RAISE(ABORT, 'no'); END";
    sqlx::raw_sql(refuse).execute(&pool).await.expect("a trigger");
    has(&anna.submits(&path, &asked, "confirmed", "").await, &["run it again"]);
    sqlx::raw_sql("DROP TRIGGER refuse").execute(&pool).await.expect("dropped");
    has(&anna.submits(&path, &asked, "confirmed", "").await, &["anna stopped it"]);
}

#[tokio::test]
async fn a_stopped_job_is_called_so_and_no_retry_is_promised() {
    let it = Incident::on_sqlite().await;
    let shop = Shop::of(&it).await;
    shop.queue("payout", "po_1", "call").await;
    shop.pass(&["payout"], 20).await;
    it.tells(&["stop", "po_1", "--why=fraud", "--yes"], 0, &[]).await;
    assert!(!shop.shows("/job/po_1", None, &[">stopped<"]).await.contains(r#"value="retry""#));
    it.tells(&["jobs", "retry", "po_1", "--yes"], 3, &["is stopped, so no relay runs it"]).await;
}

#[tokio::test]
async fn a_retry_names_the_old_jobs_that_it_skips_and_the_log_finds_a_job_without_a_record() {
    let it = Incident::on_sqlite().await;
    let shop = Shop::of(&it).await;
    shop.queue("payout", "old", "closed").await;
    shop.pass(&["payout"], 1).await;
    shop.elapse(40 * DAY).await;
    let old = it.letters_with("--error=closed").await;
    shop.shows("/letters", Some(&format!("{old}&action=all")), &["1 job is left out", "retry it by its id"])
        .await;
    shop.queue("payout", "new", "closed").await;
    shop.pass(&["payout"], 1).await;
    let both = it.letters_with("--error=closed").await + "&action=all";
    shop.shows("/letters", Some(&both), &["Retry 1 job?", "1 job is left out"]).await;
    it.tells(&["outbox", "retry", "--yes"], 0, &["1 job is left out", "1 message will be sent again"]).await;

    it.tells(&["outbox", "discard", "--yes"], 0, &["1 message deleted"]).await;
    it.tells(&["log", "--operation", &shop.name("payout", "old")], 0, &["discarded the job payout"]).await;
}

#[tokio::test]
async fn a_file_without_statuses_decides_only_if_a_person_says_that_every_row_happened() {
    let it = Incident::on_sqlite().await.with_earlier(["re_1001", "re_1002"], 1).await;
    assert_eq!(it.preview("key,id\nK1,re_1003\n", &[], &["--happened '*'"]).await, NONE);
    assert_eq!(it.preview("key,id\nK1,re_1003\n", &["--happened=*"], &[]).await, ["re_1003 invoice 1"]);
}

#[tokio::test]
async fn the_flag_for_a_decline_leaves_ids_of_digits_as_the_earlier_results_are() {
    for earlier in [json!("8816153927040206"), json!(8_816_153_927_040_206_u64)] {
        let it = Incident::on_sqlite().await;
        it.pay(1001, earlier.clone()).await.expect("paid");
        it.lose(1..=2).await;
        let file = format!("key,status,id\n{},paid,8816153927040207\n{},refused,\n", it.key(1), it.key(2));
        it.reconcile(file, &["--happened=paid", "--happened=refused=null", "--any-shape", "--yes"]).await;
        let expected: Value = earlier.to_string().replace("206", "207").parse().expect("JSON");
        assert_eq!([it.retry(1).await, it.retry(2).await], [Some(expected), Some(Value::Null)]);
    }
}

#[tokio::test]
async fn a_file_that_may_be_cut_inside_its_last_id_leaves_that_call_in_doubt() {
    let it = Incident::on_sqlite().await;
    it.lose(1..=2).await;
    let path = it.folder.path().join("cut.csv");
    let (head, first) = ("key,status,id\n", format!("{},happened,ch_1234\n", it.key(1)));
    for (others, end, is_decided) in [
        (&*first, "ch_56", false),
        ("", "ch_5678", false),
        (&first, "ch_5678", true),
        (&first, "ch_56\n", true),
        (&first, "\"ch_56\"", true),
    ] {
        fs::write(&path, format!("{head}{others}{},happened,{end}", it.key(2))).expect("written");
        let said = it.idem(&["reconcile", path.to_str().expect("text"), "--why=x", "--dry-run"]).await.text;
        assert_eq!(
            [said.contains(r#"with "ch_56"#), !said.contains("add a line end")],
            [is_decided; 2],
            "{said}"
        );
    }
}

async fn nothing_is_guessed_or_lost_by_clicks(it: Incident) {
    it.send(1, "order 7301, 4999 EUR", None).await;
    it.send(2, "ORD-2001", None).await;
    it.send(3, "ORD-2002", None).await;
    it.bury("order.paid", &[10, 10, 10, 19, 19].map(|code| format!("Kafka error code {code}"))).await;
    embedded::click_through(&it).await;
    assert_eq!([it.retry(2).await, it.retry(3).await], [Some(json!("ch_2001")), Some(json!("ch_2002"))]);
    let left = it.tells(&["outbox"], 0, &["Kafka error code 19"]).await;
    assert!(!left.contains("code 10"), "{left}");
}
