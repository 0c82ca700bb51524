//! Keeps the cost of a long backlog of one order key linear.
//!
//! Suppose 100,000 messages of one order key wait, while a long transaction, such as a backup, holds an old
//! snapshot. Each claim of the relay searches for the key's first unpublished message. Postgres has to keep
//! the old row versions for that snapshot, so the search walks over all messages that were published since,
//! and each claim is slower than the last.
//!
//! So a pass lists the waiting messages of a busy key ahead of its claims. Later searches begin at the key's
//! *floor*: the sequence number of the first message that is still in the list.
//!
//! A transaction that commits after the list was read may put a message below the floor, where the search
//! misses it. The listed messages were committed first, so they need not wait for that message. An unlisted
//! message may have to. So if a claim with a floor returns an unlisted message, the key's messages are
//! released, and its list is dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use idem_core::{
    error::StoreError,
    outbox::{ClaimedMessage, MessageId},
};
use uuid::Uuid;

use super::RELAY;
use crate::{
    PostgresStore,
    connection::{Bound, Columns, Kind, bigint},
    sql::Statement,
};

/// The backlog of an order key is listed after this many of its messages were claimed.
const BUSY_AFTER: u64 = 200;
/// With more order keys than this, the counts of those without a list are forgotten.
const MAX_KEYS: usize = 10_000;

#[derive(Default)]
pub(super) struct Backlogs(BTreeMap<String, Backlog>);

#[derive(Default)]
struct Backlog {
    /// The number of messages of this order key that the pass has claimed.
    claimed: u64,
    /// The value of `claimed` when the list was read.
    listed_at: u64,
    /// The sequence numbers and ids of the listed messages, from the first message of the last claim on.
    listed: VecDeque<(i64, MessageId)>,
}

impl Backlogs {
    /// The keys that have a floor, and their floors.
    pub(super) fn floors(&self) -> (Vec<&str>, Vec<i64>) {
        self.0.iter().filter_map(|(key, it)| Some((key.as_str(), it.listed.front()?.0))).unzip()
    }

    /// Lists the busy keys. Each list is several times as long as the last, so that there are few of them.
    pub(super) async fn list_busy_keys(
        &mut self,
        store: &PostgresStore,
        batch: u32,
    ) -> Result<(), StoreError> {
        if self.0.len() > MAX_KEYS {
            self.0.retain(|_, it| !it.listed.is_empty());
        }
        // The last claim and the next one have to be in the list.
        let is_short = |it: &Backlog| it.listed.len() < 2 * batch as usize;
        for (key, it) in &mut self.0 {
            if is_short(it) && it.claimed >= it.listed_at + BUSY_AFTER {
                let limit = bigint(8 * it.claimed);
                let bind = |query: Bound<'static>| query.bind(key).bind(limit);
                let rows = store.call(Kind::Relay).fetch(Statement::OutboxBacklog, bind).await?;
                let rows = rows.iter().map(|row| Columns::of(row, RELAY));
                let listed = rows.map(|row| Ok((row.value("seq")?, row.value::<Uuid>("id")?.into())));
                (it.listed, it.listed_at) = (listed.collect::<Result<_, StoreError>>()?, it.claimed);
            }
            if is_short(it) {
                it.listed.clear();
            }
        }
        Ok(())
    }

    /// Raises the floors to the claimed messages. If an order key has a list and one of its claimed messages
    /// is not in that list, all messages of the key are removed from `messages`. Returns their ids, for the
    /// caller to release.
    pub(super) fn remove_unlisted(&mut self, messages: &mut Vec<ClaimedMessage>) -> Vec<MessageId> {
        let mut by_key: BTreeMap<&str, Vec<MessageId>> = BTreeMap::new();
        for message in messages.iter().map(ClaimedMessage::message) {
            if let Some(key) = message.order_key() {
                by_key.entry(key).or_default().push(message.id());
            }
        }
        let mut maybe_out_of_order = BTreeSet::new();
        for (key, ids) in by_key {
            let it = self.0.entry(key.to_owned()).or_default();
            it.claimed += ids.len() as u64;
            if it.listed.is_empty() {
                continue;
            }
            while it.listed.pop_front_if(|(_, id)| Some(&*id) != ids.first()).is_some() {}
            let mut listed = it.listed.iter();
            if !ids.iter().all(|claimed| listed.any(|(_, id)| id == claimed)) {
                it.listed.clear();
                maybe_out_of_order.extend(ids);
            }
        }
        messages.retain(|it| !maybe_out_of_order.contains(&it.message().id()));
        Vec::from_iter(maybe_out_of_order)
    }
}
