//! The same file through a store in another process.

use std::{path::PathBuf, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use idem_core::{
    KeyId, KeyStore, StoredResponse,
    admin::{Admin, Decided, Decision, LoggedDecision, Stuck},
    error::StoreError,
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint, Repeat},
};
use idem_sqlite::SqliteStore;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{UnixListener, UnixStream},
    process::Child,
};

use crate::{
    rig::{Rig, inherited},
    wire::{Wire, get, put},
};

type Result<T> = std::result::Result<T, StoreError>;

#[derive(Debug)]
pub(crate) struct Remote {
    socket: PathBuf,
    _process: Child,
}

impl Remote {
    pub(crate) async fn start(rig: &Rig) -> Self {
        let socket = rig.file("-s");
        let mut process = rig.process("remote::server").env("IDEM_TEST_SOCKET", &socket).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.as_mut().unwrap()).lines();
        while !lines.next_line().await.unwrap().unwrap().ends_with("ready") {}
        Self { socket, _process: process }
    }

    async fn call<T: Wire>(&self, name: &str, arguments: Vec<u8>) -> Result<T> {
        let mut stream = UnixStream::connect(&self.socket).await.unwrap();
        send(&mut stream, &[name.to_owned().put(), arguments].concat()).await.unwrap();
        get(&mut receive(&mut stream).await.unwrap())
    }
}

async fn send(stream: &mut UnixStream, bytes: &[u8]) -> std::io::Result<()> {
    stream.write_all(&Bytes::copy_from_slice(bytes).put()).await
}

async fn receive(stream: &mut UnixStream) -> std::io::Result<Bytes> {
    let mut len = [0; size_of::<usize>()];
    stream.read_exact(&mut len).await?;
    let mut bytes = vec![0; usize::from_be_bytes(len)];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes.into())
}

#[tokio::test]
#[ignore = "the second process of other tests"]
async fn server() {
    let store = inherited().await;
    let listener = UnixListener::bind(std::env::var("IDEM_TEST_SOCKET").unwrap()).unwrap();
    println!("ready");
    loop {
        tokio::spawn(serve(store.clone(), listener.accept().await.unwrap().0));
    }
}

async fn serve(store: SqliteStore, mut stream: UnixStream) -> std::io::Result<()> {
    let b = &mut receive(&mut stream).await?;
    let answer = match &*get::<String>(b) {
        "claim" => store.claim(&get(b)).await.put(),
        "look" => store.look(&get(b)).await.put(),
        "renew" => store.renew(&get(b), get(b)).await.put(),
        "checkpoint" => store.checkpoint(&get(b), &get(b), get(b)).await.put(),
        "complete" => store.complete(&get(b), &get(b), get(b)).await.put(),
        "release" => store.release(&get(b), get(b)).await.put(),
        "sweep" => store.sweep(get(b)).await.put(),
        "stuck" => store.stuck(get(b)).await.put(),
        "find" => store.find(&get(b)).await.put(),
        "resolve" => store.resolve(&get(b), &get(b), &get(b), get(b)).await.put(),
        "decisions" => store.decisions(&get(b)).await.put(),
        other => panic!("no call {other}"),
    };
    send(&mut stream, &answer).await
}

#[async_trait]
impl KeyStore for Remote {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome> {
        self.call("claim", put!(request)).await
    }
    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>> {
        self.call("look", put!(request)).await
    }
    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<()> {
        self.call("renew", put!(claim, lease)).await
    }
    async fn checkpoint(&self, claim: &Claim, point: &RecoveryPoint, repeat: Repeat) -> Result<()> {
        self.call("checkpoint", put!(claim, point, repeat)).await
    }
    async fn complete(&self, claim: &Claim, response: &StoredResponse, retention: Duration) -> Result<()> {
        self.call("complete", put!(claim, response, retention)).await
    }
    async fn release(&self, claim: &Claim, retention: Duration) -> Result<()> {
        self.call("release", put!(claim, retention)).await
    }
    async fn ended(&self, _: &Claim) {}
}

#[async_trait]
impl Admin for Remote {
    async fn sweep(&self, limit: u32) -> Result<u64> {
        self.call("sweep", put!(limit)).await
    }
    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>> {
        self.call("stuck", put!(limit)).await
    }
    async fn find(&self, id: &KeyId) -> Result<Option<Record>> {
        self.call("find", put!(id)).await
    }
    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        by: &Decided,
        retention: Duration,
    ) -> Result<()> {
        self.call("resolve", put!(seen, decision, by, retention)).await
    }
    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>> {
        self.call("decisions", put!(id)).await
    }
}
