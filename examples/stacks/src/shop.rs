//! What the services share.

use std::{io, time::Duration};

use idem::{Effect, Engine, Operation, PostgresStore};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Account(pub u64);

/// Stands for the account that your authentication finds.
pub const ACCOUNT: Account = Account(42);

pub const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

#[derive(Clone)]
pub struct Shop {
    pub store: PostgresStore,
    pub engine: Engine,
    /// The address of a provider that reads a line with a key, and answers with the id of its charge.
    pub provider: Option<String>,
}

impl Shop {
    pub async fn charge_card(&self, op: &mut Operation) -> Result<String, idem::Error> {
        op.effect("charge", KEYED, async |key| Ok(self.call_provider(&key.hex()).await?)).await
    }

    async fn call_provider(&self, key: &str) -> io::Result<String> {
        let Some(provider) = &self.provider else { return Ok(format!("ch_{key}")) };
        let mut stream = TcpStream::connect(provider).await?;
        stream.write_all(format!("{key}\n").as_bytes()).await?;
        BufReader::new(stream).lines().next_line().await?.ok_or(io::ErrorKind::UnexpectedEof.into())
    }
}
