//! Whether duplicates are likely. A process remembers nothing else, and uses this only to decide whether to ask Redis.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::atomic::{AtomicU32, AtomicU64, Ordering},
    time::Duration,
};

use idem_core::KeyId;
use tokio::time::Instant;

use crate::hints::millis;

/// Several keys can share a slot. With 32 claims under way, one in 32 claims of a fresh key asks Redis for nothing.
const SLOTS: usize = 1024;
/// After a duplicate was told to wait, claims in its slot ask Redis first for this long.
const LIKELY_FOR: Duration = Duration::from_secs(10);
/// After a question in vain, other claims in the slot are no reason to ask for this long: finished operations have retries too.
const UNLIKELY_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Duplicates {
    slots: Vec<Slot>,
    hasher: RandomState,
    began: Instant,
}

#[derive(Debug, Default)]
struct Slot {
    /// Claims that are under way.
    claims: AtomicU32,
    /// Until these times, in milliseconds since `began`, duplicates are likely, or other claims do not count.
    likely_until: AtomicU64,
    unlikely_until: AtomicU64,
}

/// One claim under way.
pub(crate) struct ActiveClaim<'a> {
    duplicates: &'a Duplicates,
    slot: &'a Slot,
    alone: bool,
}

impl Duplicates {
    pub(crate) fn new() -> Self {
        let slots = std::iter::repeat_with(Slot::default).take(SLOTS).collect();
        Self { slots, hasher: RandomState::new(), began: Instant::now() }
    }

    pub(crate) fn enter(&self, id: &KeyId) -> ActiveClaim<'_> {
        #[expect(clippy::cast_possible_truncation, reason = "any part of a hash picks a slot")]
        let number = self.hasher.hash_one(id) as usize % SLOTS;
        #[expect(clippy::indexing_slicing, reason = "there are SLOTS slots")]
        let slot = &self.slots[number];
        ActiveClaim { duplicates: self, slot, alone: slot.claims.fetch_add(1, Ordering::Relaxed) == 0 }
    }

    fn now(&self) -> u64 {
        millis(self.began.elapsed())
    }
}

impl ActiveClaim<'_> {
    /// Whether another request may be running with this key: a duplicate was told to wait lately, or another claim is under way.
    pub(crate) fn duplicates_likely(&self) -> bool {
        let now = self.duplicates.now();
        now < self.slot.likely_until.load(Ordering::Relaxed)
            || !self.alone && now >= self.slot.unlikely_until.load(Ordering::Relaxed)
    }

    /// This claim was a duplicate.
    pub(crate) fn note_duplicate(&self) {
        self.slot.likely_until.store(self.duplicates.now() + millis(LIKELY_FOR), Ordering::Relaxed);
    }

    /// Redis was asked and had no valid hint.
    pub(crate) fn note_no_hint(&self) {
        self.slot.likely_until.store(0, Ordering::Relaxed);
        self.slot.unlikely_until.store(self.duplicates.now() + millis(UNLIKELY_FOR), Ordering::Relaxed);
    }
}

impl Drop for ActiveClaim<'_> {
    fn drop(&mut self) {
        self.slot.claims.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use idem_core::Scope;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn duplicates_duplicates_likely_beside_another_claim_or_after_a_recent_duplicate() {
        let id = KeyId::new(Scope::new("tenant").expect("valid"), "key".parse().expect("valid"));
        let duplicates = Duplicates::new();
        let first = duplicates.enter(&id);
        assert!(!first.duplicates_likely());
        assert!(duplicates.enter(&id).duplicates_likely(), "the first is still there");
        drop(first);
        let next = duplicates.enter(&id);
        assert!(!next.duplicates_likely(), "no other claim is under way");
        next.note_duplicate();
        drop(next);
        advance(LIKELY_FOR / 2).await;
        assert!(duplicates.enter(&id).duplicates_likely());
        advance(LIKELY_FOR / 2).await;
        assert!(!duplicates.enter(&id).duplicates_likely());
    }

    #[tokio::test(start_paused = true)]
    async fn retries_of_a_finished_operation_do_not_keep_asking_redis() {
        let id = KeyId::new(Scope::new("tenant").expect("valid"), "key".parse().expect("valid"));
        let duplicates = Duplicates::new();
        let (_first, next) = (duplicates.enter(&id), duplicates.enter(&id));
        next.note_duplicate();
        next.note_no_hint();
        assert!(!next.duplicates_likely(), "neither the earlier duplicate nor the other claim counts");
        next.note_duplicate();
        assert!(next.duplicates_likely(), "a new duplicate counts");
        next.note_no_hint();
        advance(UNLIKELY_FOR).await;
        assert!(next.duplicates_likely());
    }
}
