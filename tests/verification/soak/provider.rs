//! A payment provider with a ledger, and its client. A line of text is a call, and a line is its answer.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use idem::BoxError;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    sync::Mutex,
    task::JoinSet,
};

/// The key of a call that the provider cannot recognise again.
pub(crate) const NO_KEY: &str = "-";

/// The keys of the charges for each item.
type Ledger = Arc<Mutex<HashMap<String, Vec<String>>>>;

#[derive(Clone, Copy)]
pub(crate) struct Provider {
    port: u16,
}

impl Provider {
    pub(crate) fn at(port: u16) -> Self {
        Self { port }
    }

    pub(crate) async fn charge(self, item: &str, key: &str) -> io::Result<String> {
        self.call(&format!("charge {item} {key}\n")).await
    }

    pub(crate) async fn find(self, item: &str) -> io::Result<Option<String>> {
        Ok(Some(self.call(&format!("find {item}\n")).await?).filter(|charge| !charge.is_empty()))
    }

    async fn call(self, line: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.write_all(line.as_bytes()).await?;
        BufReader::new(stream).lines().next_line().await?.ok_or(io::ErrorKind::UnexpectedEof.into())
    }
}

pub(crate) async fn serve() -> Result<(), BoxError> {
    let (listener, ledger, mut calls) = (crate::listen().await?, Ledger::default(), JoinSet::new());
    loop {
        calls.spawn(answer(listener.accept().await?.0, Arc::clone(&ledger)));
        while calls.try_join_next().is_some() {}
    }
}

async fn answer(mut stream: TcpStream, ledger: Ledger) -> io::Result<()> {
    let line = BufReader::new(&mut stream).lines().next_line().await?.unwrap_or_default();
    let mut ledger = ledger.lock().await;
    let answer = match line.split(' ').collect::<Vec<_>>()[..] {
        ["charge", item, key] => {
            let keys = ledger.entry(item.to_owned()).or_default();
            if key == NO_KEY || !keys.iter().any(|known| known == key) {
                keys.push(key.to_owned());
                if item.contains("-lost") {
                    return Ok(());
                }
            }
            format!("ch_{key}")
        }
        ["find", item] => {
            ledger.get(item).and_then(|keys| Some(format!("ch_{}", keys.first()?))).unwrap_or_default()
        }
        ["ledger"] => serde_json::to_string(&*ledger)?,
        _ => return Err(io::ErrorKind::InvalidData.into()),
    };
    drop(ledger);
    if line.contains("-late") {
        tokio::time::sleep_until(tokio::time::Instant::now() + Duration::from_secs(3)).await;
    }
    stream.write_all(format!("{answer}\n").as_bytes()).await
}
