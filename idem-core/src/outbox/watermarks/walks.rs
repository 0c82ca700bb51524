//! Keeps the position of a *walk*: a search that takes several calls, because its backlog is too large for
//! one statement.
//!
//! The relay's cursor cannot keep it, since that is dropped after an error, and also serves other topics.
//!
//! While a walk is under way, the relay may free a message that the walk has passed. The watermark that the
//! walk leaves must not lie beyond that message, or it would wait until the watermark expires.

use std::{
    any::Any,
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use super::{COMMIT_MARGIN, Filter, MAX_FILTERS, Watermarks};
use crate::outbox::BatchRequest;

/// Walks are forgotten if none has been continued for so long. One alone may wait longer, for the others.
const MAX_PAUSE: Duration = Duration::from_mins(1);

#[derive(Clone, Debug, Default)]
pub(super) struct Walks(Arc<Mutex<HashMap<Filter, Walk>>>);

#[derive(Debug)]
struct Walk {
    /// The store's own state.
    position: Box<dyn Any + Send>,
    /// The earliest due time of a message that the relay has freed since the walk began.
    freed: i64,
    continued_at: Instant,
}

/// What a walk has found out. Times are in microseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Walked {
    /// The [`watermark`](Watermarks::watermark) at which it began.
    pub watermark: Option<i64>,
    /// The store's time when it began.
    pub began_at: i64,
    /// The due time of its first message.
    pub first: Option<i64>,
    /// The number of messages that it has passed.
    pub passed: u32,
}

impl Walks {
    pub(super) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Notes that a message with this due time may have become claimable.
    pub(super) fn note_freed(&self, due_at: i64) {
        for walk in self.lock().values_mut() {
            walk.freed = walk.freed.min(due_at);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Filter, Walk>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Watermarks {
    /// Returns the position of the walk with the topics of this request, if one is under way.
    pub fn walk<T: Any + Copy>(&self, request: &BatchRequest) -> Option<T> {
        let mut walks = self.walks.lock();
        if walks.values().all(|walk| walk.continued_at.elapsed() >= MAX_PAUSE) {
            walks.clear();
            return None;
        }
        walks.get(&Filter::of(request))?.position.downcast_ref().copied()
    }

    /// Keeps the position of a walk. Call it before the walk's first claim too.
    pub fn keep_walk<T: Any + Send>(&self, request: &BatchRequest, position: T) {
        let mut walks = self.walks.lock();
        let filter = Filter::of(request);
        let freed = walks.get(&filter).map_or(i64::MAX, |walk| walk.freed);
        if walks.len() > MAX_FILTERS {
            let oldest = walks.values().map(|walk| walk.continued_at).min();
            walks.retain(|_, walk| Some(walk.continued_at) != oldest);
        }
        walks.insert(filter, Walk { position: Box::new(position), freed, continued_at: Instant::now() });
    }

    /// Ends a walk. With `walked`, later searches begin behind what it has passed.
    pub fn end_walk(&self, request: &BatchRequest, walked: Option<Walked>) {
        let ended = self.walks.lock().remove(&Filter::of(request));
        let (Some(ended), Some(walked), Some(mut state)) = (ended, walked, self.state()) else { return };
        let margin = i64::try_from(COMMIT_MARGIN.as_micros()).unwrap_or_default();
        let time = (walked.began_at - margin).min(walked.first.unwrap_or(i64::MAX)).min(ended.freed);
        let searches = state.searches(request);
        if walked.watermark.is_some() {
            searches.watermark = Some(time);
        } else {
            searches.note_count(time, walked.passed);
        }
    }
}

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests {
    use tokio::time::advance;

    use super::{
        super::{
            MAX_ORDER_KEYS,
            tests::{Backlog, FOLLOWER},
        },
        *,
    };

    const WALKED: Walked = Walked { watermark: None, began_at: 9_000_000, first: None, passed: 1_000_000 };

    fn request(paused: &str) -> BatchRequest {
        BatchRequest { paused_topics: vec![paused.to_owned()], ..BatchRequest::new(1, Duration::ZERO) }
    }

    /// Returns the watermark of a walk during which messages with so many order keys have ended.
    async fn after_walk(keys: usize, walked: Walked) -> Option<i64> {
        let watermarks = Watermarks::new();
        watermarks.keep_walk(&request("a"), 1);
        watermarks.note_ended(&(0..keys).map(|key| key.to_string()).collect::<Vec<_>>());
        // A search for other topics takes the noted keys.
        assert_eq!(watermarks.watermark(&request("b"), &Backlog(0)).await.unwrap(), None);
        watermarks.keep_walk(&request("a"), 2);
        assert_eq!([watermarks.walk(&request("a")), watermarks.walk(&request("b"))], [Some(2), None]);
        watermarks.end_walk(&request("a"), Some(walked));
        assert_eq!(watermarks.walk::<i32>(&request("a")), None);
        watermarks.watermark(&request("a"), &Backlog(0)).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_walk_leaves_its_watermark_before_each_message_that_may_be_claimable() {
        assert_eq!(after_walk(0, WALKED).await, Some(4_000_000));
        assert_eq!(after_walk(0, Walked { first: Some(500), ..WALKED }).await, Some(500));
        assert_eq!(after_walk(1, WALKED).await, Some(FOLLOWER));
        assert_eq!(after_walk(MAX_ORDER_KEYS + 1, WALKED).await, Some(0));
        assert_eq!(after_walk(0, Walked { passed: 10, ..WALKED }).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_walk_waits_for_as_long_as_another_one_goes_on() {
        let watermarks = Watermarks::new();
        watermarks.keep_walk(&request("waits"), ());
        for _ in 0..5 {
            advance(MAX_PAUSE / 2).await;
            watermarks.keep_walk(&request("goes on"), ());
        }
        assert_eq!(watermarks.walk(&request("waits")), Some(()));
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_walk_and_the_watermark_of_a_walk_last_a_minute() {
        let watermarks = Watermarks::new();
        for topic in ["ended", "left"] {
            watermarks.keep_walk(&request(topic), ());
        }
        watermarks.end_walk(&request("ended"), Some(WALKED));
        advance(Duration::from_mins(1)).await;
        assert_eq!(watermarks.watermark(&request("ended"), &Backlog(0)).await.unwrap(), None);
        assert_eq!(watermarks.walk::<()>(&request("left")), None);
    }
}
