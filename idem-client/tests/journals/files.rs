//! The file of a `SQLite` journal: who reads it, and what survives damage.

use std::{fs, path::Path, time::Duration};

use http::Request;
use idem_client::{
    Draft, Host, Journal as _, Key, SqliteJournal, StoredResponse,
    journal::{Entry, LockOutcome, now},
};
use idem_core::error::StoreErrorKind;

fn entry(name: &str) -> Entry {
    let draft = Draft::new(Request::post("https://a.example/").body("a body").expect("a request"));
    let key: Key = format!("key of {name}").parse().expect("a key");
    Entry::new(name, key, draft, &Host::idem(), now())
}

#[cfg(unix)]
#[tokio::test]
async fn only_the_owner_can_read_the_files() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = crate::folder();
    let journal = SqliteJournal::open(folder.path().join("intents.db")).await.expect("it opens");
    assert!(journal.add(&entry("a")).await.expect("added"));
    let files: Vec<_> =
        fs::read_dir(folder.path()).expect("a folder").map(|file| file.expect("a file")).collect();
    assert_eq!(files.len(), 3, "the database, its log and its index");
    for file in files {
        assert_eq!(file.metadata().expect("there").permissions().mode() & 0o777, 0o600, "{file:?}");
    }
}

#[tokio::test]
async fn a_file_that_was_emptied_is_no_new_journal() {
    let folder = crate::folder();
    let path = folder.path().join("intents.db");
    for contents in [&b""[..], b"no database"] {
        fs::write(&path, contents).expect("written");
        let refused = SqliteJournal::open(&path).await.expect_err("every name would get a new key");
        let is_known = matches!(refused.kind(), StoreErrorKind::Corrupt | StoreErrorKind::Unavailable);
        assert!(is_known, "{refused}");
        assert_eq!(fs::read(&path).expect("there"), contents, "nothing was changed");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_journal_whose_file_was_deleted_records_nothing_more() {
    for name in ["intents.db", "intents.db-wal"] {
        let folder = crate::folder();
        let journal = SqliteJournal::open(folder.path().join("intents.db")).await.expect("it opens");
        assert!(journal.add(&entry("a")).await.expect("added"));
        assert!(journal.find("a").await.expect("found").is_some());
        fs::remove_file(folder.path().join(name)).expect("deleted");
        let refused = journal.add(&entry("b")).await.expect_err("the next process would not see it");
        assert_eq!(refused.kind(), StoreErrorKind::Unavailable, "{name}");
    }
}

#[tokio::test]
async fn two_processes_that_create_a_journal_share_it() {
    for _ in 0..20 {
        let folder = crate::folder();
        let path = folder.path().join("intents.db");
        let (one, other) = tokio::join!(SqliteJournal::open(&path), SqliteJournal::open(&path));
        let (one, other) = (one.expect("it opens"), other.expect("it opens"));
        assert!(one.add(&entry("a")).await.expect("added"));
        assert!(!other.add(&entry("a")).await.expect("refused"), "the name has its key");
    }
}

/// After a loss of power, the disk has all that was written before the last wait for it, and any part of the rest.
#[tokio::test]
async fn a_loss_of_power_takes_no_intent_that_was_recorded() {
    let folder = crate::folder();
    let path = folder.path().join("intents.db");
    let log = |path: &Path| path.with_extension("db-wal");
    let journal = SqliteJournal::open(&path).await.expect("it opens");
    let (first, second) = (entry("a"), entry("b"));
    assert!(journal.add(&first).await.expect("added"));
    assert!(journal.add(&second).await.expect("added"));
    let on_disk = fs::read(log(&path)).expect("a log").len();
    // The answer does not wait for the disk.
    let LockOutcome::Locked(begun) = second.begin(now(), Duration::ZERO) else { panic!("it is free") };
    assert!(journal.replace(&begun, false).await.expect("written"));
    let answer = StoredResponse::new(201, "done").expect("a status");
    assert!(journal.replace(&begun.answered(now(), answer), false).await.expect("written"));
    let written = fs::read(log(&path)).expect("a log");
    assert!(written.len() > on_disk);

    for end in (on_disk..=written.len()).step_by(97) {
        for rest in [0, 0xa5] {
            let after = folder.path().join(format!("{end}-{rest}.db"));
            fs::copy(&path, &after).expect("copied");
            let mut left = written.clone();
            left[end..].fill(rest);
            fs::write(log(&after), left).expect("written");
            let journal = SqliteJournal::open(&after).await.expect("it opens");
            assert_eq!(journal.find("a").await.expect("found"), Some(first.clone()), "{end}");
            let there = journal.find("b").await.expect("found").expect("it was recorded");
            assert_eq!(there.key, second.key);
        }
    }
}

/// A backup, as the manual makes it, of a journal with the intents `0` to `99`.
async fn backup(folder: &Path) -> std::path::PathBuf {
    let (path, copy) = (folder.join("intents.db"), folder.join("copy.db"));
    let journal = SqliteJournal::open(&path).await.expect("it opens");
    let add = async |name: u8| journal.add(&entry(&name.to_string())).await.expect("added");
    futures_util::future::join_all((0..100).map(add)).await;
    let file = rusqlite::Connection::open(path).expect("it opens");
    file.execute("VACUUM INTO ?1", [copy.to_str()]).expect("copied");
    copy
}

#[tokio::test]
async fn a_restored_backup_gets_its_log_back() {
    let folder = crate::folder();
    let copy = backup(folder.path()).await;
    let (one, other) = tokio::join!(SqliteJournal::open(&copy), SqliteJournal::open(&copy));
    let (one, other) = (one.expect("it opens"), other.expect("it opens"));
    assert!(one.add(&entry("new")).await.expect("added"));
    assert_eq!(other.unfinished("", 1000).await.expect("listed").len(), 101);
    assert!(copy.with_extension("db-wal").metadata().expect("a log").len() > 0);
}

#[tokio::test]
async fn a_file_that_was_cut_is_corrupt_with_one_piece_of_advice() {
    let folder = crate::folder();
    let whole = fs::read(backup(folder.path()).await).expect("read");
    for end in (512..whole.len()).step_by(512).chain([whole.len() - 1]) {
        let path = folder.path().join(format!("{end}.db"));
        fs::write(&path, &whole[..end]).expect("written");
        let error = SqliteJournal::open(&path).await.expect_err("intents are missing");
        assert_eq!(error.kind(), StoreErrorKind::Corrupt, "{end}: {error}");
        let text = idem_client::Error::from(error).to_string();
        assert!(text.contains("restore it") && !text.contains("again") && !text.contains("retry"), "{text}");
        assert_eq!(fs::read(&path).expect("there"), whole[..end]);
    }
}
