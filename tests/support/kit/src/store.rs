//! What a test needs from a store with transactions. Both stores have these methods, but share no trait for them.

use std::{fmt::Debug, ops::DerefMut, time::Duration};

use async_trait::async_trait;
use idem_core::{
    Error, Operation, StoredResponse,
    admin::Search,
    encryption::Keyring,
    engine::Completed,
    error::StoreError,
    outbox::{Message, MessageId, OutboxStore},
};
use serde::{Serialize, de::DeserializeOwned};
use sqlx::{Database, Pool, Transaction};

/// A store under test. A method that returns no `Result` panics if it fails.
#[async_trait]
pub trait TestStore: Search + OutboxStore + Clone {
    /// For the few statements that differ.
    const DIALECT: Dialect;

    /// The driver of its pool.
    type Database: Database<Connection: Execute>;
    /// What [`begin`](Self::begin) returns.
    type OperationTx: OperationTx + DerefMut<Target = <Self::Database as Database>::Connection>;

    /// Makes a new database with idem's tables. Keep the [`Place`] until the test ends.
    async fn open() -> (Self, Place);

    /// Lets time pass for the records, the inbox and the outbox.
    async fn elapse(&self, by: Duration);

    /// Runs statements that have no parameters.
    async fn execute(&self, sql: &str);

    /// Runs a statement with the parameter `$1`.
    async fn execute_with(&self, sql: &str, value: impl Into<Value> + Send) {
        self.pool().acquire().await.unwrap().execute_with(sql, value).await.unwrap();
    }

    /// Returns the first column of a query.
    async fn texts(&self, query: &str) -> Vec<String>;

    /// Returns the first column of a query, which on Postgres has to be a `bigint`.
    async fn numbers(&self, query: &str) -> Vec<i64>;

    /// Returns the first column of a query's first row.
    async fn bytes(&self, query: &str) -> Vec<u8>;

    /// The store's `connect`.
    async fn connect(url: &str) -> Result<Self, StoreError>;

    /// Stands for another process with these keys.
    #[must_use]
    fn encrypted(self, keyring: Keyring) -> Self;

    /// The store's `pool`.
    fn pool(&self) -> &Pool<Self::Database>;

    /// The store's `begin`.
    async fn begin(&self, op: Operation) -> Result<Self::OperationTx, Error>;

    /// The store's `step`, with work that emits the message and returns `result`.
    async fn emit_in_step<T: Serialize + DeserializeOwned + Send>(
        &self,
        op: &mut Operation,
        name: &'static str,
        message: Message,
        result: T,
    ) -> Result<T, Error>;

    /// The outbox's `add`.
    async fn add(&self, tx: &mut Transaction<'static, Self::Database>, message: Message) -> MessageId;

    /// The outbox's `add_all`.
    async fn add_all(&self, tx: &mut Transaction<'static, Self::Database>, messages: Vec<Message>);

    /// The inbox's `once`.
    async fn once(&self, tx: &mut Transaction<'static, Self::Database>, consumer: &str, event: &str) -> bool;

    /// The store's `commit`, which unlike that of sqlx wakes a relay.
    async fn commit(&self, tx: Transaction<'static, Self::Database>) -> Result<(), StoreError>;
}

/// The methods of each store's `OperationTx`.
#[async_trait]
pub trait OperationTx: Send + 'static {
    /// Adds a message.
    async fn emit(&mut self, message: Message) -> Result<MessageId, Error>;

    /// Adds messages in one call.
    async fn emit_all(&mut self, messages: Vec<Message>) -> Result<Vec<MessageId>, Error>;

    /// Ends a request.
    async fn complete(self, response: StoredResponse) -> Result<Completed, Error>;

    /// Ends a job.
    async fn finish<O: Serialize + Send>(self, result: O) -> Result<O, Error>;

    /// Gives the operation back.
    async fn rollback(self) -> Operation;
}

/// A connection, and so also each transaction.
#[async_trait]
pub trait Execute {
    /// Runs a statement with the parameter `$1`.
    async fn execute_with(&mut self, sql: &str, value: impl Into<Value> + Send) -> Result<(), sqlx::Error>;
}

/// Which SQL a store speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// That of SQLite.
    Sqlite,
    /// That of Postgres.
    Postgres,
}

/// A parameter of a statement.
#[derive(Debug)]
pub enum Value {
    /// A `bigint`.
    Number(i64),
    /// A `text`.
    Text(String),
    /// A `bytea` or `blob`.
    Bytes(Vec<u8>),
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Bytes(bytes)
    }
}

/// The folder or the database of a store. It is deleted with this value.
#[derive(Debug)]
pub struct Place {
    url: String,
    _owner: Box<dyn Debug + Send + Sync>,
}

impl Place {
    pub(crate) fn new(url: String, owner: impl Debug + Send + Sync + 'static) -> Self {
        Self { url, _owner: Box::new(owner) }
    }

    /// With this URL, another store or process reaches the same tables.
    pub fn url(&self) -> &str {
        &self.url
    }
}
