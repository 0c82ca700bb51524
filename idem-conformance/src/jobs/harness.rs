//! The hooks through which the cases reach what no trait of stores has.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use idem_core::{
    KeyId, Operation,
    outbox::{Message, MessageId},
};

use crate::{Harness, outbox::OutboxHarness};

/// A store that queues jobs. Its clock has to start at the time of day, since delayed jobs name such a time.
///
/// Every hook is optional. One that returns `false`, as the default does, has done nothing, and its case is
/// skipped. A hook panics if the store fails. The cases about lists also need [`Harness::job_store`].
#[async_trait]
pub trait JobHarness: OutboxHarness {
    /// Whether a case may be skipped because the store lacks this ability. `ability` is the name that a
    /// skipped case prints.
    ///
    /// By default any ability may be missing. Return `true` only for those that your store leaves out on
    /// purpose, so that a case fails if your store loses another one.
    fn may_lack(&self, _ability: &str) -> bool {
        true
    }

    /// Adds the message in a transaction, awaits `meanwhile`, and then commits.
    ///
    /// Its cases find a job that commits late and never runs, and a claim that waits for a transaction.
    async fn add_slowly(&self, _message: Message, _meanwhile: BoxFuture<'_, ()>) -> bool {
        false
    }

    /// Whether others can write during [`add_slowly`](Self::add_slowly); `true` by default. SQLite says no.
    fn has_concurrent_writers(&self) -> bool {
        true
    }

    /// Begins the operation's transaction, emits the messages, and commits with `result` as a job's result.
    ///
    /// Its cases find a wrong result, a lost delay, and plain content under `Encrypted`.
    async fn finish_job(&self, _operation: Operation, _messages: Vec<Message>, _result: u32) -> bool {
        false
    }

    /// Begins the operation's transaction, emits the message, sends a statement that would commit, ignores
    /// its error, and drops the transaction. Leave this hook out if the store cannot refuse such statements.
    ///
    /// Its case finds a statement that commits half of a transaction.
    async fn commit_in_work(&self, _operation: Operation, _message: Message) -> bool {
        false
    }

    /// Commits an inbox marker of the default retention for this event.
    ///
    /// Its case finds a sweep that falls behind.
    async fn add_marker(&self, _event: &str) -> bool {
        false
    }

    /// Changes the stored record of this key so that the store cannot read it. A case calls it for several
    /// records, which may be open, completed or expired.
    ///
    /// Its cases find a damaged record that stops the worker, or that counts as missing. By default it calls
    /// [`Harness::corrupt_record`].
    async fn damage_record(&self, id: &KeyId) -> bool {
        Harness::corrupt_record(self, id).await
    }
}

/// A [`JobHarness`] without its type.
#[async_trait]
pub(super) trait Hooks: Send + Sync {
    fn may_lack(&self, ability: &str) -> bool;
    fn has_concurrent_writers(&self) -> bool;
    async fn elapse(&self, by: Duration);
    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId>;
    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool;
    async fn finish_job(&self, operation: Operation, messages: Vec<Message>, result: u32) -> bool;
    async fn commit_in_work(&self, operation: Operation, message: Message) -> bool;
    async fn add_marker(&self, event: &str) -> bool;
    async fn damage_record(&self, id: &KeyId) -> bool;
}

#[async_trait]
impl<H: JobHarness> Hooks for H {
    fn may_lack(&self, ability: &str) -> bool {
        JobHarness::may_lack(self, ability)
    }

    fn has_concurrent_writers(&self) -> bool {
        JobHarness::has_concurrent_writers(self)
    }

    async fn elapse(&self, by: Duration) {
        Harness::elapse(self, by).await;
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        OutboxHarness::add(self, messages, commits).await
    }

    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool {
        JobHarness::add_slowly(self, message, meanwhile).await
    }

    async fn finish_job(&self, operation: Operation, messages: Vec<Message>, result: u32) -> bool {
        JobHarness::finish_job(self, operation, messages, result).await
    }

    async fn commit_in_work(&self, operation: Operation, message: Message) -> bool {
        JobHarness::commit_in_work(self, operation, message).await
    }

    async fn add_marker(&self, event: &str) -> bool {
        JobHarness::add_marker(self, event).await
    }

    async fn damage_record(&self, id: &KeyId) -> bool {
        JobHarness::damage_record(self, id).await
    }
}
