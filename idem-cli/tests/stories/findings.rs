//! Findings about a call in doubt, and what the retry then gets.

use std::assert_matches;

use super::*;

#[tokio::test]
async fn nobody_is_called_for_a_doubt_that_the_worker_may_still_settle() {
    let world = World::new().await;
    world.kill("order-1", true).await;
    // The lease takes 90 seconds of the first step.
    for (code, advice) in [(0, "The worker may still settle it"), (5, "Decide, and it resumes")] {
        world.elapse(2).await;
        let check = world.idem(&["--check"]).await;
        assert!(check.code == code && check.text.contains("1 in doubt"), "{check:?}");
        let shown = world.idem(&["show", &world.doubt().await]).await.text;
        assert!(shown.contains(advice), "{shown}");
    }
}

#[tokio::test]
async fn a_charge_that_happened_is_found_and_the_retry_gets_it() {
    let world = World::new().await;
    assert_eq!(world.idem(&["--check"]).await.code, 0, "nothing waits");
    world.kill("order-1", true).await;
    world.elapse(10).await;

    let overview = world.idem(&["--check"]).await;
    assert_eq!(overview.code, 5, "{overview:?}");
    assert!(overview.text.contains("! 1 in doubt, the longest for "), "{overview:?}");
    let (name, seen) = (world.doubt().await, world.seen().await);
    let shown = world.idem(&["show", &name]).await.text;
    assert!(shown.contains("charge") && shown.contains("If your code sent"), "{shown}");
    assert!(!shown.contains("order-1") && !shown.contains("acct_7"), "{shown}");
    let revealed = world.idem(&["show", &name, "--reveal"]).await.text;
    assert!(revealed.contains("order-1") && revealed.contains("acct_7"), "{revealed}");

    let capitals = world.idem(&["show", &name.to_uppercase()]).await;
    assert_eq!(capitals.code, 0, "{capitals:?}");
    let settle = ["settle", &seen, "--happened", "charge=ch_1", "--why", "found at the gateway"];
    let dry = world.idem(&[&settle[..], &["--dry-run"]].concat()).await;
    assert!(dry.code == 0 && dry.text.contains("Nothing was written"), "{dry:?}");
    let unasked = world.idem(&settle).await;
    assert!(unasked.code == 3 && unasked.error.contains("--yes"), "{unasked:?}");
    let decided = world.idem(&[&settle[..], &["--yes"]].concat()).await;
    assert!(decided.code == 0 && decided.text.contains(r#"charge happened, with "ch_1""#), "{decided:?}");

    assert_matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201);
    assert_eq!(world.charges(), ["ch_1"]);
    for text in ["ch_1", "\"ch_1\"", "POST /charges 201 key=order-1"] {
        assert_eq!(world.idem(&["find", text]).await.text.matches("completed").count(), 1, "{text}");
    }
    let log = world.idem(&["log"]).await.text;
    assert!(log.contains("anna") && log.contains("charge happened  found at the gateway"), "{log}");
    let again = world.idem(&[&settle[..], &["--yes"]].concat()).await;
    assert!(again.code == 3 && again.error.contains("has changed since you saw it"), "{again:?}");
}

#[tokio::test]
async fn a_charge_that_did_not_happen_is_made_by_the_retry() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let seen = world.seen().await;
    let decided = world
        .idem(&["settle", &seen, "--not-done", "charge", "--why", "the gateway has none", "--yes"])
        .await;
    assert_eq!(decided.code, 0, "{decided:?}");
    assert_matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201);
    assert_eq!(world.charges(), ["ch_1"]);
}

#[tokio::test]
async fn an_operator_can_give_a_charge_that_did_not_happen_a_new_provider_key() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let seen = world.seen().await;
    let settle = async |words: &[&str]| world.idem(&[&["settle", &seen, "--why", "x"], words].concat()).await;
    assert_eq!(settle(&["--happened", "charge=ch_1", "--new-key", "--yes"]).await.code, 2);
    let decided = settle(&["--not-done", "charge", "--new-key", "--yes"]).await;
    assert!(decided.code == 0 && decided.text.contains("NEW provider key"), "{decided:?}");
    assert_matches!(world.retry("order-1").await, Answer::Executed(answer) if answer.status() == 201);
    let journal = sqlx::query_scalar("SELECT convert_from(recovery_data, 'UTF8') FROM idempotency_key");
    let journal: String = journal.fetch_one(&world.pool).await.unwrap();
    assert!(journal.contains(r#""key":1"#), "{journal}");
}

#[tokio::test]
async fn a_late_call_under_a_replaced_key_is_shown_and_matched() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let shown = world.idem(&["show", &world.doubt().await, "--json"]).await;
    let shown: Value = serde_json::from_str(&shown.text).expect("JSON");
    let old = shown.pointer("/effects/0/provider_key/0").and_then(Value::as_str).expect("a key");
    let seen = world.seen().await;
    let renewed =
        world.idem(&["settle", &seen, "--not-done", "charge", "--new-key", "--why", "x", "--yes"]).await;
    assert_eq!(renewed.code, 0, "{renewed:?}");
    world.kill("order-1", false).await;
    world.elapse(10).await;

    let is_shown = world.idem(&["show", &world.doubt().await]).await.text.contains(old);
    let export = world.folder.path().join("export.csv");
    fs::write(&export, format!("key,status,result\n{old},happened,ch_1\n")).expect("written");
    let matched = world.idem(&["reconcile", export.to_str().expect("text"), "--why", "x", "--yes"]).await;
    assert_eq!((is_shown, matched.code), (true, 0), "{matched:?}");
    assert!(matches!(world.retry("order-1").await, Answer::Executed(_)) && world.charges().is_empty());
}

