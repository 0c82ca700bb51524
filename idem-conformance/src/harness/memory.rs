//! The memory store on a clock that the checks move.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use idem_core::admin::Admin;
use idem_memory::{ManualClock, MemoryStore};

use crate::Harness;

/// A [`MemoryStore`] on a clock that only the test moves.
#[derive(Debug)]
pub struct MemoryHarness {
    clock: ManualClock,
    store: MemoryStore,
}

#[async_trait]
impl Harness for MemoryHarness {
    async fn start() -> Self {
        let clock = ManualClock::new();
        Self { store: MemoryStore::with_clock(clock.clone()), clock }
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    fn has_tables(&self) -> bool {
        false
    }

    async fn elapse(&self, by: Duration) {
        self.clock.advance(by);
    }
}
