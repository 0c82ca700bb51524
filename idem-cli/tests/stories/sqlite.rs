//! The command on a SQLite file that a service has open.

use std::time::Duration;

use idem::{
    BoxError, Engine, Fingerprint, KeyId, Operation, Policy, Scope,
    engine::{Answer, Completed},
};
use idem_sqlite::SqliteStore;

use crate::idem;

#[tokio::test]
async fn a_doubt_in_a_file_is_found_and_answered() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    let wrong = idem(&url, &["doubts"]).await;
    assert!(wrong.code == 1 && wrong.error.contains("cannot open"), "{wrong:?}");
    let file = std::fs::File::create(folder.path().join("shop.db")).unwrap();
    assert!(idem(&url, &["check"]).await.error.contains("tables are missing"));
    assert_eq!(file.metadata().unwrap().len(), 0, "a wrong file is not changed");
    drop(file);
    for command in ["migrate", "check", "sweep", "outbox"] {
        let said = idem(&url, &[command]).await;
        assert_eq!(said.code, 0, "{said:?}");
    }
    let store = SqliteStore::connect(&url).await.unwrap();
    let send = async || {
        let id = KeyId::new(Scope::new(7).unwrap(), "order-1".parse().unwrap());
        let work = async |mut op: Operation| {
            op.at_most_once().await?;
            Err::<Completed, BoxError>("the gateway is silent".into())
        };
        Engine::new(store.clone()).run(id, Fingerprint::of("x").finish(), &Policy::default(), work).await
    };
    assert!(send().await.is_err());
    store.__elapse(Duration::from_hours(1)).await.unwrap();
    assert_eq!(idem(&url, &["--check"]).await.code, 5);
    let shown = idem(&url, &["show", "order-1"]).await;
    let seen = shown.text.split_whitespace().find(|word| word.contains('@')).expect("a command to paste");
    let said =
        idem(&url, &["answer", seen, "201", "--body=7", "--by=me", "--why=in the ledger", "--yes"]).await;
    assert_eq!(said.code, 0, "{said:?}");
    assert!(matches!(send().await, Ok(Answer::Replayed(it)) if it.body() == "7"));
    assert!(idem(&url, &["log"]).await.text.contains("in the ledger"));
}
