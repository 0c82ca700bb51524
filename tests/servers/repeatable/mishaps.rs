//! A store in front of the real one, at whose calls the process dies, waits or loses its database.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
};

use async_trait::async_trait;
use idem::{
    admin::Admin,
    error::{StoreError, StoreErrorKind},
};
use idem_test_support::{Hook, Hooked};
use tokio::sync::Notify;

use crate::{
    keys::Keys,
    server::{Front, Server, Wrapper, long_lease, patient},
};

const WRITES: [&str; 5] = ["claim", "checkpoint", "renew", "complete", "release"];

/// Its clones share their plan.
#[derive(Clone, Debug)]
pub(crate) struct Mishaps(Arc<Plan>);

#[derive(Debug)]
struct Plan {
    store: Arc<dyn Admin>,
    /// How many writes go through. The next one waits until `resumed`.
    writes_left: AtomicUsize,
    stopped: Notify,
    resumed: Notify,
    is_down: AtomicBool,
    loses_replies: AtomicBool,
}

impl Mishaps {
    /// The process stops before it sends the write that follows so many others.
    pub(crate) fn after_writes(keys: &Keys, writes: usize) -> Self {
        Self(Arc::new(Plan {
            store: Arc::clone(&keys.store),
            writes_left: writes.into(),
            stopped: Notify::new(),
            resumed: Notify::new(),
            is_down: false.into(),
            loses_replies: false.into(),
        }))
    }

    pub(crate) fn none(keys: &Keys) -> Self {
        Self::after_writes(keys, usize::MAX)
    }

    pub(crate) fn hooked(&self) -> Arc<dyn Admin> {
        Arc::new(Hooked(self.clone()))
    }

    pub(crate) async fn stops(&self) {
        self.0.stopped.notified().await;
    }

    pub(crate) fn resume(&self) {
        self.0.resumed.notify_one();
    }

    pub(crate) fn set_down(&self, is_down: bool) {
        self.0.is_down.store(is_down, SeqCst);
    }

    pub(crate) fn lose_replies(&self, loses_replies: bool) {
        self.0.loses_replies.store(loses_replies, SeqCst);
    }
}

#[async_trait]
impl Hook for Mishaps {
    fn store(&self) -> &dyn Admin {
        &*self.0.store
    }

    async fn around<T: Send>(
        &self,
        name: &'static str,
        call: impl Future<Output = Result<T, StoreError>> + Send,
    ) -> Result<T, StoreError> {
        if self.0.is_down.load(SeqCst) {
            return Err(StoreError::new(StoreErrorKind::Unavailable, name));
        }
        if WRITES.contains(&name) && self.0.writes_left.fetch_sub(1, SeqCst) == 0 {
            self.0.stopped.notify_one();
            self.0.resumed.notified().await;
        }
        let result = call.await;
        if self.0.loses_replies.load(SeqCst) {
            return Err(StoreError::new(StoreErrorKind::Unknown, name));
        }
        result
    }

    fn takes_start_records(&self) -> bool {
        self.0.store.takes_start_records()
    }
}

/// Leaves the record of a process that has died after so many writes, and ends its lease. Returns `false` if the
/// request needs no more writes than that.
pub(crate) async fn crash_after(keys: &Keys, front: Front, key: &str, end: &str, writes: usize) -> bool {
    let mishaps = Mishaps::after_writes(keys, writes);
    let server = Server::start(mishaps.hooked(), front, Wrapper::Repeatable, patient);
    let has_crashed = tokio::select! {
        _ = server.client.pay(key, end) => false,
        () = mishaps.stops() => true,
    };
    keys.end_leases().await;
    has_crashed
}

/// Leaves the record of a process that has died inside its handler, and ends its lease.
pub(crate) async fn crash(keys: &Keys, front: Front, wrapper: Wrapper, key: &str) {
    let mishaps = Mishaps::none(keys);
    let server = Server::start(mishaps.hooked(), front, wrapper, long_lease);
    tokio::select! {
        response = server.client.pay(key, "hang") => panic!("the handler has not started: {response}"),
        () = server.till.holds() => {}
    }
    mishaps.set_down(true);
    keys.end_leases().await;
}
