//! A payment provider over TCP. It can stop at a given point of a call, and it keeps a ledger.

use std::{
    collections::HashMap,
    fmt, io,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use sqlx::PgPool;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    select,
    sync::watch,
    task::{AbortHandle, spawn},
};

use crate::shop::Kind;

/// The point at which the first call stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Connected, nothing sent.
    Connected,
    /// Half of the request sent.
    HalfSent,
    /// Charged, nothing answered.
    Charged,
    /// Half of the answer sent.
    HalfAnswered,
}

impl Stop {
    pub(crate) const ALL: [Self; 4] = [Self::Connected, Self::HalfSent, Self::Charged, Self::HalfAnswered];
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connected => "nothing sent",
            Self::HalfSent => "half of the request sent",
            Self::Charged => "charged and not answered",
            Self::HalfAnswered => "half of the answer sent",
        })
    }
}

/// A call as the provider received it.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) key: String,
    /// The operation's record at that moment: its status, and the time until which it may be repeated.
    pub(crate) record: (String, String),
}

#[derive(Debug, Default)]
struct Books {
    calls: Vec<Call>,
    /// The charges in order. A provider that recognises keys uses `by_key` to find a repeated call.
    charges: Vec<String>,
    by_key: HashMap<String, usize>,
}

#[derive(Debug)]
pub(crate) struct Provider {
    pub(crate) address: SocketAddr,
    books: Arc<Mutex<Books>>,
    stopped: watch::Receiver<bool>,
    goes_on: watch::Sender<bool>,
    serving: AbortHandle,
}

impl Provider {
    /// Starts a provider. Its first call stops at `stop`, if given. The provider reads `records` when a call arrives.
    pub(crate) async fn start(kind: Kind, stop: Option<Stop>, records: PgPool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let books = Arc::new(Mutex::new(Books::default()));
        let (tell, stopped) = watch::channel(false);
        let (goes_on, go_on) = watch::channel(false);
        let mut desk = ProviderState { kind, stop, records, books: Arc::clone(&books), tell, go_on };
        let serving = spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let next = ProviderState { stop: None, ..desk.clone() };
                // The caller may be killed during the call.
                spawn(async move { drop(desk.serve(client).await) });
                desk = next;
            }
        });
        Self { address, books, stopped, goes_on, serving: serving.abort_handle() }
    }

    /// Lets the stopped call continue.
    pub(crate) fn go_on(&self) {
        self.goes_on.send_replace(true);
    }

    /// Waits until a call has stopped at the given point.
    pub(crate) async fn stopped(&self) {
        self.stopped.clone().wait_for(|stopped| *stopped).await.expect("the provider serves");
    }

    pub(crate) fn calls(&self) -> Vec<Call> {
        self.books().calls.clone()
    }

    pub(crate) fn charges(&self) -> Vec<String> {
        self.books().charges.clone()
    }

    fn books(&self) -> std::sync::MutexGuard<'_, Books> {
        self.books.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

#[derive(Clone)]
struct ProviderState {
    kind: Kind,
    stop: Option<Stop>,
    records: PgPool,
    books: Arc<Mutex<Books>>,
    tell: watch::Sender<bool>,
    go_on: watch::Receiver<bool>,
}

impl ProviderState {
    async fn serve(&mut self, client: TcpStream) -> io::Result<()> {
        let mut client = BufReader::new(client);
        self.pause(Stop::Connected, &mut client).await?;
        client.write_all(b"welcome\n").await?;
        let key = line(&mut client).await?;
        let record = sqlx::query_as("SELECT status, repeat_until::text FROM idempotency_key")
            .fetch_one(&self.records)
            .await
            .map_err(io::Error::other)?;
        self.lock().calls.push(Call { key: key.clone(), record });
        self.pause(Stop::HalfSent, &mut client).await?;
        client.write_all(b"go on\n").await?;
        assert_eq!(line(&mut client).await?, "charge");
        let number = self.charge(&key);
        self.pause(Stop::Charged, &mut client).await?;
        client.write_all(b"charge ").await?;
        self.pause(Stop::HalfAnswered, &mut client).await?;
        client.write_all(format!("{number}\n").as_bytes()).await
    }

    /// If the call must stop here, waits until the caller has gone or the test lets the call continue.
    async fn pause(&mut self, here: Stop, client: &mut BufReader<TcpStream>) -> io::Result<()> {
        if self.stop != Some(here) {
            return Ok(());
        }
        self.tell.send_replace(true);
        select! {
            gone = client.fill_buf() => if gone?.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) },
            got = self.go_on.wait_for(|got| *got) => got.map(drop).map_err(io::Error::other),
        }
    }

    fn charge(&self, key: &str) -> usize {
        let mut books = self.lock();
        if let (Kind::Keyed, Some(number)) = (self.kind, books.by_key.get(key)) {
            return *number;
        }
        books.charges.push(key.to_owned());
        let number = books.charges.len();
        books.by_key.insert(key.to_owned(), number);
        number
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Books> {
        self.books.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Charges once. The shop calls this function.
pub(crate) async fn charge(provider: SocketAddr, key: &str) -> io::Result<u64> {
    let mut provider = BufReader::new(TcpStream::connect(provider).await?);
    line(&mut provider).await?;
    provider.write_all(format!("{key}\n").as_bytes()).await?;
    line(&mut provider).await?;
    provider.write_all(b"charge\n").await?;
    let answer = line(&mut provider).await?;
    answer.trim_start_matches("charge ").parse().map_err(io::Error::other)
}

async fn line(peer: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut line = String::new();
    if peer.read_line(&mut line).await? == 0 || !line.ends_with('\n') {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line.trim_end().to_owned())
}
