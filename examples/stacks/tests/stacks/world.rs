//! A service in a process of its own, with its database, its provider and its clients.

use std::{collections::BTreeSet, process::Stdio, time::Duration};

use idem_test_support::{Database, Proxy, elapse, postgres};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::{TcpListener, TcpStream},
    process::{Child, ChildStdout, Command},
    time::{sleep, timeout},
};

use crate::harness::{column, plain};

pub const TRACE: &str = "0123456789abcdef0123456789abcdef";

pub struct World {
    stack: &'static str,
    pub protocol: &'static str,
    pub service: Service,
    /// The test plays the provider, which charges once for each key. A call that it does not take hangs.
    provider: TcpListener,
    charges: BTreeSet<String>,
    pub proxy: Proxy,
    pub database: Database,
}

pub struct Service {
    pub process: Child,
    pub address: String,
    pub output: Lines<BufReader<ChildStdout>>,
}

/// A call that has charged, and waits for its answer.
pub struct Call(TcpStream, usize);

impl Call {
    pub async fn answer(mut self) {
        self.0.write_all(format!("ch_{}\n", self.1).as_bytes()).await.unwrap();
    }
}

pub async fn in_time<T>(what: impl Future<Output = T>) -> T {
    timeout(Duration::from_mins(2), what).await.expect("it ends")
}

pub async fn answers(client: Child) -> Vec<String> {
    let output = in_time(client.wait_with_output()).await.unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap().lines().map(Into::into).collect()
}

fn spawn(command: &mut Command) -> Child {
    command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
}

impl Service {
    async fn start(stack: &str, url: &str, provider: &TcpListener) -> Self {
        let provider = provider.local_addr().unwrap().to_string();
        let mut process =
            spawn(Command::new(env!("CARGO_BIN_EXE_stacks")).args([stack, plain(url), &provider]));
        let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, address: in_time(output.next_line()).await.unwrap().expect("an address"), output }
    }
}

impl World {
    pub async fn of(stack: &'static str) -> Self {
        let (database, proxy) = (postgres().database().await, Proxy::to(postgres().addr()).await);
        let provider = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let service = Service::start(stack, &proxy.url(&database), &provider).await;
        let protocol = if stack.starts_with("tonic") { "grpc" } else { "http" };
        Self { stack, protocol, service, provider, charges: BTreeSet::new(), proxy, database }
    }

    pub fn send(&self, item: &str, copies: usize, keys: &[&str]) -> Child {
        let mut client = Command::new("python3");
        client.args(["-B", "client.py", self.protocol, &self.service.address, item, &copies.to_string()]);
        client.env("TRACEPARENT", format!("00-{TRACE}-0123456789abcdef-01")).env("TRACESTATE", "shop=1");
        spawn(client.args(keys))
    }

    pub fn order(&self) -> Child {
        self.send("a book", 1, &["order-1"])
    }

    pub async fn call(&mut self) -> Call {
        let (mut stream, _) = in_time(self.provider.accept()).await.unwrap();
        self.charges.insert(BufReader::new(&mut stream).lines().next_line().await.unwrap().unwrap());
        Call(stream, self.charges.len())
    }

    /// Sends SIGKILL in the provider's call, lets time pass, and starts the service again.
    pub async fn crash(&mut self, pause: Duration) {
        let mut client = self.order();
        let _unanswered = self.call().await;
        client.kill().await.unwrap();
        self.restart(pause).await;
    }

    pub async fn restart(&mut self, pause: Duration) {
        self.service.process.kill().await.unwrap();
        elapse(&self.database.pool(1).await, "idempotency_key", pause).await;
        self.service = Service::start(self.stack, &self.proxy.url(&self.database), &self.provider).await;
    }

    /// Each service commits its message with its response.
    pub async fn until_emitted(&self) {
        in_time(async {
            while column(&self.database, "TABLE idempotency_key_outbox").await.is_empty() {
                sleep(Duration::from_millis(50)).await;
            }
        })
        .await;
    }

    /// A retry is a replay, and there is one charge, one row and one message.
    pub async fn assert_once(&self) {
        assert_eq!(answers(self.order()).await, ["OK true ch_1"]);
        assert!(timeout(Duration::ZERO, self.provider.accept()).await.is_err(), "a further call");
        assert_eq!(self.charges.len(), 1);
        assert_eq!(column(&self.database, "SELECT charge FROM orders").await, ["ch_1"]);
        assert_eq!(column(&self.database, "TABLE idempotency_key_outbox").await.len(), 1);
    }
}
