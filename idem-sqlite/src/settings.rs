//! The settings of a store.

use std::time::Duration;

use idem_core::{encryption::Keyring, error::Invalid, outbox::INBOX_RETENTION, store::MAX_SPAN};

/// The settings of a [`SqliteStore`](crate::SqliteStore).
#[derive(Clone, Debug)]
pub struct Settings {
    pub(crate) lock_timeout: Duration,
    pub(crate) inbox_retention: Duration,
    pub(crate) must_exist: bool,
    pub(crate) keyring: Option<Keyring>,
}

impl Settings {
    /// Returns the defaults.
    pub fn new() -> Self {
        Self {
            lock_timeout: Duration::from_secs(5),
            inbox_retention: INBOX_RETENTION,
            must_exist: false,
            keyring: None,
        }
    }

    /// Sets how long a write waits for another transaction before it fails. Default: 5 s.
    ///
    /// The store's own writes wait a fifth longer, to outlast a checkpoint that waits with the write lock.
    ///
    /// # Errors
    /// [`Invalid`] unless it is 1 ms to 1 hour.
    pub fn lock_timeout(mut self, timeout: Duration) -> Result<Self, Invalid> {
        if !(Duration::from_millis(1)..=Duration::from_hours(1)).contains(&timeout) {
            return Err(Invalid::new("lock_timeout", "1 ms to 1 hour, in ms").seen(timeout.as_millis()));
        }
        self.lock_timeout = timeout;
        Ok(self)
    }

    /// Sets how long the [`Inbox`](crate::Inbox) remembers an event. Default: 35 days.
    ///
    /// # Errors
    /// [`Invalid`] unless it is 1 s to 10 years.
    pub fn inbox_retention(mut self, retention: Duration) -> Result<Self, Invalid> {
        if !(Duration::from_secs(1)..=MAX_SPAN).contains(&retention) {
            return Err(Invalid::new("inbox_retention", "1 s to 10 years, in s").seen(retention.as_secs()));
        }
        self.inbox_retention = retention;
        Ok(self)
    }

    /// Refuses to create the file. Set this in production: a wrong path or a missing volume would otherwise
    /// start a store that knows no key.
    #[must_use]
    pub fn must_exist(mut self) -> Self {
        self.must_exist = true;
        self
    }

    /// Turns [encryption](idem_core::encryption) on: the store seals the content of records and messages on
    /// every path that writes, and opens it when it reads. Default: none.
    #[must_use]
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.keyring = Some(keyring);
        self
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self::new()
    }
}
