//! All that a person does is in the log.

use super::{
    operator::{Operator, has},
    *,
};

on_both! {
    a_stop_and_a_retry_are_logged_and_are_no_decision
    deletions_are_logged
    the_log_has_pages_and_filters
    a_reused_key_has_only_its_own_decisions
    actions_are_copied_erased_and_swept
    an_action_needs_no_table_for_its_entry
    a_job_keeps_its_entries_after_it_has_ended_or_is_gone
    a_large_batch_keeps_the_calls_that_did_not_happen
    an_old_decision_about_a_job_is_found_behind_many_entries
}

impl Incident {
    async fn stop_one(&self) -> Shop {
        self.fail(1, "POST /charges", "charge", "timed out".to_owned()).await;
        self.tells(&["stop", "order-1", "--why=customer cancelled", "--yes"], 0, &[]).await;
        Shop::of(self).await
    }

    async fn logged(&self, filters: &[&str], field: &str) -> Vec<String> {
        let log = self.json(&[&["log"], filters].concat()).await;
        log.as_array()
            .expect("a list")
            .iter()
            .map(|it| it[field].as_str().unwrap_or("-").to_owned())
            .collect()
    }
}

impl Shop {
    async fn sql(&self, text: &'static str) {
        on_either!(self, store => drop(sqlx::raw_sql(text).execute(store.pool()).await.expect("it runs")));
    }
}

async fn a_stop_and_a_retry_are_logged_and_are_no_decision(it: Incident) {
    it.stop_one().await;
    it.tells(&["retry", "order-1", "--why=she is back", "--by=bob", "--yes"], 0, &[]).await;
    let log = it.tells(&["log"], 0, &["customer cancelled", "she is back", "invoice 1, 25 EUR"]).await;
    assert!(log.lines().count() == 3 && !log.contains("resumed"), "{log}");
    let story = ["anna stopped it: customer cancelled", "bob gave it back to the worker: she is back"];
    it.tells(&["show", "order-1"], 0, &story).await;
    let page = Operator::at(&it, "cy", "0s").await.sees(&it.page_of("order-1").await.0).await;
    assert!(page.contains(story[0]) && !page.contains("The decision was written"), "{page}");

    it.lose([2]).await;
    it.settle(1, &["--happened=charge=ch_1"], "--yes").await;
    it.settle(2, &["--not-done=charge"], "--yes").await;
    let words = [
        "found that charge did not happen",
        "found that charge happened",
        "gave it back to the worker",
        "stopped it",
    ];
    assert_eq!(it.logged(&[], "words").await, words);
    assert_eq!(it.logged(&[], "decision").await, ["resumed", "resumed", "retried", "stopped"]);
}

async fn deletions_are_logged(it: Incident) {
    let shop = Shop::of(&it).await;
    shop.schedule("renewal", "sub-1", SystemTime::now() + DAY).await;
    it.tells(&["jobs", "cancel", "sub-1", "--why=she has left", "--yes"], 0, &[]).await;
    it.tells(&["show", "sub-1"], 0, &["anna cancelled the job renewal", "she has left"]).await;
    it.bury("order.paid", &["too large", "too large", "refused"].map(str::to_owned)).await;
    it.tells(&["outbox", "discard", "--error=large", "--why=sent by hand", "--yes"], 0, &[]).await;
    it.tells(&["outbox", "retry", "--yes"], 0, &[]).await;
    let words = it.logged(&[], "words").await;
    assert!(words[0].starts_with("retried the event order.paid (message "), "{words:?}");
    assert!(
        words[1..3].iter().all(|it| it.starts_with("discarded the event order.paid (message ")),
        "{words:?}"
    );
    assert_eq!(
        it.logged(&[], "why").await,
        ["no reason was given", "sent by hand", "sent by hand", "she has left"]
    );
}

