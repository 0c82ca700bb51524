//! The application's connections. A writer keeps its connection while it waits for the write lock, so a few
//! of them empty a pool. The task that they wait for therefore has its own.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqlitePoolOptions},
};
use tokio::task::{self, Id};

const CONNECTIONS: u32 = 10;

pub(crate) struct Pools {
    shared: SqlitePool,
    reserved: SqlitePool,
    /// The task that took the write lock last, until it is seen to end its transaction.
    holder: Mutex<Option<Id>>,
}

/// Ends the reservation when a transaction of the store ends.
pub(crate) struct Holding(Arc<Pools>, Option<Id>);

pub(super) fn lazy(options: &SqliteConnectOptions, connections: u32) -> SqlitePool {
    let pool = SqlitePoolOptions::new().test_before_acquire(false).max_connections(connections);
    pool.connect_lazy_with(options.clone())
}

impl Pools {
    pub(super) fn new(options: &SqliteConnectOptions) -> Self {
        let pool = || lazy(options, CONNECTIONS);
        Self { shared: pool(), reserved: pool(), holder: Mutex::default() }
    }

    pub(crate) fn of_task(&self) -> &SqlitePool {
        let holder = *self.holder();
        if holder.is_some() && holder == task::try_id() { &self.reserved } else { &self.shared }
    }

    pub(super) fn is_in_use(&self) -> bool {
        [&self.shared, &self.reserved].iter().any(|pool| pool.size() as usize > pool.num_idle())
    }

    /// Notes that this task has the write lock.
    pub(crate) fn locked(&self) {
        *self.holder() = task::try_id();
    }

    pub(crate) fn unlocked(&self, task: Option<Id>) {
        self.holder().take_if(|holder| Some(*holder) == task);
    }

    pub(crate) fn hold(self: &Arc<Self>) -> Holding {
        self.locked();
        Holding(Arc::clone(self), task::try_id())
    }

    fn holder(&self) -> MutexGuard<'_, Option<Id>> {
        self.holder.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.0.unlocked(self.1);
    }
}
