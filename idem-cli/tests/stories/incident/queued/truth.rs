//! A page never says the opposite of what has happened.

use super::{
    operator::{Operator, has},
    *,
};

on_both! {
    a_form_that_is_sent_twice_shows_its_first_result
    #[ignore = "needs a browser: `tests/verification/run browser`"]
    a_hasty_operator_is_told_the_truth_by_clicks
}

impl Incident {
    /// Three calls in doubt, five dead letters of each of two causes, and a scheduled job.
    async fn await_operators(&self) {
        for order in 1..=3 {
            self.fail(order, "POST /charges", "charge", "timed out".to_owned()).await;
        }
        self.bury("order.paid", &vec!["too large".to_owned(); 5]).await;
        self.bury("order.mailed", &vec!["refused".to_owned(); 5]).await;
        Shop::of(self).await.schedule("renewal", "sub-1", SystemTime::now() + DAY).await;
    }
}

async fn a_form_that_is_sent_twice_shows_its_first_result(it: Incident) {
    it.await_operators().await;
    let (anna, bob) = (Operator::at(&it, "anna", "0s").await, Operator::at(&it, "bob", "0s").await);
    let twice = async |path: &str, page: &str, result: &str| {
        let click = || anna.submits(path, page, "confirmed", "why=looked");
        let (first, second) = tokio::join!(click(), click());
        for page in [first, second, click().await] {
            has(&page, &[result]);
        }
    };
    let (path, version) = it.page_of("order-1").await;
    let form = format!("kind=settle&version={version}&outcome+charge=happened&result+charge=ch_1&why=found");
    twice(&path, &anna.sends(&path, &form).await, "The decision was written").await;

    let (path, version) = it.page_of("order-2").await;
    let id = path.trim_start_matches("/operation/");
    let form = format!("seen={id}@{version}&outcome+{id}+charge=not+done&why=absent");
    twice("", &anna.sends("/doubts/decide", &form).await, "1 decision is written").await;

    let job = format!("/job/{}", it.jobs(&[], "id").await[0].as_str().expect("an id"));
    let of_bob = bob.sends(&job, "action=cancel").await;
    twice(&job, &anna.sends(&job, "action=cancel").await, "1 job was cancelled").await;
    has(
        &bob.submits(&job, &of_bob, "confirmed", "why=late").await,
        &["Nothing was written", "no longer queued"],
    );

    let letters = it.letters_with("--error=too large").await;
    let of_bob = bob.sends("/letters", &format!("{letters}&action=all")).await;
    let of_anna = anna.sends("/letters", &format!("{letters}&action=discard")).await;
    twice("/letters", &of_anna, "5 dead letters were discarded").await;
    let late = bob.submits("/letters", &of_bob, "confirmed", "why=late").await;
    assert!(late.contains("Nothing was changed") && !late.contains("card good"), "{late}");
    let log = it.tells(&["log"], 0, &[]).await;
    assert!(log.lines().count() == 9 && !log.contains("bob"), "{log}");
}

async fn a_hasty_operator_is_told_the_truth_by_clicks(it: Incident) {
    it.await_operators().await;
    let export = it.folder.path().join("export.csv");
    let rows =
        [&b"key;Geb\xfchr;Stand;id\r\n"[..], it.key(3).as_bytes(), b";1,50;Ausgef\xfchrt;ch_3\r\n"].concat();
    fs::write(&export, rows).expect("written");
    let mut browser = Command::new("python3");
    browser.args(["-Bu", "../tests/verification/browser", env!("CARGO_BIN_EXE_idem"), "--haste"]).arg(export);
    assert!(browser.env("DATABASE_URL", &it.url).status().await.expect("it runs").success());
    assert_eq!(it.json(&["log"]).await.as_array().expect("a list").len(), 15);
}

#[tokio::test]
async fn the_list_of_doubts_has_the_calls_that_are_too_young_and_decides_none_of_them() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    let list = Operator::at(&it, "anna", "1h").await.sees("/doubts.csv").await;
    has(&list, &["invoice 1", "too early"]);
    let filled = list.replace(",,\n", ",not done,\n");
    assert_eq!(it.preview(filled, &[], &["could still be under way"]).await, [""; 0]);
}

#[tokio::test]
async fn the_preview_of_a_batch_names_the_payee_who_is_called_again() {
    let it = Incident::on_sqlite().await;
    it.lose_payouts(1, ["ann", "bob"]).await;
    let (path, version) = it.page_of("order-1").await;
    let id = path.trim_start_matches("/operation/");
    let form = format!(
        "seen={id}@{version}&outcome+{id}+payout+ann=happened&result+{id}+payout+ann=po_1&outcome+{id}+payout+bob=not+done&why=x"
    );
    let page = Operator::at(&it, "anna", "0s").await.sends("/doubts/decide", &form).await;
    assert!(page.contains("<bdi>bob</bdi>") && !page.contains("<bdi>ann<"), "{page}");
}

