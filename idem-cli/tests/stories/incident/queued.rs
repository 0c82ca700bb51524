//! A bad deploy has left queued jobs in each state.

#![expect(clippy::disallowed_methods, reason = "a delayed job needs a time of day")]

mod answered;
mod calls;
mod cards;
mod causes;
mod customers;
mod embedded;
mod empty_results;
mod guesses;
mod letters;
mod log;
mod model;
mod operator;
mod outages;
mod refused_calls;
mod results;
mod searches;
mod selection;
mod shop;
mod states;
mod storefront;
mod truth;
mod words;

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::SystemTime,
};

use axum::{
    body::{Body, to_bytes},
    http::Request,
};
use idem::{Job, encryption::Keyring, outbox::OutboxStore};
use idem_console::{Console, Desk, Person, utc};
use idem_test_kit::name_of;
use tower::ServiceExt as _;

use super::*;
use shop::{Shop, Store, on_either};

const DAY: Duration = Duration::from_hours(24);

on_both! {
    dead_jobs_are_grouped_by_cause_and_found_by_their_names
    the_list_has_each_state_in_pages_and_hides_keys_and_inputs
    a_cancelled_job_never_runs_and_one_that_has_begun_stays
    a_job_behind_many_others_is_not_called_gone
    a_failing_job_is_retried_and_an_old_dead_one_gets_a_warning
    a_retry_of_dead_letters_names_the_command_for_failing_jobs
    dead_letters_are_retried_although_the_jobs_cannot_be_listed
    a_sealed_job_needs_the_keyring_or_is_discarded
    a_check_fails_for_a_job_that_is_overdue
    a_stop_counts_the_jobs_that_it_does_not_cover
    an_order_is_found_with_its_payment_and_its_jobs
    a_preview_warns_of_a_paid_twin
    an_old_outage_does_not_look_fresh
    an_incomplete_count_of_retries_says_so
    #[ignore = "needs a browser: `tests/verification/run browser`"]
    dead_jobs_are_retried_by_clicks
}

const LABEL: &str = "<b>shipping label";

impl Incident {
    async fn tells(&self, arguments: &[&str], code: i32, texts: &[&str]) -> String {
        let said = self.idem(arguments).await;
        let text = format!("{}{}", said.text, said.error);
        assert!(
            said.code == code && texts.iter().all(|it| text.contains(it)),
            "{arguments:?}: {} {text}",
            said.code
        );
        text
    }

    /// The field of each listed job.
    async fn jobs(&self, filters: &[&str], field: &str) -> Vec<Value> {
        let listed = self.json(&[&["jobs"], filters].concat()).await;
        listed["jobs"].as_array().expect("a list").iter().map(|job| job[field].clone()).collect()
    }
}

async fn dead_jobs_are_grouped_by_cause_and_found_by_their_names(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.deploy_badly().await;
    let groups = incident.json(&["outbox"]).await;
    let sizes = |field: &str| -> Vec<_> {
        groups.as_array().expect("groups").iter().map(|it| it[field].as_array().map(Vec::len)).collect()
    };
    assert_eq!([sizes("ids"), sizes("names")], [[Some(70), Some(40), Some(20)]; 2]);
    let name = shop.name("receipt", "<i>order-3");
    assert!(groups[0]["names"].as_array().expect("names").contains(&json!(name)), "{groups}");
    incident.tells(&["outbox"], 0, &["no template", "and 62 more"]).await;
    incident.tells(&["jobs"], 0, &["receipt", "<b>shipping_label", "and 62 more", "--cursor dead_"]).await;

    // Its record is swept, since it has done nothing.
    let shown = incident
        .tells(&["show", &name], 0, &["is a queued job that is dead", "no template", "jobs retry"])
        .await;
    assert!(!shown.contains("order-3"), "{shown}");
    incident.tells(&["show", &name, "--reveal"], 0, &["<i>order-3"]).await;
    assert_eq!(incident.json(&["show", "<i>order-3"]).await["jobs"].as_array().map(Vec::len), Some(2));
    incident.tells(&["jobs", "retry", "<i>order-3", "--yes"], 3, &["several jobs match"]).await;
    incident.tells(&["show", "0123abcd"], 4, &["no record"]).await;
    incident.tells(&["find", &name], 4, &[]).await;

    incident.tells(&["outbox", "retry", "--error", &name, "--yes"], 0, &["1 message"]).await;
    incident.tells(&["jobs", "retry", "--name", "receipt", "--error", "template"], 3, &["--yes"]).await;
    incident
        .tells(&["jobs", "retry", "--name", "receipt", "--error", "template", "--yes"], 0, &["69 jobs"])
        .await;
    assert_eq!(shop.mend(&["receipt", LABEL]).await, ["no template"; 70]);
}

