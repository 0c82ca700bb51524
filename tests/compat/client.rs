//! The client's journals: the checkout sends what a release left open, under the same keys.

use std::{
    fs,
    future::pending,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use idem::{
    client::{
        Client, Draft, Host, Journal, PostgresJournal, Retry, SendError, Sender, Sent, SqliteJournal,
        journal::Entry, retry::Failed,
    },
    error::StoreError,
};
use tokio::sync::Notify;

use crate::release::{Release, Snapshot};

const INTENTS: [&str; 4] = ["unsent", "answered", "broken", "killed"];
const WRITTEN_AT: Duration = Duration::from_hours(480_000);

#[tokio::test]
async fn open_intents_are_sent_under_their_keys_and_answered_ones_are_not_sent() {
    for release in Release::all() {
        let (folder, mut seen) = (tempfile::tempdir().unwrap(), Snapshot::default());
        let file = folder.path().join("intents.db");
        fs::copy(release.folder.join("intents.db"), &file).unwrap();
        resume("sqlite", SqliteJournal::open(file).await.unwrap(), &mut seen).await;
        let database = release.restore().await;
        resume("postgres", PostgresJournal::open(database.pool(2).await).await.unwrap(), &mut seen).await;
        release.compare("client.txt", &seen);
    }
}

pub(crate) async fn write(journal: impl Journal) {
    let wire = Wire { is_faulty: true, ..Wire::default() };
    let client = client(journal, WRITTEN_AT, &wire);
    for name in INTENTS {
        let intent = client.record(name, draft(name)).await.unwrap();
        if name != "unsent" {
            tokio::select! {
                sent = client.send(intent) => assert_eq!(matches!(sent.unwrap(), Sent::Answered(_)), name == "answered"),
                () = wire.crashed.notified() => {}
            }
        }
    }
}

async fn resume(kind: &str, journal: impl Journal, seen: &mut Snapshot) {
    seen.add(format!("{kind} unfinished"), journal.unfinished("", 10).await.unwrap().join(" "));
    let wire = Wire::default();
    let client = client(journal, WRITTEN_AT + Duration::from_hours(1), &wire);
    for name in INTENTS {
        let intent = client.record(name, draft(name)).await.unwrap();
        seen.add(format!("{kind} {name} attempts"), intent.attempts());
        let Sent::Answered(it) = client.send(intent).await.unwrap() else { panic!("{name} has no answer") };
        seen.add(format!("{kind} {name} answer"), format!("{:?}", (it.status(), it.headers(), it.body())));
        seen.add(
            format!("{kind} {name} sent"),
            format!("[{}]", wire.sent.lock().unwrap().split_off(0).join(", ")),
        );
    }
}

pub(crate) fn draft(name: &str) -> Draft {
    let request =
        Request::post(format!("https://shop.example/{name}?a=1")).header("content-type", "text/plain");
    Draft::new(request.body(&b"\x00\xffa book"[..]).unwrap())
}

fn client(journal: impl Journal, time: Duration, wire: &Wire) -> Client {
    // An intent also ages by the uptime of the machine that wrote it.
    let host = Host::idem().retention(Duration::from_hours(24 * 3650));
    let journal = Stopped(Box::new(journal), UNIX_EPOCH + time);
    Client::new(journal, wire.clone()).host(host).retry(Retry::default().failures(1))
}

#[derive(Clone, Debug, Default)]
struct Wire {
    is_faulty: bool,
    crashed: Arc<Notify>,
    sent: Arc<Mutex<Vec<String>>>,
}

#[async_trait]
impl Sender for Wire {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let [key, kind] =
            ["idempotency-key", "content-type"].map(|it| request.headers()[it].to_str().unwrap());
        let line = format!("{} {} {key} {kind} {:?}", request.method(), request.uri(), request.body());
        self.sent.lock().unwrap().push(line);
        match request.uri().path() {
            "/broken" if self.is_faulty => Err(SendError::new(Failed::Broken, "reset")),
            "/killed" if self.is_faulty => {
                self.crashed.notify_one();
                pending().await
            }
            _ => {
                let answer = Response::builder().status(201).header("idempotent-replayed", "false");
                let body = if self.is_faulty { "before" } else { "after" };
                Ok(answer.header("location", "/order/7").body(body.into()).unwrap())
            }
        }
    }
}

/// A journal whose clock stands still, so that the date of the test does not matter.
#[derive(Debug)]
struct Stopped(Box<dyn Journal>, SystemTime);

#[async_trait]
impl Journal for Stopped {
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

    async fn sweep(&self, answered_before: SystemTime, limit: usize) -> Result<usize, StoreError> {
        self.0.sweep(answered_before, limit).await
    }
}