async fn the_log_has_pages_and_filters(it: Incident) {
    it.stop_one().await;
    it.lose(2..=121).await;
    let rows: Vec<_> = (2..=121).map(|order| format!("{},ch_{order}\n", it.key(order))).collect();
    let said =
        it.reconcile(format!("key,id\n{}", rows.concat()), &["--happened=*", "--yes", "--by=bob"]).await;
    has(&said.text, &["120 decisions are written"]);
    assert_eq!(it.logged(&["--by=anna"], "why").await, ["customer cancelled"]);
    assert_eq!(it.logged(&["--operation=order-7"], "reference").await, ["invoice 7, 25 EUR"]);
    let first = it.logged(&[], "cursor").await;
    let rest = it.logged(&["--cursor", &first[99]], "cursor").await;
    assert_eq!([first, rest].concat(), it.logged(&["--limit=1000"], "cursor").await);

    let cy = Operator::at(&it, "cy", "0s").await;
    let page = cy.sees("/decisions").await;
    let older = page.split(r#"" rel="next""#).next().and_then(|it| it.rsplit('"').next()).expect("a link");
    let older = cy.sees(older).await;
    assert!(!page.contains("customer cancelled") && older.contains("customer cancelled"), "{older}");
    assert_eq!(page.matches("<tr>").count() + older.matches("<tr>").count(), 121 + 2);
    let filtered = cy.sends("/decisions", "by=&operation=order-1").await;
    assert!(filtered.contains("stopped it") && filtered.matches("<tr>").count() == 2, "{filtered}");
}

async fn a_reused_key_has_only_its_own_decisions(it: Incident) {
    it.lose([1]).await;
    it.settle(1, &["--happened=charge=ch_1"], "--yes").await;
    it.retry(1).await.expect("booked");
    let (earlier, _) = it.page_of("order-1").await;
    Shop::of(&it).await.elapse(DAY * 40).await;
    it.lose([1]).await;
    assert!(!it.tells(&["show", "order-1"], 0, &["began"]).await.contains("checked"));
    assert_eq!(it.logged(&["--operation", earlier.trim_start_matches("/operation/")], "by").await, ["anna"]);
}

async fn actions_are_copied_erased_and_swept(it: Incident) {
    it.stop_one().await;
    it.bury("order.paid", &["refused".to_owned()]).await;
    it.tells(&["outbox", "discard", "--why=test", "--yes"], 0, &[]).await;
    for copy in [Incident::on_sqlite().await, Incident::on_postgres().await] {
        for _ in 0..2 {
            has(&idem("", &["copy", &it.url, &copy.url]).await.text, &["logged actions"]);
            assert_eq!(copy.json(&["log"]).await, it.json(&["log"]).await);
        }
    }
    let erase = ["erase", "--scope=acct_1", "--yes"];
    it.tells(&erase, 5, &[]).await;
    assert_eq!(it.logged(&[], "why").await, ["test", "customer cancelled"], "the operation is open");
    let seen = format!("order-1@{}", it.page_of("order-1").await.1);
    it.tells(&["answer", &seen, "402", "--why=by hand", "--yes"], 0, &[]).await;
    it.tells(&erase, 0, &[]).await;
    assert_eq!(it.logged(&[], "why").await, ["test"]);
    it.tells(&["sweep", "--keep-decisions=1h"], 0, &["0 rows"]).await;
    it.tells(&["sweep", "--keep-decisions=0s"], 0, &["1 row"]).await;
    assert_eq!(it.logged(&[], "why").await, [""; 0]);
}

async fn an_action_needs_no_table_for_its_entry(it: Incident) {
    let shop = Shop::of(&it).await;
    shop.sql("DROP TABLE idempotency_key_action").await;
    if it.url.starts_with("postgres") {
        shop.sql("DELETE FROM idempotency_key_migration WHERE version = 4").await;
    }
    it.fail(1, "POST /charges", "charge", "timed out".to_owned()).await;
    it.tells(&["stop", "order-1", "--why=first", "--yes"], 0, &["Stopped (1)", "idem migrate"]).await;
    assert_eq!(it.logged(&[], "words").await, ["noted a stop or a retry"]);
    for command in [
        &["log"][..],
        &["show", "order-1"],
        &["sweep", "--keep-decisions=0s"],
        &["erase", "--scope=b", "--yes"],
    ] {
        it.tells(command, 0, &[]).await;
    }
    it.tells(&["migrate"], 0, &[]).await;
    it.tells(&["retry", "order-1", "--why=second", "--yes"], 0, &[]).await;
    assert_eq!(it.logged(&[], "why").await[0], "second");
}

#[tokio::test]
async fn without_the_grant_only_an_erase_fails() {
    let server = Postgres::builder().start().await;
    let world = World::of(server.database().await).await;
    let url = world.url_of_role("SELECT, INSERT, UPDATE, DELETE").await;
    sqlx::raw_sql("REVOKE ALL ON idempotency_key_action FROM limited").execute(&world.pool).await.unwrap();
    let (store, folder) = (Arc::new(world.store.clone()), tempfile::tempdir().unwrap());
    let it = Incident { url, store, calls: Arc::default(), folder, _postgres: Some(world) };
    it.fail(1, "POST /charges", "charge", "timed out".to_owned()).await;
    it.tells(&["stop", "order-1", "--why=fraud", "--yes"], 0, &["Stopped (1)", "SELECT and INSERT"]).await;
    it.tells(&["log"], 0, &["Stops, retries and deletions are missing"]).await;
    it.tells(&["show", "order-1"], 0, &["stopped by anna: fraud"]).await;
    it.tells(&["sweep", "--keep-decisions=1h"], 0, &["old actions stay"]).await;
    it.tells(&["check", "--durable-without-fsync"], 0, &[]).await;
    it.tells(&["erase", "--scope=b", "--yes"], 1, &["GRANT SELECT, DELETE ON idempotency_key_action"]).await;
}

async fn a_job_keeps_its_entries_after_it_has_ended_or_is_gone(it: Incident) {
    let shop = Shop::of(&it).await;
    for key in ["order-7", "order-8"] {
        shop.queue("receipt", key, "no template").await;
    }
    shop.pass(&["receipt"], 1).await;
    shop.elapse(Duration::from_hours(2)).await;
    it.tells(&["jobs", "retry", "order-7", "--why=template added", "--yes"], 0, &[]).await;
    it.tells(&["jobs", "discard", "order-8", "--why=sent by hand", "--yes"], 0, &[]).await;
    assert_eq!(shop.mend(&["receipt"]).await.len(), 1);

    let anna = Operator::at(&it, "anna", "0s").await;
    for (key, why) in [("order-7", "template added"), ("order-8", "sent by hand")] {
        for text in [key, &shop.name("receipt", key)] {
            assert_eq!(it.logged(&["--operation", text], "why").await, [why], "{text}");
            has(&anna.sends("/decisions", &format!("operation={text}")).await, &[why]);
            assert!(!anna.leads_to("/decisions", &format!("operation={text}")).await.contains(key));
        }
    }
    let (path, _) = it.page_of("order-7").await;
    assert_eq!(it.logged(&["--operation", path.trim_start_matches("/operation/")], "by").await, ["anna"]);
    let shown = it.tells(&["show", "order-7"], 0, &["anna retried the job receipt"]).await;
    assert!(!shown.contains("sent by hand"), "{shown}");
    has(&anna.sees(&path).await, &["template added"]);
}

impl Incident {
    /// Leaves 45 payouts of one operation in doubt.
    async fn lose_a_batch(&self, order: u32) {
        let (calls, all_began) = (Arc::clone(&self.calls), Arc::new(tokio::sync::Barrier::new(45)));
        let work = async move |mut op: Operation| {
            let names =
                (1..=45).map(|it| (EffectName::from(format!("payout seller-{it:08}")), 100 * order + it));
            let call = move |number, key: idem::engine::ProviderKey| {
                calls.lock().expect("no panic").push((number, key.hex(), key.uuid()));
                let all_began = Arc::clone(&all_began);
                async move {
                    all_began.wait().await;
                    Err::<String, _>(idem::Fault::unknown("timeout"))
                }
            };
            op.effects(names, Effect::at_most_once(), 45, call).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &())?).await?)
        };
        let engine = Engine::new(Arc::clone(&self.store));
        drop(engine.run(Self::id(order), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    }

    fn list_of_batch(&self, order: u32, is_not_done: impl Fn(u32) -> bool) -> String {
        let row = |it| {
            let finding =
                if is_not_done(it) { "not done,".to_owned() } else { format!("happened,po_{order}{it}") };
            format!("{},{finding}\n", self.key(100 * order + it))
        };
        format!("key,status,result\n{}", (1..=45).map(row).collect::<String>())
    }
}

