//! Jobs in transactions that are slow, that end an operation, or that encrypt.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use idem_core::{
    Engine, Job, KeyId, StoredResponse,
    encryption::{Encrypted, Keyring},
    outbox::{Message, MessageCounter, Relay},
    store::State,
};

use super::{
    lists::{assert_listed_as_found, find},
    scene::{
        DAY, HOUR, SLACK, Scene, any_topic, assert_about, event, failure, ids, last_failure, patient, tries,
    },
};
use crate::bench::key;

const RESULT: u32 = 42;

/// Runs a job that ends in a transaction with these messages. Returns the id of its record, or skips.
pub(super) async fn finish(scene: &Scene, engine: &Engine, messages: Vec<Message>) -> Option<KeyId> {
    let hooks = Arc::clone(&scene.hooks);
    let has_hook = Arc::new(OnceLock::new());
    let noted = Arc::clone(&has_hook);
    let job = Job::new(engine, "order", async move |operation, _: u32| {
        let _ = noted.set(hooks.finish_job(operation, messages, RESULT).await);
        Ok(RESULT)
    });
    let result = job.run(0_u32, 0).await;
    if has_hook.get() == Some(&false) {
        scene.skip("finish_job");
        return None;
    }
    assert_eq!(result.expect("the job's stored result"), RESULT, "the job's stored result");
    Some(job.id(0_u32).expect("an id"))
}

pub(super) async fn jobs_open_transaction_holds_up_no_claim(scene: &Scene) {
    let meanwhile = async {
        let pass = scene.relay().pass().await.expect("a claim must not wait for an open transaction");
        assert_eq!(pass.claimed, 0, "an uncommitted job is claimed");
    };
    if !scene.hooks.add_slowly(scene.job(1), Box::pin(meanwhile)).await {
        return scene.skip("add_slowly");
    }
    scene.runs(&[1], "the job is claimed after its commit").await;
}

pub(super) async fn jobs_late_commit_is_claimed(scene: &Scene) {
    if !scene.hooks.has_concurrent_writers() {
        return scene.skip("has_concurrent_writers");
    }
    let meanwhile = async {
        for number in [2, 3] {
            scene.add([scene.job(number)]).await;
            scene.runs(&[number], "a newer job runs while an older one is not committed").await;
        }
    };
    if !scene.hooks.add_slowly(scene.job(1), Box::pin(meanwhile)).await {
        return scene.skip("add_slowly");
    }
    scene.runs(&[1], "a new cursor must search from the start, below every number and time seen").await;
}

pub(super) async fn jobs_finish_commits_result_and_jobs(scene: &Scene) {
    let messages = vec![scene.job(1), scene.job(2), scene.delayed(3, DAY)];
    let Some(id) = finish(scene, &scene.engine, messages).await else { return };
    let record = scene.keys.find(&id).await.expect("a read").expect("a record");
    let State::Completed { response, .. } = record.state else { panic!("the job has not ended") };
    assert_eq!(response, StoredResponse::json(200, &RESULT).expect("JSON"), "the stored response");
    assert_about(scene.depth().await.oldest, Duration::ZERO, "the age of its messages");

    let claim = any_topic();
    let emitted = ids(&scene.claim(&claim).await);
    assert_eq!(emitted.len(), 2, "two of the emitted jobs are due, and one has a `not_before`");
    scene.fail(&claim, &emitted.iter().map(|id| last_failure(*id, 1)).collect::<Vec<_>>()).await;
    for letter in scene.outbox.dead_letters(100).await.expect("a read") {
        assert_eq!(letter.operation, Some(record.operation), "the operation of a dead letter");
    }
    if let Some(found) = find(scene, &emitted).await {
        assert!(found.iter().all(|it| it.operation == Some(record.operation)), "the operation of a message");
        assert_listed_as_found(scene).await;
    }
    scene.outbox.retry_dead_letters(&emitted).await.expect("a write");
    scene.runs(&[1, 2], "the emitted jobs that are due").await;
    scene.elapse(DAY + SLACK).await;
    scene.runs(&[3], "the emitted job whose time has come").await;
}

pub(super) async fn jobs_adding_again_changes_nothing(scene: &Scene) {
    let messages = || (0..3).map(|number| scene.job(number).stable_id()).collect();
    if finish(scene, &scene.engine, messages()).await.is_none() {
        return;
    }
    let claim = any_topic();
    let [failed, dead, published] = ids(&scene.claim(&claim).await).try_into().expect("three jobs");
    scene.fail(&claim, &[failure(failed, 3, 100 * DAY), last_failure(dead, 5)]).await;
    scene.outbox.mark_published(claim.token, &[published], 200 * DAY).await.expect("a write");
    // The key has expired by then, so its work runs again, and emits the same ids.
    scene.elapse(50 * DAY).await;
    finish(scene, &scene.engine, messages()).await;
    scene.drains(&any_topic(), &[], "adding an id again has made its message due").await;
    assert_about(scene.depth().await.oldest, 50 * DAY, "the age counts from the first adding");
    scene.elapse(50 * DAY).await;
    assert_eq!(tries(&scene.claim(&any_topic()).await), [(failed, 3)], "only the failed job comes back");
}

#[cfg(feature = "encryption")]
fn keyring() -> Option<Keyring> {
    Keyring::new(&[7; 32]).ok().map(Keyring::strict)
}

#[cfg(not(feature = "encryption"))]
fn keyring() -> Option<Keyring> {
    None
}

pub(super) async fn jobs_are_sealed_under_encryption(scene: &Scene) {
    let Some(keyring) = keyring() else { return scene.skip("feature encryption") };
    // A store that has a keyring already would open the messages before this case sees them.
    let claim = scene.claim_key(key("jobs", "any")).await;
    if MessageCounter::new(&claim, "").for_outbox(event("t")).1 != event("t") {
        return scene.skip("access below its keyring");
    }
    let engine = Engine::new(Encrypted::new(Arc::clone(&scene.keys), keyring.clone()));
    let sent = scene.job(1).header("tenant", "7").and_then(|it| it.ordered_by("k")).expect("a message");
    if finish(scene, &engine, vec![sent.clone()]).await.is_none() {
        return;
    }
    let stored = scene.claim(&any_topic()).await;
    let is_plain = stored.iter().any(|it| it.payload() == sent.payload() || !it.headers().is_empty());
    assert!(!is_plain, "a message is stored in plain; take it from `MessageCounter::for_outbox`");
    scene.elapse(HOUR).await;
    let relay = Relay::without_publisher(Encrypted::new(Arc::clone(&scene.outbox), keyring));
    patient(relay).job(&scene.payout).pass().await.expect("a pass");
    assert_eq!(scene.take_runs(), [1], "a relay with the keyring opens and runs the job");
}

pub(super) async fn jobs_work_cannot_commit(scene: &Scene) {
    let hooks = Arc::clone(&scene.hooks);
    let message = scene.job(1);
    let has_hook = Arc::new(OnceLock::new());
    let noted = Arc::clone(&has_hook);
    let job: Job<u32, u32> = Job::new(&scene.engine, "order", async move |operation, _| {
        let _ = noted.set(hooks.commit_in_work(operation, message).await);
        Err("the work gives up".into())
    });
    job.run(0_u32, 0).await.expect_err("the job has no result");
    if !has_hook.get().expect("the hook has returned") {
        return scene.skip("commit_in_work");
    }
    scene.runs(&[], "a job is committed without the result of the operation that has queued it").await;
}