async fn the_list_has_each_state_in_pages_and_hides_keys_and_inputs(incident: Incident) {
    let shop = Shop::of(&incident).await;
    incident.tells(&["jobs"], 0, &["No queued job"]).await;
    shop.queue("pay out", "key-dead", "input").await;
    shop.pass(&["pay out"], 1).await;
    shop.queue("pay out", "key-failing", "input").await;
    shop.pass(&["pay out"], 20).await;
    shop.emit([Message::json("order.paid", "").expect("an event")]).await;
    let later = |key| {
        name_of(&shop.job("pay out"))
            .message_at(key, "secret".to_owned(), SystemTime::now() + DAY)
            .expect("a message")
    };
    shop.emit(["key-a", "key-b", "key-c"].map(later)).await;
    shop.queue("mail", "key-waiting", "secret").await;

    let listed = incident.json(&["jobs"]).await;
    let counts = |it: &Value| {
        ["job", "scheduled", "waiting", "failing", "dead"].map(|field| it[field].to_string()).join(" ")
    };
    let counts: Vec<_> = listed["counts"].as_array().expect("counts").iter().map(counts).collect();
    assert_eq!(counts, [r#""mail" 0 1 0 0"#, r#""pay_out" 3 0 1 1"#]);
    assert_eq!(listed["counts_are_partial"], false);
    for text in [listed.to_string(), incident.tells(&["jobs"], 0, &["scheduled"]).await] {
        assert!(!text.contains("key-") && !text.contains("secret"), "{text}");
    }
    incident.tells(&["jobs", "--reveal"], 0, &["key key-waiting, input \"secret\""]).await;
    for (state, keys) in [("dead", "key-dead"), ("failing", "key-failing"), ("waiting", "key-waiting")] {
        assert_eq!(incident.jobs(&["--state", state, "--reveal"], "key").await, [keys]);
    }
    assert_eq!(incident.jobs(&["--name", "pay out", "--state", "scheduled"], "job").await, ["pay out"; 3]);

    let mut paged = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = incident.json(&["jobs", "--limit", "2", "--cursor", &cursor]).await;
        paged.extend(page["jobs"].as_array().expect("jobs").iter().map(|job| job["id"].clone()));
        let Some(next) = page["next_cursor"].as_str() else { break };
        next.clone_into(&mut cursor);
    }
    assert_eq!((paged.len(), paged), (6, incident.jobs(&[], "id").await));
    incident.tells(&["jobs", "--cursor", "due_99999999999999999_1_x"], 3, &["cursor must be"]).await;
    incident.tells(&["jobs", "cancel", "--yes"], 2, &["--name"]).await;
}

async fn a_cancelled_job_never_runs_and_one_that_has_begun_stays(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "refused", "429").await;
    shop.queue("payout", "begun", "call").await;
    shop.pass(&["payout"], 20).await;
    let delayed =
        name_of(&shop.job("payout")).message_at("delayed", "late".to_owned(), SystemTime::now() + 14 * DAY);
    shop.emit([delayed.expect("a message")]).await;

    incident.tells(&["stop", "refused", "--why", "fraud", "--yes"], 3, &["idem jobs cancel"]).await;
    incident.tells(&["jobs", "cancel", "refused"], 3, &["--yes"]).await;
    incident.tells(&["jobs", "cancel", "refused", "--dry-run"], 0, &["Nothing was written"]).await;
    incident.tells(&["jobs", "discard", "refused", "--yes"], 3, &["cancel it"]).await;
    incident.tells(&["jobs", "cancel", "begun", "--yes"], 3, &["idem answer", "nothing was changed"]).await;
    incident.tells(&["jobs", "cancel", "nothing", "--yes"], 4, &[]).await;
    assert_eq!(incident.jobs(&[], "id").await.len(), 3);

    incident
        .tells(&["jobs", "cancel", &shop.name("payout", "refused"), "--yes"], 0, &["1 job cancelled"])
        .await;
    let of_state = |state| ["jobs", "cancel", "--name", "payout", "--yes", "--state", state];
    incident.tells(&["jobs", "cancel", "--name", "payout", "--yes"], 3, &["--state"]).await;
    incident.tells(&of_state("failing"), 5, &["0 jobs cancelled", "idem answer"]).await;
    incident.tells(&of_state("scheduled"), 0, &["1 job cancelled", &shop.name("payout", "delayed")]).await;
    assert_eq!(incident.jobs(&["--reveal"], "key").await, ["begun"]);
    incident.tells(&["log"], 0, &["cancelled the job payout"]).await;

    shop.queue("payout", "refused", "429").await;
    shop.elapse(Duration::from_mins(15)).await;
    assert_eq!(shop.mend(&["payout"]).await, ["call"]);
    shop.elapse(43 * DAY).await;
    shop.queue("payout", "delayed", "late").await;
    assert_eq!(shop.mend(&["payout"]).await, [""; 0]);
}

