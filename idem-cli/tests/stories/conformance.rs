//! `idem conformance` runs to its end, and leaves nothing behind.

use super::{Said, World, fs, idem};

fn all_promises_hold(said: &Said) {
    let all = idem_conformance::cases().len();
    assert_eq!(
        (said.code, said.text.trim()),
        (0, &*format!("{all} of {all} promises hold.")),
        "{}",
        said.error
    );
    assert_eq!(said.error.lines().filter(|line| line.starts_with("ok ")).count(), all);
    assert!(!said.error.contains("skipped, since"), "{}", said.error);
}

#[tokio::test]
#[ignore = "repeats the suite: `tests/verification/run conformance`"]
async fn every_promise_holds_on_sqlite() {
    let folder = tempfile::tempdir().unwrap();
    all_promises_hold(
        &idem(&format!("sqlite://{}/shop.db", folder.path().display()), &["conformance"]).await,
    );
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
}

#[tokio::test]
#[ignore = "repeats the suite: `tests/verification/run conformance`"]
async fn every_promise_holds_on_postgres() {
    let world = World::new().await;
    all_promises_hold(&world.idem(&["conformance"]).await);
    assert_eq!(super::bench::trial_schemas(&world).await, 0);
}
