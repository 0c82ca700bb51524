//! The memory store on the runtime's clock, which notes each list that the worker asks for.

use std::{
    cmp::Reverse,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem::{
    MemoryStore,
    admin::{Admin, Stuck},
    error::StoreError,
    memory::ManualClock,
};
use idem_test_helpers::{Hook, Hooked};
use tokio::time::{Instant, sleep};

#[derive(Clone, Debug)]
pub(crate) struct Store {
    keys: MemoryStore,
    clock: ManualClock,
    origin: (Instant, SystemTime),
    /// The store rounds each wait down to a minute, and lists equal ones in any order.
    has_ties: bool,
    limits: Arc<Mutex<Vec<u32>>>,
}

impl Store {
    pub(crate) fn new(has_ties: bool) -> Self {
        let clock = ManualClock::new();
        let origin = (Instant::now(), clock.now());
        Self { keys: MemoryStore::with_clock(clock.clone()), clock, origin, has_ties, limits: Arc::default() }
    }

    pub(crate) fn admin(&self) -> Arc<dyn Admin> {
        Arc::new(Hooked(self.clone()))
    }

    /// Returns the limit of each list since the last call.
    pub(crate) fn take_limits(&self) -> Vec<u32> {
        std::mem::take(&mut self.limits.lock().unwrap())
    }
}

#[async_trait]
impl Hook for Store {
    fn store(&self) -> &dyn Admin {
        let now = self.origin.1 + self.origin.0.elapsed();
        self.clock.advance(now.duration_since(self.clock.now()).unwrap_or_default());
        &self.keys
    }

    /// Expiry is not the subject, and a sweep would read all records.
    async fn sweep(&self, _limit: u32) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        self.limits.lock().unwrap().push(limit);
        let mut stuck = self.store().stuck(limit).await?;
        if self.has_ties {
            fastrand::shuffle(&mut stuck);
            for it in &mut stuck {
                it.stuck_for = Duration::from_mins(it.stuck_for.as_secs() / 60);
            }
            stuck.sort_by_key(|it| Reverse(it.stuck_for));
        }
        // A long list takes longer, and its records change meanwhile.
        sleep(Duration::from_millis(10 + stuck.len() as u64 / 200)).await;
        Ok(stuck)
    }
}
