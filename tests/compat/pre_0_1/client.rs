//! The three journals of the old client.

use std::{
    fs::{self, File},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use idem::{
    client::{
        Client, Host, Journal, PostgresJournal, SendError, Sender, Sent, SqliteJournal,
        journal::{Entry, import_log},
    },
    error::{StoreError, StoreErrorKind},
};

use super::{restored, run, seen, texts};

const LOG: &[u8] = include_bytes!("intents.log");

/// A journal whose clock stands still, so that the intents never get too old.
#[derive(Debug)]
struct At<J>(J, SystemTime);

#[async_trait]
impl<J: Journal> Journal for At<J> {
    fn now(&self) -> SystemTime {
        self.1
    }
    async fn add(&self, entry: &Entry) -> Result<bool, StoreError> {
        self.0.add(entry).await
    }
    async fn find(&self, name: &str) -> Result<Option<Entry>, StoreError> {
        self.0.find(name).await
    }
    async fn replace(&self, entry: &Entry, lasting: bool) -> Result<bool, StoreError> {
        self.0.replace(entry, lasting).await
    }
    async fn remove(&self, entry: &Entry) -> Result<bool, StoreError> {
        self.0.remove(entry).await
    }
    async fn unfinished(&self, after: &str, limit: usize) -> Result<Vec<String>, StoreError> {
        self.0.unfinished(after, limit).await
    }
    async fn sweep(&self, before: SystemTime, limit: usize) -> Result<usize, StoreError> {
        self.0.sweep(before, limit).await
    }
}

/// Answers with the headers of the request.
#[derive(Debug)]
struct Echo;

#[async_trait]
impl Sender for Echo {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let lines =
            request.headers().iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
        let answer = Response::builder().header("idempotent-replayed", "false");
        Ok(answer.body(lines.collect::<Vec<_>>().join(", ").into()).unwrap())
    }
}

async fn goes_on(kind: &str, journal: impl Journal) {
    assert_eq!(journal.unfinished("", 10).await.unwrap(), ["bare", "quoted", "unsent"]);
    assert_eq!(journal.find("forgotten").await.unwrap(), None);
    let sent = journal.find("quoted").await.unwrap().unwrap();
    assert_eq!(sent.progress.attempts, 1);
    assert!(sent.is_too_old(sent.recorded_at + Duration::from_hours(24)));
    assert_ne!(sent.encode()[0], 1, "0.1.0 would send an empty key");

    let client = Client::new(At(journal, sent.recorded_at + Duration::from_hours(1)), Echo)
        .host_at("bare.example", Host::stripe().key_header("x-key".parse().unwrap()));
    for name in ["answered", "bare", "quoted", "unsent"] {
        let request = Request::post(format!("https://{name}.example/")).header("x-note", "1");
        let intent = client.record(name, request.body(name).unwrap()).await.unwrap();
        let key = seen(&format!("{kind} key of {name}"));
        assert_eq!(intent.key().as_str(), key);
        let Sent::Answered(answer) = client.send(intent).await.unwrap() else { panic!("{name}") };
        let expected = match name {
            "answered" => "first answer".to_owned(),
            "unsent" => format!("x-note: 1, idempotency-key: {key:?}"),
            _ => seen(&format!("{kind} headers of {name}")),
        };
        assert_eq!(answer.body(), &expected);
    }
    assert_eq!(client.sweep(Duration::from_mins(30)).await.unwrap(), 1);
}

#[tokio::test]
async fn the_sqlite_journal_opens() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("intents.db");
    fs::write(&path, include_bytes!("intents.db")).unwrap();
    let open = || SqliteJournal::open(&path);
    goes_on("sqlite", tokio::try_join!(open(), open(), open()).unwrap().0).await;
}

#[tokio::test]
async fn the_postgres_journal_opens() {
    let (_database, store) = restored().await;
    let open = || PostgresJournal::open(store.pool().clone());
    goes_on("postgres", tokio::try_join!(open(), open(), open()).unwrap().0).await;
}

#[tokio::test]
async fn the_log_is_imported_without_a_write_that_a_crash_cut_short() {
    let folder = tempfile::tempdir().unwrap();
    let (path, log) = (folder.path().join("intents"), [LOG, &LOG[24..60]].concat());
    fs::write(&path, &log).unwrap();
    let refused = SqliteJournal::open(&path).await.unwrap_err();
    assert!(refused.to_string().contains("import_log"), "{refused}");

    let journal = SqliteJournal::open(path.with_extension("db")).await.unwrap();
    let old_process = File::create(path.with_extension("lock")).unwrap();
    old_process.lock().unwrap();
    assert_eq!(import_log(&path, &journal).await.unwrap_err().kind(), StoreErrorKind::Unavailable);
    old_process.unlock().unwrap();
    assert_eq!(import_log(&path, &journal).await.unwrap(), 4);
    assert_eq!(import_log(&path, &journal).await.unwrap(), 0);
    assert_eq!(fs::read(&path).unwrap(), log);
    goes_on("log", journal).await;
}

#[tokio::test]
async fn a_damaged_newer_or_conflicting_log_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("intents");
    let journal = SqliteJournal::open(path.with_extension("db")).await.unwrap();
    let refusal = async |log: &[u8]| {
        fs::write(&path, log).unwrap();
        import_log(&path, &journal).await.unwrap_err()
    };
    for at in (0..LOG.len()).step_by(7) {
        let mut damaged = LOG.to_vec();
        damaged[at] ^= 0x80;
        for log in [&damaged, &LOG[..at]] {
            assert_eq!(refusal(log).await.kind(), StoreErrorKind::Corrupt, "byte {at}");
        }
    }
    let newer = refusal(&[b"idemjrn2", &LOG[8..]].concat()).await.to_string();
    assert!(newer.contains("format 2, and this code reads format 1"), "{newer}");
    assert_eq!(journal.unfinished("", 1).await.unwrap(), [""; 0]);

    let request = Request::post("https://quoted.example/").body("quoted").unwrap();
    drop(Client::new(journal.clone(), Echo).record("quoted", request).await.unwrap());
    assert_eq!(refusal(LOG).await.kind(), StoreErrorKind::Invalid);
}

#[tokio::test]
async fn unknown_and_newer_tables_are_refused_and_stay_as_they_are() {
    let (_database, store) = restored().await;
    let rows = || texts(store.pool(), "SELECT to_jsonb(i)::text FROM idem_intent i ORDER BY name");
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("intents.db");
    for (from, to, theirs) in
        [("sent_until", "format_22 ", "format 22"), ("format_22", "other     ", "no known format")]
    {
        run(store.pool(), &format!("ALTER TABLE idem_intent RENAME {from} TO {to}")).await;
        // SQLite keeps the text of CREATE TABLE, so a name of the same length renames the column.
        let mut file = include_bytes!("intents.db").to_vec();
        let at = file.windows(to.len()).position(|name| name == b"sent_until").unwrap();
        file[at..at + to.len()].copy_from_slice(to.as_bytes());
        fs::write(&path, &file).unwrap();
        let before = rows().await;
        for refused in [
            PostgresJournal::open(store.pool().clone()).await.unwrap_err(),
            SqliteJournal::open(&path).await.unwrap_err(),
        ] {
            assert_eq!(refused.kind(), StoreErrorKind::Invalid);
            assert!(
                refused.to_string().contains(&format!("{theirs}, and this code reads format 1")),
                "{refused}"
            );
        }
        assert_eq!((rows().await, fs::read(&path).unwrap()), (before, file));
    }
}