async fn a_large_batch_keeps_the_calls_that_did_not_happen(it: Incident) {
    it.lose_a_batch(1).await;
    let list = it.list_of_batch(1, |it| it == 7 || it == 31);
    let preview = Operator::at(&it, "anna", "0s").await.uploads(&[("file", &list)]).await;
    it.reconcile(list, &["--yes"]).await;
    let words = "found that payout seller-00000007 did not happen, payout seller-00000031 did not happen, 43 calls happened";
    assert_eq!(it.logged(&[], "words").await, [words]);
    has(&it.logged(&[], "why").await[0], &["the export, rows 2 to 46"]);
    has(&preview, &[r#"<ul><li class="error">payout seller-00000007 did not happen"#]);
    assert_eq!(preview.matches("<li>payout seller-").count(), 43, "each finding has a line: {preview}");

    it.lose_a_batch(2).await;
    it.reconcile(it.list_of_batch(2, |it| it > 1), &["--yes"]).await;
    let words = it.logged(&[], "words").await.remove(0);
    has(&words, &["payout seller-00000002 did not happen", " more did not happen, 1 call happened"]);
    let (named, _) = words.split_once(" more did not").expect(&words);
    let more: usize = named.rsplit(' ').next().and_then(|it| it.parse().ok()).expect(&words);
    assert_eq!(named.matches("did not happen").count() + more, 44, "{words}");
}

#[tokio::test]
async fn a_stop_whose_reply_is_lost_is_not_called_a_failure() {
    let it = Incident::on_postgres().await;
    it.fail(1, "POST /charges", "charge", "timed out".to_owned()).await;
    let proxy = Proxy::to(postgres().addr()).await;
    let sent = proxy.next(contains("decided_by, reason, decided_at)"), Fault::KeepReply);
    let Incident { _postgres: Some(world), .. } = &it else { panic!("it is on Postgres") };
    let url = proxy.url(&world.database);
    let cut = async {
        sent.struck().await;
        proxy.refuse(true);
        proxy.cut_all();
    };
    let (said, ()) = tokio::join!(idem(&url, &["stop", "--scope=acct_1", "--why=fraud", "--yes"]), cut);
    has(&said.text, &["Unknown: ", "may or may not be stopped", "safe to stop it again"]);
    assert!(said.code != 0 && !said.text.contains("Failed"), "{said:?}");
    it.tells(&["stop", "order-1", "--why=fraud", "--yes"], 0, &["Stopped (1)"]).await;
    assert_eq!(it.logged(&[], "why").await[0], "fraud");
}

async fn an_old_decision_about_a_job_is_found_behind_many_entries(it: Incident) {
    let shop = Shop::of(&it).await;
    shop.queue("payout", "order-7", "call").await;
    shop.pass(&["payout"], 20).await;
    shop.elapse(DAY).await;
    let seen = format!("order-7@{}", it.page_of("order-7").await.1);
    it.tells(&["settle", &seen, "--not-done=pay", "--why=not listed", "--yes"], 0, &[]).await;
    let decided = idem::admin::Decided::new("bob", "outage").expect("a reason");
    for _ in 0..21 {
        let entry = |_| idem::admin::LogEntry::new("retried", "the event order.paid", decided.clone());
        it.store.log_actions(&(0..1000).map(entry).collect::<Vec<_>>()).await.expect("logged");
    }
    assert_eq!(it.logged(&["--operation=order-7"], "by").await, ["anna"]);
}
