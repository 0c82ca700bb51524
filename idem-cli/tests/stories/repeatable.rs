//! What `docs/guides/first-step.md` says about the command.

use std::{future::pending, time::Duration};

use idem::{
    BoxError, Engine, Fingerprint, KeyId, Operation, Policy, Scope,
    admin::{self, Admin as _, Decided},
    encryption::Keyring,
    engine::Completed,
    worker::Worker,
};
use idem_sqlite::SqliteStore;
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::idem;

const CHECK: [&str; 3] = ["--check", "--overdue", "1h"];

fn id() -> KeyId {
    KeyId::new(Scope::new(7).expect("a scope"), "order-1".parse().expect("a key"))
}

/// Returns a store with a run that has died two hours ago, after or before its handler has started.
async fn crashed(folder: &TempDir, has_started: bool, keyring: Option<Keyring>) -> (SqliteStore, String) {
    let url = format!("sqlite://{}/keys.db", folder.path().display());
    let store = SqliteStore::connect(&url).await.expect("a store");
    store.migrate().await.expect("tables");
    let store = keyring.into_iter().fold(store, SqliteStore::__with_keyring);
    let engine = Engine::new(store.clone());
    let (hang, hangs) = oneshot::channel();
    let work = async move |mut op: Operation| -> Result<Completed, BoxError> {
        if has_started {
            op.repeatable().await?;
        }
        _ = hang.send(());
        pending().await
    };
    let policy = Policy::default();
    let stop = async {
        hangs.await.expect("the work runs");
        engine.drain(Duration::ZERO).await;
    };
    let (ended, ()) = tokio::join!(engine.run(id(), Fingerprint::of("x").finish(), &policy, work), stop);
    assert!(ended.is_err());
    store.__elapse(Duration::from_hours(2)).await.expect("time passes");
    (store, url)
}

#[tokio::test]
async fn a_crash_of_the_handler_raises_no_lasting_alarm_and_may_have_called() {
    let folder = tempfile::tempdir().unwrap();
    let (store, url) = crashed(&folder, true, None).await;
    let shown = idem(&url, &["show", "order-1"]).await.text;
    assert!(shown.contains("is abandoned") && !shown.contains("nothing"), "{shown}");

    Worker::new(&store).pass().await.unwrap();
    let shown = idem(&url, &["show", "order-1"]).await.text;
    assert!(shown.contains("may have been made") && !shown.contains("nothing"), "{shown}");
    assert!(idem(&url, &["list", "--state", "needs_retry"]).await.text.contains(&id().name()));
    store.__elapse(Duration::from_hours(2)).await.unwrap();
    assert_eq!(idem(&url, &CHECK).await.code, 0);
}

#[tokio::test]
async fn a_crash_before_the_handler_is_listed_until_it_is_answered() {
    let folder = tempfile::tempdir().unwrap();
    let (store, url) = crashed(&folder, false, None).await;
    Worker::new(&store).pass().await.unwrap();
    assert_eq!(idem(&url, &CHECK).await.code, 5);

    let name = id().name();
    assert!(idem(&url, &["doubts", "--all"]).await.text.contains(&name));
    let shown = idem(&url, &["show", &name]).await.text;
    let seen = shown.split_whitespace().find(|word| word.contains('@')).expect("a version");
    let said = idem(&url, &["answer", seen, "410", "--why", "never retried", "--by=me", "--yes"]).await;
    assert_eq!(said.code, 0, "{said:?}");
    assert_eq!(idem(&url, &CHECK).await.code, 0);
}

#[tokio::test]
async fn a_sealed_record_shows_no_provider_key_since_the_handler_has_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let (store, url) = crashed(&folder, true, Some(Keyring::new(&[7; 32]).unwrap())).await;
    let record = store.find(&id()).await.unwrap().unwrap();
    admin::stop(&store, &record, &Decided::new("me", "to look at it").unwrap()).await.unwrap();
    store.__elapse(Duration::from_hours(2)).await.unwrap();
    let shown = idem(&url, &["show", "order-1"]).await.text;
    assert!(shown.contains("search by order") && !shown.contains("idempotency key, it was"), "{shown}");
}
