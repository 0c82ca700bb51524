//! The command on a SQLite file that a service has open.

use std::{assert_matches, time::Duration};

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
    assert!(shown.text.contains("were not stored") && shown.text.contains("store_requests"), "{shown:?}");
    let seen = shown.text.split_whitespace().find(|word| word.contains('@')).expect("a command to paste");
    let said =
        idem(&url, &["answer", seen, "201", "--body=7", "--by=me", "--why=in the ledger", "--yes"]).await;
    assert_eq!(said.code, 0, "{said:?}");
    assert_matches!(send().await, Ok(Answer::Replayed(it)) if it.body() == "7");
    assert!(idem(&url, &["log"]).await.text.contains("in the ledger"));
}

#[tokio::test]
async fn printing_a_migration_changes_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let (file, url) =
        (folder.path().join("shop.db"), format!("sqlite://{}/shop.db", folder.path().display()));
    assert!(idem(&url, &["migrate", "--print"]).await.text.contains("CREATE TABLE idempotency_key"));
    assert_eq!(idem(&format!("{url}?mode=rw"), &["migrate", "--print"]).await.code, 1);
    assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 0);
    std::fs::write(&file, "").unwrap();
    assert!(idem(&url, &["migrate", "--print"]).await.text.contains("CREATE TABLE idempotency_key"));
    assert_eq!(file.metadata().unwrap().len(), 0);
    idem(&url, &["migrate"]).await;
    assert!(!idem(&url, &["migrate", "--print"]).await.text.contains("CREATE TABLE"));
}

#[tokio::test]
async fn a_backup_is_whole_and_private_and_only_damage_advises_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    let url = |name| format!("sqlite://{}/{name}", folder.path().display());
    let store = SqliteStore::connect(&url("shop.db")).await.unwrap();
    store.migrate().await.unwrap();
    let orders = "CREATE TABLE orders (item); INSERT INTO orders VALUES ('a book')";
    sqlx::raw_sql(orders).execute(store.pool()).await.unwrap();
    let copy = folder.path().join("it's a copy.db");
    let backup = async || idem(&url("shop.db"), &["backup", copy.to_str().unwrap()]).await;
    let said = backup().await;
    assert_eq!(said.code, 0, "{said:?}");
    assert!(backup().await.error.contains("it exists"));
    let reserved = folder.path().join("shop.db-leases");
    assert!(idem(&url("shop.db"), &["backup", reserved.to_str().unwrap()]).await.error.contains("itself"));
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&copy.metadata().unwrap()) & 0o777, 0o600);
    let mut bytes = std::fs::read(&copy).unwrap();
    assert!(String::from_utf8_lossy(&bytes).contains("a book"));
    assert!(idem(&url("it's a copy.db"), &["check"]).await.text.contains("fit for keys"));

    bytes[4096..8192].fill(0xff);
    std::fs::write(folder.path().join("damaged.db"), bytes).unwrap();
    assert!(idem(&url("damaged.db"), &["check"]).await.error.contains("restore a backup"));
    let error = SqliteStore::connect(&url("damaged.db")).await.unwrap_err().to_string();
    assert!(error.contains("idem check") && !error.contains("restore"), "{error}");
}
