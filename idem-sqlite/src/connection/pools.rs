//! The two connection pools for the application's own statements, behind `SqliteStore::pool`.
//!
//! SQLite has one write lock, and a task keeps its connection while it waits for that lock. So a few waiting
//! writers can exhaust a pool. If the task that holds the lock then needed another connection, for a read, it
//! would wait for the writers that are waiting for it. To avoid this deadlock, the lock's holder gets its
//! connections from a reserved pool, and all other tasks use the shared pool.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqlitePoolOptions},
};
use tokio::task::{self, Id};

use super::{schema_notes::SchemaNotes, thread};

/// The size of each of the two pools.
const CONNECTIONS: u32 = 10;

pub(crate) struct Pools {
    /// The pool for all tasks that do not hold the write lock.
    shared: SqlitePool,
    /// The pool for the task that holds the write lock.
    reserved: SqlitePool,
    /// The task that took the write lock last. The store does not see the end of every transaction of the
    /// application, so the task may have released the lock since.
    lock_holder: Mutex<Option<Id>>,
}

/// A guard that gives one task the reserved pool, until a handler's transaction ends and drops the guard.
pub(crate) struct ReservationGuard(Arc<Pools>, Option<Id>);

pub(super) fn of_size(connections: u32) -> SqlitePoolOptions {
    SqlitePoolOptions::new().test_before_acquire(false).max_connections(connections)
}

fn for_application(options: &SqliteConnectOptions) -> SqlitePool {
    let notes = Arc::new(SchemaNotes::default());
    of_size(CONNECTIONS)
        .before_acquire(move |sqlite, _| {
            let notes = Arc::clone(&notes);
            Box::pin(async move { notes.adapt(sqlite).await.map(|()| true) })
        })
        // The pool's own ping may wait for ever for a thread that is dying, and so keep the write lock.
        .after_release(|sqlite, _| Box::pin(async { thread::verify(sqlite).await.map(|()| true) }))
        .connect_lazy_with(options.clone())
}

impl Pools {
    pub(super) fn new(options: &SqliteConnectOptions) -> Self {
        Self {
            shared: for_application(options),
            reserved: for_application(options),
            lock_holder: Mutex::default(),
        }
    }

    /// Returns the reserved pool if the current task holds the write lock, and else the shared pool.
    pub(crate) fn for_current_task(&self) -> &SqlitePool {
        let lock_holder = *self.lock_holder();
        if lock_holder.is_some() && lock_holder == task::try_id() { &self.reserved } else { &self.shared }
    }

    /// Returns whether the application has taken a connection out of either pool.
    pub(super) fn is_in_use(&self) -> bool {
        [&self.shared, &self.reserved].iter().any(|pool| pool.size() as usize > pool.num_idle())
    }

    /// Gives the reserved pool to the current task, which has just taken the write lock.
    pub(crate) fn reserve(&self) {
        *self.lock_holder() = task::try_id();
    }

    /// Ends the reservation of `task`, unless another task has taken the write lock since.
    pub(crate) fn release(&self, task: Option<Id>) {
        self.lock_holder().take_if(|lock_holder| Some(*lock_holder) == task);
    }

    /// Gives the reserved pool to the current task until the returned guard is dropped.
    pub(crate) fn reserve_guarded(self: &Arc<Self>) -> ReservationGuard {
        self.reserve();
        ReservationGuard(Arc::clone(self), task::try_id())
    }

    fn lock_holder(&self) -> MutexGuard<'_, Option<Id>> {
        self.lock_holder.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ReservationGuard {
    fn drop(&mut self) {
        self.0.release(self.1);
    }
}