async fn a_job_behind_many_others_is_not_called_gone(incident: Incident) {
    let shop = Shop::of(&incident).await;
    let job = shop.job("renewal");
    let tomorrow = SystemTime::now() + DAY;
    let at = |key: u64| {
        name_of(&job).message_at(key, String::new(), tomorrow + Duration::from_secs(key)).expect("a message")
    };
    shop.emit((0..10_010).map(at)).await;
    assert_eq!(incident.json(&["jobs"]).await["counts_are_partial"], true);
    incident.tells(&["jobs", "cancel", "10005", "--yes"], 4, &["the job may exist"]).await;
    incident.tells(&["jobs", "cancel", "10005", "--name", "renewal", "--yes"], 0, &["1 job cancelled"]).await;
}

async fn a_failing_job_is_retried_and_an_old_dead_one_gets_a_warning(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "dead", "429").await;
    shop.pass(&["payout"], 1).await;
    shop.queue("payout", "failing", "429").await;
    shop.pass(&["payout"], 20).await;
    incident.tells(&["jobs", "retry", "failing", "--yes"], 0, &["1 job will be tried again"]).await;
    assert_eq!(incident.jobs(&["--state", "waiting"], "tries").await, [0]);
    incident.tells(&["jobs", "retry", "failing", "--yes"], 3, &["has not failed"]).await;
    assert_eq!(shop.mend(&["payout"]).await.len(), 1);
    assert!(!incident.tells(&["outbox", "retry", "--dry-run"], 0, &[]).await.contains("pay again"));

    shop.job("payout").run("dead", "429".to_owned()).await.expect("done");
    incident.tells(&["jobs"], 0, &["The job has ended"]).await;
    assert_eq!(incident.jobs(&[], "has_ended").await, [true]);
    shop.elapse(31 * DAY).await;
    for retry in [&["outbox", "retry", "--dry-run"][..], &["jobs", "retry", "dead", "--dry-run"]] {
        incident.tells(retry, 0, &["dead for 1month", "may pay again"]).await;
    }

    // Nothing shows any longer that it was paid in another way.
    shop.queue("payout", "young", "429").await;
    shop.is_mended.store(false, Ordering::Relaxed);
    shop.pass(&["payout"], 1).await;
    incident.tells(&["outbox", "retry", "--yes"], 0, &["1 message will be sent again", "was skipped"]).await;
    incident.tells(&["jobs", "retry", "--name", "payout", "--yes"], 5, &["was skipped", "by its id"]).await;
    assert_eq!(incident.jobs(&["--state", "dead"], "tries").await, [1]);
    incident.tells(&["jobs", "retry", "dead", "--yes"], 0, &["1 job will be tried again"]).await;
}

async fn a_retry_of_dead_letters_names_the_command_for_failing_jobs(incident: Incident) {
    const ADVICE: &str = "idem jobs retry";
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "dead", "429").await;
    shop.pass(&["payout"], 1).await;
    shop.queue("payout", "open", "call").await;
    assert!(!incident.tells(&["outbox", "retry", "--dry-run"], 0, &[]).await.contains(ADVICE));

    shop.pass(&["payout"], 1).await;
    incident.tells(&["outbox", "retry", "--dry-run"], 0, &["1 dead letter matches", ADVICE]).await;
    incident.tells(&["outbox", "retry", "--yes"], 0, &["1 message will be sent again", ADVICE]).await;
    incident.tells(&["outbox", "retry", "--yes"], 0, &["0 dead letters match", ADVICE]).await;
    for other in [["outbox", "retry", "--json"], ["outbox", "discard", "--yes"]] {
        assert!(!incident.tells(&other, 0, &[]).await.contains(ADVICE));
    }
    assert_eq!(shop.mend(&["payout"]).await, ["429"]);
    incident.tells(&["jobs", "retry", "--name", "payout", "--yes"], 0, &["1 job"]).await;
    assert_eq!(shop.mend(&["payout"]).await, ["call"]);
}