#[tokio::test]
async fn a_row_under_a_replaced_key_books_a_payment_with_a_warning_and_never_a_decline() {
    let world = World::new().await;
    world.kill("order-1", false).await;
    world.elapse(10).await;
    let shown = world.idem(&["show", &world.doubt().await, "--json"]).await;
    let shown: Value = serde_json::from_str(&shown.text).expect("JSON");
    let old = shown.pointer("/effects/0/provider_key/0").and_then(Value::as_str).expect("a key");
    let seen = world.seen().await;
    world.idem(&["settle", &seen, "--not-done", "charge", "--new-key", "--why", "x", "--yes"]).await;
    world.kill("order-1", true).await;
    world.elapse(10).await;

    let export = world.folder.path().join("export.csv");
    let reconcile = async |status: &str, meaning: &str| {
        fs::write(&export, format!("key,status,id\n{old},{status},ch_1\n")).expect("written");
        let flags = ["--happened", meaning, "--any-shape", "--why", "x", "--dry-run"];
        world.idem(&[&["reconcile", export.to_str().expect("text")], &flags[..]].concat()).await
    };
    let declined = reconcile("Failed", "Failed=null").await;
    assert!(declined.code == 3 && declined.text.contains("nothing about the later call"), "{declined:?}");
    let paid = reconcile("Paid", "Paid").await;
    assert!(paid.code == 0 && paid.text.contains("may have paid too"), "{paid:?}");
}

#[tokio::test]
async fn a_key_that_needs_a_retry_and_a_void_that_is_too_late_are_listed() {
    let world = World::new().await;
    let job =
        idem::Job::new(&Engine::new(world.store.clone()), "pay", async |mut op: Operation, voids: bool| {
            let lost = async |_| Err::<(), _>(idem::Fault::unknown("timed out"));
            if !voids {
                return Ok(op.effect("pay", Effect::repeatable(), lost).await?);
            }
            drop(op.effect("pay", Effect::keyed(Duration::from_hours(6)), lost).await);
            Ok(op.void("pay", lost).await?)
        });
    assert!(job.run(1, false).await.is_err() && job.run(2, true).await.is_err());
    world.elapse(7 * 60).await;
    let overview = world.idem(&[]).await.text;
    assert!(
        overview.contains("1 in need of a retry") && overview.contains("list --state needs_retry"),
        "{overview}"
    );
    let listed = world.idem(&["list", "--state", "needs_retry"]).await.text;
    assert_eq!(listed.matches("in need of a retry").count(), 1, "{listed}");

    let shown = world.idem(&["show", &world.doubt().await]).await.text;
    assert!(shown.contains("may stand") && shown.contains("Cancel or book that call by hand"), "{shown}");
    let answered =
        world.idem(&["answer", &world.seen().await, "200", "--body", "null", "--why", "x", "--yes"]).await;
    assert!(answered.code == 0 && job.run(2, true).await.is_ok(), "{answered:?}");
}

#[tokio::test]
async fn the_answer_to_a_job_is_its_result() {
    let world = World::new().await;
    let job =
        idem::Job::new(&Engine::new(world.store.clone()), "payout", async |mut op: Operation, (): ()| {
            let lost = async |_| Err::<String, _>(idem::Fault::unknown("timed out"));
            Ok(op.effect("pay", Effect::at_most_once(), lost).await?)
        });
    assert!(job.run(1, ()).await.is_err());
    world.elapse(10).await;
    let seen = world.seen().await;
    let answer = async |words: &[&str]| {
        world.idem(&[&["answer", &seen], words, &["--why", "x", "--yes"]].concat()).await
    };
    let refused = answer(&["204"]).await;
    assert!(refused.error.contains("needs its result as JSON"), "{refused:?}");
    assert_eq!(answer(&["200", "--body", "\"po_1\""]).await.code, 0);
    assert_eq!(job.run(1, ()).await.unwrap(), "po_1");
}
