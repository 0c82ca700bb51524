//! The stored messages, their indexes, and the search for due messages. Times are microseconds since 1970.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use idem_core::{
    outbox::{BatchRequest, Message, MessageId},
    store::OperationId,
};
use uuid::Uuid;

#[derive(Debug)]
pub(super) struct Row {
    pub(super) id: MessageId,
    pub(super) operation: Option<OperationId>,
    pub(super) message: Message,
    /// For a delayed job, this is the job's time.
    pub(super) created_at: i64,
    pub(super) due_at: i64,
    pub(super) token: Option<Uuid>,
    pub(super) tries: u32,
    pub(super) error: Option<String>,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Waiting,
    Published { since: i64, expires_at: i64 },
    Dead { since: i64 },
}

impl Row {
    pub(super) fn dead_since(&self) -> Option<i64> {
        if let Stage::Dead { since } = self.stage { Some(since) } else { None }
    }

    pub(super) fn is_dead(&self) -> bool {
        self.dead_since().is_some()
    }

    pub(super) fn is_published(&self) -> bool {
        matches!(self.stage, Stage::Published { .. })
    }

    /// Makes the message due again. A claimed message keeps its lease and its tries.
    pub(super) fn restart(&mut self, now: i64) {
        self.stage = Stage::Waiting;
        self.error = None;
        if self.token.is_none() {
            self.tries = 0;
            self.due_at = now;
        }
    }

    fn has_requested_topic(&self, request: &BatchRequest) -> bool {
        let is_in = |topics: &[String]| topics.iter().any(|topic| topic == self.message.topic());
        let is_first_try = self.error.is_none() && is_in(&request.first_tries);
        (is_first_try || !is_in(&request.paused_topics)) && request.only_topics.as_deref().is_none_or(is_in)
    }
}

/// The place of a message in the order in which messages were added.
pub(super) type Position = u64;

#[derive(Debug, Default)]
pub(super) struct Table {
    rows: BTreeMap<Position, Row>,
    by_id: HashMap<MessageId, Position>,
    waiting_by_due_time: BTreeSet<(i64, Position)>,
    unpublished_by_order_key: BTreeMap<String, BTreeSet<Position>>,
    pub(super) rows_read: usize,
}

impl Table {
    /// Adds a message, unless its id exists.
    pub(super) fn add(&mut self, row: Row) {
        if self.by_id.contains_key(&row.id) {
            return;
        }
        let position = self.rows.last_key_value().map_or(0, |(last, _)| last + 1);
        self.insert(position, row);
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.values()
    }

    pub(super) fn numbered_rows(&self) -> impl Iterator<Item = (Position, &Row)> {
        self.rows.iter().map(|(position, row)| (*position, row))
    }

    pub(super) fn find(&self, id: MessageId) -> Option<&Row> {
        self.rows.get(self.by_id.get(&id)?)
    }

    /// Changes those of the messages that meet the condition, and returns their number.
    pub(super) fn update(
        &mut self,
        ids: &[MessageId],
        condition: impl Fn(&Row) -> bool,
        mut change: impl FnMut(&mut Row),
    ) -> u64 {
        let removed: Vec<_> = ids.iter().filter_map(|id| self.remove_if(*id, &condition)).collect();
        let count = removed.len() as u64;
        for (position, mut row) in removed {
            change(&mut row);
            self.insert(position, row);
        }
        count
    }

    /// Deletes those of the messages that meet the condition, and returns their number.
    pub(super) fn delete(&mut self, ids: &[MessageId], condition: impl Fn(&Row) -> bool) -> u64 {
        ids.iter().filter_map(|id| self.remove_if(*id, &condition)).count() as u64
    }

    /// Returns the messages that the request may claim, among those that became due between `from` and `now`.
    pub(super) fn search(&mut self, request: &BatchRequest, from: i64, now: i64) -> Vec<MessageId> {
        let mut picked = BTreeMap::new();
        for (due_at, position) in self.waiting_by_due_time.range((from, 0)..) {
            if *due_at > now || picked.len() >= request.limit as usize {
                break;
            }
            self.rows_read += 1;
            let Some(row) = self.rows.get(position).filter(|row| row.has_requested_topic(request)) else {
                continue;
            };
            let is_next_of_key = row.message.order_key().is_none_or(|key| {
                self.unpublished(key, request.skip_dead_letters)
                    .take_while(|(other, _)| other < position)
                    .all(|(earlier, _)| picked.contains_key(&earlier))
            });
            if is_next_of_key {
                picked.insert(*position, row.id);
            }
        }
        picked.into_values().collect()
    }

    /// Returns the messages that hold up the later ones of this order key, in their order.
    pub(super) fn unpublished(
        &self,
        order_key: &str,
        skip_dead_letters: bool,
    ) -> impl Iterator<Item = (Position, &Row)> {
        let positions = self.unpublished_by_order_key.get(order_key).into_iter().flatten();
        positions
            .filter_map(|position| Some((*position, self.rows.get(position)?)))
            .filter(move |(_, row)| !(skip_dead_letters && row.is_dead()))
    }

    pub(super) fn count_due_before(&self, time: i64, most: u32) -> u32 {
        let count = self.waiting_by_due_time.range(..(time, 0)).take(most as usize).count();
        u32::try_from(count).unwrap_or(most)
    }

    fn insert(&mut self, position: Position, row: Row) {
        self.by_id.insert(row.id, position);
        if row.stage == Stage::Waiting {
            self.waiting_by_due_time.insert((row.due_at, position));
        }
        if let Some(key) = row.message.order_key().filter(|_| !row.is_published()) {
            self.unpublished_by_order_key.entry(key.to_owned()).or_default().insert(position);
        }
        self.rows.insert(position, row);
    }

    fn remove_if(&mut self, id: MessageId, condition: impl Fn(&Row) -> bool) -> Option<(Position, Row)> {
        self.find(id).filter(|row| condition(row))?;
        let position = self.by_id.remove(&id)?;
        let row = self.rows.remove(&position)?;
        self.waiting_by_due_time.remove(&(row.due_at, position));
        if let Some(positions) =
            row.message.order_key().and_then(|key| self.unpublished_by_order_key.get_mut(key))
        {
            positions.remove(&position);
        }
        Some((position, row))
    }
}