async fn dead_letters_are_retried_although_the_jobs_cannot_be_listed(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "dead", "429").await;
    shop.pass(&["payout"], 1).await;
    on_either!(shop, store => {
        let damage = "ALTER TABLE idempotency_key_outbox RENAME COLUMN content_type TO other";
        sqlx::raw_sql(damage).execute(store.pool()).await.expect("renamed");
    });
    assert_ne!(incident.idem(&["jobs"]).await.code, 0);
    incident
        .tells(&["outbox", "retry", "--yes"], 0, &["could not be read", "1 message will be sent again."])
        .await;
}

async fn a_sealed_job_needs_the_keyring_or_is_discarded(incident: Incident) {
    let (shop, with_key) = Shop::encrypted(&incident).await;
    shop.queue("payout", "first", "secret").await;
    let ordered = name_of(&shop.job("payout"))
        .message("second", "secret".to_owned())
        .and_then(|it| it.ordered_by("customer"));
    shop.emit([ordered.expect("a message")]).await;

    assert_eq!(incident.jobs(&["--reveal", &with_key], "key").await, ["first", "second"]);
    let sealed = incident.tells(&["jobs", "--reveal"], 0, &["cannot be read", "sealed with the key"]).await;
    assert!(!sealed.contains("secret"), "{sealed}");
    incident.tells(&["jobs", "cancel", "first", "--yes", &with_key], 0, &["1 job cancelled"]).await;
    let [id] = &incident.jobs(&[], "id").await[..] else { panic!("one job") };
    let id = id.as_str().expect("an id");
    incident.tells(&["jobs", "cancel", id, "--yes"], 3, &["discard it"]).await;
    incident.tells(&["jobs", "discard", id, "--yes"], 0, &["1 job discarded", "keyring"]).await;
    assert_eq!(
        on_either!(shop, store => OutboxStore::outbox_depth(store).await.expect("a count").waiting),
        0
    );
}

async fn a_check_fails_for_a_job_that_is_overdue(incident: Incident) {
    let shop = Shop::of(&incident).await;
    let check = async |code| incident.tells(&["--check"], code, &[]).await;
    shop.emit([Message::json("order.paid", "").expect("an event")]).await;
    let delayed = name_of(&shop.job("payout")).message_at("k", "429".to_owned(), SystemTime::now() + DAY);
    shop.emit([delayed.expect("a message")]).await;
    shop.elapse(DAY + Duration::from_mins(30)).await;
    check(0).await;
    shop.elapse(Duration::from_hours(1)).await;
    assert!(check(5).await.contains("! 2 messages wait"));
    shop.pass(&["payout"], 20).await;
    check(5).await;
    incident.tells(&["--check", "--waiting", "2d"], 0, &[]).await;
    assert_eq!(incident.json(&["--check"]).await["needs_retry_is_partial"], false);
}

async fn a_stop_counts_the_jobs_that_it_does_not_cover(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "begun", "call").await;
    shop.pass(&["payout"], 20).await;
    for (job, key) in [("payout", "a"), ("payout", "b"), ("mail", "c")] {
        shop.queue(job, key, "").await;
    }
    let command = ["stop", "--scope", "payout", "--why", "fraud", "--yes"];
    assert!(!incident.tells(&command, 0, &["Stopped (1)", "Not covered (2)"]).await.contains("this account"));
    assert_eq!(incident.json(&command).await["waiting_jobs"], 2);
    incident.tells(&["list", "--scope", "payout"], 0, &[&shop.name("payout", "begun")]).await;
}

#[tokio::test]
async fn the_advice_for_work_by_hand_puts_the_response_first() {
    let incident = Incident::on_sqlite().await;
    let shop = Shop::of(&incident).await;
    shop.queue("payout", "begun", "call").await;
    shop.pass(&["payout"], 20).await;
    incident
        .tells(&["stop", "begun", "--why=fraud", "--yes"], 0, &["only after you have ended the job"])
        .await;
    let order = ["give the response first", "Only after that has succeeded, pay, book or undo by hand"];
    incident.tells(&["show", "begun"], 0, &order).await;
    shop.elapse(Duration::from_mins(5)).await;
    let page = shop.shows("/operation/begun", None, &order).await;
    assert_eq!(page.matches(order[1]).count(), 2, "the advice and the form both say it: {page}");
}

async fn an_order_is_found_with_its_payment_and_its_jobs(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.queue("receipt", "bk_7", "").await;
    shop.mend(&["receipt"]).await;
    incident.send(1, "bk_7", Some(json!("ch_1"))).await.expect("paid");
    incident.send(2, "bk_7", None).await;
    let count = async |text: &str| incident.json(&["find", text]).await.as_array().map(Vec::len);
    let receipt = shop.name("receipt", "bk_7");
    assert_eq!([count("bk_7").await, count(&receipt).await], [Some(3), Some(1)]);
    shop.queue("payout", "bk_7", "").await;
    incident.tells(&["find", "bk_7"], 0, &[&receipt, "Queued jobs", &shop.name("payout", "bk_7")]).await;
    assert_eq!(incident.json(&["show", "bk_7"]).await["name"], receipt);
}

