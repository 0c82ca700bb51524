//! An error that quotes another error of idem gives only its own advice. Rewording that advice fails these tests.

use std::sync::{Arc, Mutex};

use idem::{
    BoxError, Effect, Engine, Fault, Job, MemoryStore, Operation,
    error::{StoreError, StoreErrorKind},
    store::transaction::Step,
};

/// Runs a job that fails with the text of this error, and checks that its last clause is left out.
async fn assert_advice_is_dropped<F>(fail: impl Fn(Operation) -> F + Clone + Send + Sync + 'static)
where
    F: Future<Output = String> + Send + 'static,
{
    let quoted = Arc::new(Mutex::new(String::new()));
    let shared = Arc::clone(&quoted);
    let job = Job::new(&Engine::new(MemoryStore::new()), "job", move |op, (): ()| {
        let (failing, shared) = (fail(op), Arc::clone(&shared));
        async move {
            let text = failing.await;
            shared.lock().expect("no panic").clone_from(&text);
            Err::<(), BoxError>(format!("<{text}>").into())
        }
    });
    let outer = job.run(1, ()).await.expect_err("it fails").to_string();
    let quoted = quoted.lock().expect("no panic").clone();
    let (cause, _) = quoted.rsplit_once("; ").expect("an advice");
    assert!(outer.contains(&format!("<{cause}>")), "{quoted}\n{outer}");
}

#[tokio::test]
async fn the_advice_of_a_store_is_dropped() {
    for kind in [StoreErrorKind::Unavailable, StoreErrorKind::Unknown] {
        assert_advice_is_dropped(move |_| async move { StoreError::new(kind, "claim").to_string() }).await;
    }
}

#[tokio::test]
async fn the_advice_of_an_effect_and_of_a_read_is_dropped() {
    assert_advice_is_dropped(async |mut op: Operation| {
        let call = async |_| Err::<(), _>(Fault::not_done("refused"));
        op.effect("call", Effect::repeatable(), call).await.expect_err("it fails").to_string()
    })
    .await;
    assert_advice_is_dropped(async |mut op: Operation| {
        let read = async || Err::<(), BoxError>("down".into());
        op.record_with("read", read).await.expect_err("it fails").to_string()
    })
    .await;
}

#[tokio::test]
async fn the_error_of_a_step_is_a_whole_sentence_without_its_advice() {
    let job = Job::new(&Engine::new(MemoryStore::new()), "job", async |mut op: Operation, (): ()| {
        let Step::<()>::Begun(step) = op.join_step("reserve").await? else { unreachable!("it is new") };
        Err::<(), BoxError>(step.not_done("sold out".into()).into())
    });
    let text = job.run(1, ()).await.expect_err("it fails").to_string();
    assert!(text.contains("rolled back, and `Error::downcast` returns its error: sold out"), "{text}");
}

#[tokio::test]
async fn the_advice_of_a_job_is_dropped() {
    assert_advice_is_dropped(async |_| {
        let fails = async |_, (): ()| Err::<(), BoxError>("down".into());
        let error = Job::new(&Engine::new(MemoryStore::new()), "inner", fails).run(1, ()).await;
        error.expect_err("it fails").to_string().replace(": down", "")
    })
    .await;
}