#[tokio::test]
async fn a_job_in_doubt_is_shown_as_such_and_asks_for_a_finding() {
    let it = Incident::on_sqlite().await;
    let shop = Shop::of(&it).await;
    shop.queue("payout", "p-1", "call").await;
    shop.pass(&["payout"], 20).await;
    shop.elapse(DAY).await;
    it.tells(&["jobs"], 0, &["in doubt"]).await;
    for action in ["retry", "cancel"] {
        let said = it.tells(&["jobs", action, "p-1", "--yes"], 3, &["is in doubt", "settle it"]).await;
        assert!(!said.contains("idem answer"), "{said}");
    }
    let job = format!("/job/{}", it.jobs(&[], "id").await[0].as_str().expect("an id"));
    let page = Operator::at(&it, "anna", "0s").await.sees(&job).await;
    assert!(page.contains("Settle its call") && !page.contains(">Retry<"), "{page}");
}

#[tokio::test]
async fn a_form_keeps_what_was_typed_and_names_what_is_wrong() {
    let it = Incident::on_sqlite().await;
    it.fail(1, "POST /charges", "charge", "timed out".to_owned()).await;
    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-1").await);
    let form = format!("kind=settle&version={version}&outcome+charge=happened&result+charge=ch_1");
    let asked = anna.sends(&path, &format!("{form}&why=found")).await;
    let back = anna.submits(&path, &asked, r#"id="back""#, "").await;
    has(&back, &[r#"value="ch_1""#, r#"value="found""#, r#"value="happened" required checked"#]);
    assert!(!back.contains(r#"name="any shape" checked"#), "{back}");
    has(&anna.sends(&path, &format!("{form}&why=+")).await, &["the reason must be given"]);
    has(&anna.sends(&path, &format!("{form}&why=x&status=201")).await, &["there is a status or a body"]);

    let stranger = reqwest::get(&anna.address).await.unwrap();
    assert_eq!(stranger.status(), 403);
    has(&stranger.text().await.unwrap(), &["address that `idem console` has printed"]);
    it.tells(&["console", "--decide= "], 2, &["the name of the person must be given"]).await;
    let mut without_user = Command::new(env!("CARGO_BIN_EXE_idem"));
    without_user.args(["--demo", "answer", "order-1041@1", "402", "--why=x", "--dry-run"]).env_remove("USER");
    assert!(without_user.output().await.unwrap().status.success());
    assert!(without_user.env("USER", "").output().await.unwrap().status.success());
}

#[tokio::test]
async fn a_stopped_operation_says_why_it_has_no_forms_and_has_a_list_of_its_own() {
    let it = Incident::on_sqlite().await;
    let shop = Shop::of(&it).await;
    assert!(shop.job("payout").run("p-1", "call".to_owned()).await.is_err());
    it.tells(&["stop", "p-1", "--why=fraud", "--yes"], 0, &[]).await;
    let anna = Operator::at(&it, "anna", "1h").await;
    let page = anna.sees(&it.page_of("p-1").await.0).await;
    has(&page, &["A call may still be under way"]);
    assert!(page.find("Check a retry") < page.find("Check a stop"), "Enter presses the first button");
    has(&anna.sees("/").await, &["/operations?state=stopped"]);
    it.tells(&["list", "--state=stopped", "--route= job payout ", "--reveal"], 0, &["key p-1"]).await;
    it.tells(&["list", "--state=blocked"], 0, &["No operation matches"]).await;
}

#[tokio::test]
async fn the_merged_incident_shows_its_own_doubts_and_a_long_list_has_pages() {
    let it = Incident::on_sqlite().await;
    for (order, cause) in (1..).zip(["a", "b", "c", "d", "e", "f", "g"]) {
        it.fail(order, "POST /refunds", "refund", format!("cause {cause}")).await;
    }
    let anna = Operator::at(&it, "anna", "0s").await;
    let first = anna.sees("/").await;
    let merged = anna.sees(cards::link(cards::cards(&first).last().unwrap())).await;
    assert_eq!(merged.matches(r#"name="seen""#).count(), 2, "{merged}");
    it.lose(8..=205).await;
    has(&anna.sees("/doubts").await, &[r#"href="/doubts?skip=200""#]);
    assert_eq!(anna.sees("/doubts?skip=200").await.matches(r#"name="seen""#).count(), 5);
}

#[tokio::test]
async fn a_search_finds_what_support_pastes() {
    let it = Incident::on_sqlite().await;
    it.send(1, "ORD-2001", Some(json!("ch_1"))).await.expect("paid");
    let name = Incident::id(1).name();
    for text in
        ["#ORD-2001", "ERROR shop: refund failed order=ORD-2001 status=502", r#"{"order":"ORD-2001","n":1}"#]
    {
        it.tells(&["find", text], 0, &[&name]).await;
    }
    for text in [r#""acct_1""#, "ERROR shop: refund failed order=ORD-9 account=acct_1"] {
        it.tells(&["find", text], 4, &["Operations of the account", &name]).await;
    }
    it.send(2, "order 5555", Some(json!("ch_2"))).await.expect("paid");
    it.send(3, "order 5555", None).await;
    has(&Operator::at(&it, "anna", "0s").await.sends("/find", "text=5555").await, &["2 found"]);
}
