//! Tests the client with a simulated wire and paused time.

#![expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]

mod accounts;
mod adapters;
mod age;
mod answers;
mod edges;
mod fuzz;
mod locks;
mod refusals;
mod secrets;
mod status;
mod wire;

use std::time::Duration;

use http::Request;
use idem_client::{Client, Draft, Intent, Intents, Sent, SqliteJournal};
use tempfile::TempDir;

use wire::Wire;

/// A client with its own journal, and the wire to which it sends.
struct Rig {
    client: Client,
    wire: Wire,
    folder: TempDir,
}

impl Rig {
    async fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let wire = Wire::default();
        Self { client: open(&folder, &wire).await, wire, folder }
    }

    /// Ends the process, and starts a new one.
    async fn restart(self) -> Self {
        let Self { client, wire, folder } = self;
        drop(client);
        Self { client: open(&folder, &wire).await, wire, folder }
    }

    fn with(self, change: impl FnOnce(Client) -> Client) -> Self {
        Self { client: change(self.client), ..self }
    }

    /// The intents that a new process sends.
    async fn unfinished(&self) -> Vec<Intent> {
        all(self.client.unfinished()).await
    }

    async fn charge(&self) -> Intent {
        self.client.record("charge order 42", draft()).await.expect("recorded")
    }

    async fn send(&self) -> Sent {
        self.client.send(self.charge().await).await.expect("sent")
    }

    /// Sends the intent, and returns the status of the answer.
    async fn answer(&self) -> u16 {
        match self.send().await {
            Sent::Answered(answer) => answer.status(),
            Sent::Unknown(intent) => panic!("no answer: {:?}", intent.doubt()),
        }
    }

    /// Sends the intent, and returns it without an answer.
    async fn unknown(&self) -> Intent {
        match self.send().await {
            Sent::Answered(answer) => panic!("answered {}", answer.status()),
            Sent::Unknown(intent) => intent,
        }
    }
}

async fn all(mut intents: Intents) -> Vec<Intent> {
    let mut all = Vec::new();
    while let Some(intent) = intents.next().await.expect("listed") {
        all.push(intent);
    }
    all
}

async fn open(folder: &TempDir, wire: &Wire) -> Client {
    let journal = SqliteJournal::open(folder.path().join("intents.db")).await.expect("it opens");
    Client::new(journal, wire.clone())
}

fn draft() -> Draft {
    let request = Request::post("https://shop.example/charges").header("content-type", "application/json");
    Draft::new(request.body(r#"{"amount":1000}"#).expect("a request"))
}

const SECOND: Duration = Duration::from_secs(1);
