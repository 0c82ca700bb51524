//! Lets the claims of a relay begin behind a backlog that it cannot take.
//!
//! A store reads due messages by their due time, and passes over those that an order key or a topic holds back. If a
//! search has passed over many, later searches with the same topics begin at a *watermark*: the due time that it has
//! reached.
//!
//! A message below the watermark can become free in two ways. If this relay has ended the one before it, the watermark is
//! lowered at once. Anything else, such as a late commit, is found when the watermark expires.

use std::{
    collections::{BTreeSet, HashMap},
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use tokio::time::Instant;

use super::BatchRequest;
use crate::error::StoreError;

/// A smaller backlog is read in every search.
const LEAST: u32 = 2_000;
/// A watermark lasts so long for each message below it, which keeps their reads under 1 % of the time.
const EACH: Duration = Duration::from_micros(500);
/// The most messages that are counted. So no watermark lasts longer than a minute.
const MOST: u32 = 120_000;
/// A watermark stays so far behind the store's clock, so that no transaction of usual length commits below it.
const MARGIN: Duration = Duration::from_secs(5);
/// Without a backlog, the next count comes after this time.
const RECOUNT: Duration = Duration::from_secs(5);
/// A short pass makes fewer searches, and needs no count.
const SEARCHES: u32 = 3;
/// With more sets of topics, or more order keys, all watermarks are dropped.
const FILTERS: usize = 64;
const ORDER_KEYS: usize = 10_000;

/// What a store tells about the due times of its messages, in microseconds since 1970. Not a stable interface.
#[doc(hidden)]
#[async_trait]
pub trait DueTimes: Sync {
    /// Returns the earliest due time of the first unpublished messages of these order keys, unless they are dead letters.
    async fn first_of_keys(
        &self,
        keys: &[String],
        skip_dead_letters: bool,
    ) -> Result<Option<i64>, StoreError>;

    /// Returns `time`, or the time `margin` ago if that is earlier. Also counts up to `most` messages that are due
    /// before it.
    async fn count_before(&self, time: i64, margin: Duration, most: u32) -> Result<(i64, u32), StoreError>;
}

/// The watermarks of one sequence of claims. The default has none, and never gets any. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Watermarks(Option<Arc<Mutex<State>>>);

#[derive(Debug, Default)]
struct State {
    filters: HashMap<Filter, Searches>,
    /// Those whose first message may have changed since the last search began.
    order_keys: BTreeSet<String>,
    searching_since: Option<Instant>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Filter {
    paused: BTreeSet<String>,
    first_tries: BTreeSet<String>,
    only: Option<BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct Searches {
    from_start: u32,
    watermark: Option<i64>,
    /// When the last count stops to hold.
    until: Option<Instant>,
}

impl Filter {
    fn of(request: &BatchRequest) -> Self {
        let set = |topics: &Vec<String>| topics.iter().cloned().collect();
        Self {
            paused: set(&request.paused_topics),
            first_tries: set(&request.first_tries),
            only: request.only_topics.as_ref().map(set),
        }
    }
}

impl Searches {
    fn is_counted(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() < until)
    }
}

impl Watermarks {
    pub(super) fn new() -> Self {
        Self(Some(Arc::default()))
    }

    /// Call it after the results of messages with these order keys are written.
    pub(super) fn note_ended(&self, order_keys: &[String]) {
        let Some(mut state) = self.state() else { return };
        state.order_keys.extend(order_keys.iter().cloned());
        if state.order_keys.len() > ORDER_KEYS {
            *state = State::default();
        }
    }

    /// Returns the due time at which a search may begin, or `None` for the start.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn watermark(
        &self,
        request: &BatchRequest,
        store: &dyn DueTimes,
    ) -> Result<Option<i64>, StoreError> {
        let order_keys = self.take_order_keys();
        let first = if order_keys.is_empty() {
            Ok(None)
        } else {
            store.first_of_keys(&order_keys, request.skip_dead_letters).await
        };
        let Some(mut state) = self.state() else { return Ok(None) };
        state.searching_since = Some(Instant::now());
        if let Some(first) = first.inspect_err(|_| state.filters.clear())? {
            for watermark in state.filters.values_mut().filter_map(|it| it.watermark.as_mut()) {
                *watermark = first.min(*watermark);
            }
        }
        Ok(state.filters.get(&Filter::of(request)).filter(|it| it.is_counted()).and_then(|it| it.watermark))
    }

    /// Learns from a search that began at this [`watermark`](Self::watermark), and whose first message was due at `first`.
    pub async fn note_search(
        &self,
        request: &BatchRequest,
        watermark: Option<i64>,
        first: Option<i64>,
        store: &dyn DueTimes,
    ) {
        if watermark.is_none() && !self.needs_count(request) || watermark.is_some() && watermark == first {
            return;
        }
        let most = if watermark.is_some() { 0 } else { MOST };
        // The search has not seen what has become due since it began.
        let Some(since) = self.state().and_then(|state| state.searching_since) else { return };
        let asked = Instant::now();
        let margin = MARGIN + (asked - since);
        // The claim has succeeded, and the next search merely reads more.
        let Ok((time, held)) = store.count_before(first.unwrap_or(i64::MAX), margin, most).await else {
            return;
        };
        let Some(mut state) = self.state().filter(|_| asked.elapsed() < MARGIN) else { return };
        let Some(searches) = state.filters.get_mut(&Filter::of(request)) else { return };
        if watermark.is_some() {
            searches.watermark = Some(time);
        } else {
            searches.watermark = (held >= LEAST).then_some(time);
            searches.until = Some(Instant::now() + if held >= LEAST { EACH * held } else { RECOUNT });
        }
    }

    /// Counts a search from the start.
    fn needs_count(&self, request: &BatchRequest) -> bool {
        let Some(mut state) = self.state() else { return false };
        if state.filters.len() > FILTERS {
            state.filters.clear();
        }
        let searches = state.filters.entry(Filter::of(request)).or_default();
        searches.from_start = searches.from_start.saturating_add(1);
        searches.from_start >= SEARCHES && !searches.is_counted()
    }

    /// Without a watermark, they are of no interest.
    fn take_order_keys(&self) -> Vec<String> {
        let Some(mut state) = self.state() else { return Vec::new() };
        let order_keys = mem::take(&mut state.order_keys);
        let has_watermark = state.filters.values().any(|it| it.watermark.is_some() && it.is_counted());
        if has_watermark { Vec::from_iter(order_keys) } else { Vec::new() }
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        self.0.as_ref().map(|state| state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const NOW: i64 = 1000;
    const FOLLOWER: i64 = 7;

    /// So many messages are held.
    struct Held(u32);

    #[async_trait]
    impl DueTimes for Held {
        async fn first_of_keys(&self, _: &[String], _: bool) -> Result<Option<i64>, StoreError> {
            Ok(Some(FOLLOWER))
        }

        async fn count_before(&self, time: i64, _: Duration, most: u32) -> Result<(i64, u32), StoreError> {
            Ok((time.min(NOW), self.0.min(most)))
        }
    }

    /// Makes a search that finds nothing, and returns its watermark.
    async fn search(watermarks: &Watermarks, held: u32, paused: &[&str]) -> Option<i64> {
        let mut request = BatchRequest::new(1, Duration::ZERO);
        request.paused_topics = paused.iter().map(ToString::to_string).collect();
        let watermark = watermarks.watermark(&request, &Held(held)).await.unwrap();
        watermarks.note_search(&request, watermark, None, &Held(held)).await;
        watermark
    }

    async fn settled(held: u32, paused: &[&str]) -> Watermarks {
        let watermarks = Watermarks::new();
        for _ in 0..SEARCHES {
            assert_eq!(search(&watermarks, held, paused).await, None);
        }
        watermarks
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_large_backlog_gets_a_watermark_and_for_at_most_a_minute() {
        assert_eq!(search(&settled(LEAST - 1, &[]).await, 0, &[]).await, None);
        for (held, seconds) in [(10_000, 5), (1_000_000, 60)] {
            let watermarks = settled(held, &[]).await;
            advance(Duration::from_millis(seconds * 1000 - 1)).await;
            assert_eq!(search(&watermarks, held, &[]).await, Some(NOW));
            advance(Duration::from_millis(1)).await;
            assert_eq!(
                [search(&watermarks, held, &[]).await, search(&watermarks, held, &[]).await],
                [None, Some(NOW)]
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_and_a_topic_whose_pause_has_ended_are_found_at_once() {
        let watermarks = settled(MOST, &["a", "b"]).await;
        assert_eq!(search(&watermarks, MOST, &["b", "a"]).await, Some(NOW));
        assert_eq!(search(&watermarks, MOST, &["a"]).await, None);
        watermarks.note_ended(&["key".to_owned()]);
        assert_eq!(search(&watermarks, MOST, &["a", "b"]).await, Some(FOLLOWER));
        assert_eq!(search(&watermarks, MOST, &["a", "b"]).await, Some(NOW));
    }
}