async fn a_preview_warns_of_a_paid_twin(incident: Incident) {
    incident.send(1, "order 1", None).await;
    incident.send(2, "order 2", None).await;
    incident.send(3, "order 1", Some(json!("ch_3"))).await.expect("paid");
    let twin =
        format!("{} (response 201) has completed with the same effect and reference", Incident::id(3).name());
    let settle = async |order: u32, finding: &str| {
        let shown = incident.json(&["show", &format!("order-{order}")]).await;
        let seen =
            format!("{}@{}", Incident::id(order).name(), shown["version"].as_str().expect("a version"));
        incident.tells(&["settle", &seen, finding, "--why", "checked", "--dry-run"], 0, &[]).await
    };
    assert!(settle(1, "--not-done=charge").await.contains(&twin));
    assert!(settle(1, "--happened=charge=ch_1").await.contains(&twin));
    for calm in [settle(2, "--not-done=charge").await, settle(2, "--happened=charge=ch_2").await] {
        assert!(!calm.contains("Warning"), "{calm}");
    }
    let export = incident.folder.path().join("export.csv");
    fs::write(&export, format!("Key,Status\n{},lost\n{},lost\n", incident.key(1), incident.key(2)))
        .expect("written");
    let reconcile =
        ["reconcile", export.to_str().expect("a path"), "--not-done", "lost", "--why", "export", "--yes"];
    incident
        .tells(&reconcile, 5, &[&Incident::id(3).name(), "decide it alone", "1 decision is written"])
        .await;

    let shop = Shop::of(&incident).await;
    assert!(shop.job("payout").run("k", "call".to_owned()).await.is_err());
    let version = incident.json(&["show", "k"]).await["version"].as_str().expect("a version").to_owned();
    let settle = ["settle", &format!("k@{version}"), "--not-done=pay", "--why", "checked", "--dry-run"];
    incident.tells(&settle, 0, &["the worker or the next run may call it"]).await;
}

async fn an_incomplete_count_of_retries_says_so(incident: Incident) {
    let call = async |_| Err::<(), _>(idem::Fault::unknown("timed out"));
    let work =
        async move |mut op: Operation, (): ()| Ok(op.effect("mail", Effect::repeatable(), call).await?);
    let job = Job::new(&Engine::new(Arc::clone(&incident.store)), "mail", work);
    assert!(job.run(0, ()).await.is_err());
    let failed = incident.store.find(&job.id(0).expect("an id")).await.expect("a read").expect("a record");
    let like = |key: u32| {
        let (id, operation) = (job.id(key).expect("an id"), idem::store::OperationId::random());
        Row::Record(idem::store::Record { id, operation, ..failed.clone() }.into())
    };
    incident.store.import_rows(&(1..1100).map(like).collect::<Vec<_>>()).await.expect("records");
    assert_eq!(incident.json(&["--check"]).await["needs_retry_is_partial"], true);
    incident.tells(&[], 0, &["counted only back to"]).await;
    assert!(!incident.tells(&["--check"], 0, &[]).await.contains("retry"));
}

async fn an_old_outage_does_not_look_fresh(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for minutes in [60, 60, 60, 5] {
        assert!(shop.job("payout").run("k", "call".to_owned()).await.is_err());
        shop.elapse(Duration::from_mins(minutes)).await;
    }
    incident.tells(&[], 0, &["UTC (3h)"]).await;
    incident.tells(&["--check"], 5, &["since its last run, the oldest began 3h ago"]).await;
    incident.tells(&["doubts", "--all"], 0, &["LAST RUN", "m ago", " 3h "]).await;
    let listed = &incident.json(&["doubts", "--all"]).await[0];
    assert!(
        listed["for_seconds"].as_u64() < Some(3600) && listed["age_seconds"].as_u64() > Some(3 * 3600),
        "{listed}"
    );
}

async fn dead_jobs_are_retried_by_clicks(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.deploy_badly().await;
    let mut browser = Command::new("python3");
    browser.args(["-Bu", "../tests/verification/browser", env!("CARGO_BIN_EXE_idem"), "--dead-jobs"]);
    assert!(browser.env("DATABASE_URL", &incident.url).status().await.expect("it runs").success());
    assert_eq!(shop.mend(&["receipt", LABEL]).await.len(), 130);
}
