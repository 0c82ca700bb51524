//! Starts this test program again as a server, and talks to it.

use std::{env, process::Stdio};

use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
};

use crate::bank::http_client;

pub(crate) const SETTINGS: &str = "SWITCH_SETTINGS";
/// Precedes the address in the server's output.
pub(crate) const LISTENING: &str = "listening on ";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Release {
    ByHand,
    Service,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) database: String,
    pub(crate) bank: String,
}

pub(crate) struct Process {
    child: Child,
    address: String,
    client: reqwest::Client,
}

impl Process {
    pub(crate) async fn start(test: &str, release: Release, settings: &Settings) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--ignored", "--nocapture", "--exact", test]);
        command.env(SETTINGS, serde_json::to_string(&(release, settings)).unwrap());
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        while let Some(line) = lines.next_line().await.unwrap() {
            if let Some((_, address)) = line.split_once(LISTENING) {
                return Self { child, address: address.to_owned(), client: http_client() };
            }
        }
        panic!("the release {release:?} has not started");
    }

    /// All members use the same key, so only the scope keeps their requests apart.
    pub(crate) fn request(&self, path: &str, member: &str) -> reqwest::RequestBuilder {
        let request = self.client.post(format!("http://{}{path}", self.address));
        request.header("authorization", member).header("idempotency-key", "k1")
    }

    /// Returns the body of the response, which has to be a success.
    pub(crate) async fn post(&self, path: &str, member: &str) -> String {
        let response = self.request(path, member).send().await.unwrap();
        assert!(response.status().is_success(), "{path} for {member}: {}", response.status());
        response.text().await.unwrap()
    }

    /// Sends SIGKILL.
    pub(crate) async fn kill(mut self) {
        assert!(self.child.try_wait().unwrap().is_none(), "the server has ended by itself");
        self.child.kill().await.unwrap();
    }

    /// Closes the server's input, at which it stops and drains.
    pub(crate) async fn stop(mut self) {
        drop(self.child.stdin.take());
        assert!(self.child.wait().await.unwrap().success());
    }
}
