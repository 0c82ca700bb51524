//! Encryption of your users' data in records and messages.
//!
//! Give a [`Keyring`] to the store, and use that store everywhere. The stores for Postgres and SQLite take
//! it in `connect_encrypted` or in their settings, and [`Encrypted`] wraps any other. Only creating a keyring needs the feature
//! `encryption`. `docs/guides/stored-data.md` says what stays plain, and how to rotate keys.
//!
//! ```
//! # #[cfg(all(feature = "__test", feature = "encryption"))] {
//! # mod idem { pub use {idem_core::*, idem_memory::MemoryStore}; }
//! use idem::{Engine, encryption::{Encrypted, Keyring}};
//!
//! # let key = [7; 32];
//! let engine = Engine::new(Encrypted::new(idem::MemoryStore::new(), Keyring::new(&key)?));
//! # }
//! # Ok::<_, idem_core::error::Invalid>(())
//! ```
//!
//! # Queued jobs
//!
//! The topic of a queued job is not encrypted, and contains the job's name. The job's dead letter lacks the
//! error of the work, which you find with `idem show` or in the log.
//!
//! A delayed job needs its encryption key until it is due, even after `Job::cancel`, so a yearly job keeps an
//! old key in use for a year.
//!
//! # The command and the console
//!
//! The `idem` command reads the keyring from `--keyring FILE`, or from the same environment variables as
//! `Keyring::from_env`. To work on a plaintext record, leave the word `strict` out of that keyring. A search
//! by content decrypts every record, so it is slow in a large table. Logs and the command show only a key's
//! id, which has 8 hex digits.
//!
//! # A lost key
//!
//! If an encryption key is lost for good, deploy a new one. Discard the dead letters that were sealed with the lost
//! key, and discard its queued jobs with `idem jobs discard`. Retries of its completed operations get a 5xx until the
//! records expire.
//!
//! End each open operation by hand, as `docs/guides/alerts.md` describes, beginning with `idem show`. If retries keep
//! the command waiting, add `--longest-call 0s` once the last real call to the provider has ended.

mod admin;
mod keys;
mod messages;
mod search;
#[cfg(test)]
#[cfg(feature = "encryption")]
mod tests;
mod usage;

pub use crate::values::keyring::{Keyring, SealedValue};
use crate::{
    journal::encrypted,
    store::{Record, State},
    values::keyring::Unopened,
};
pub use usage::{Usage, usage};

/// A store that seals content before it reaches the store `S`, and opens it again.
///
/// It is a [`KeyStore`](crate::KeyStore), [`Admin`](crate::admin::Admin), [`Search`](crate::admin::Search) or
/// [`OutboxStore`](crate::outbox::OutboxStore) if `S` is. Responses and steps in transactions of `S` are
/// sealed too, and so are messages that `S` takes from
/// [`MessageCounter::for_outbox`](crate::outbox::MessageCounter).
///
/// A call for a request fails with `Corrupt` if a value cannot be opened. A call for an operator returns the
/// record with that value still [sealed](Record::sealed). Exported and imported rows stay as they are stored.
///
/// # Cancel safety
/// As for `S`.
#[derive(Clone, Debug)]
pub struct Encrypted<S> {
    store: S,
    keyring: Keyring,
}

impl<S> Encrypted<S> {
    /// Wraps a store. Use the wrapper for the engine, the worker and the relay.
    pub fn new(store: S, keyring: Keyring) -> Self {
        Self { store, keyring }
    }

    /// Returns the keyring.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Decrypts each value of a record that can be decrypted, and leaves the others sealed. Fails only if the
    /// keyring is strict and a value is plain.
    fn open(&self, mut record: Record) -> Result<Record, Unopened> {
        fn set<T>(value: &mut T, opened: Result<T, Unopened>) -> Result<(), Unopened> {
            match opened {
                Ok(opened) => *value = opened,
                Err(plain @ Unopened::Plain(_)) => return Err(plain),
                Err(Unopened::NoKey(_) | Unopened::Changed(_)) => {}
            }
            Ok(())
        }
        let (keyring, id) = (&self.keyring, &record.id);
        if let State::Completed { response, .. } = &mut record.state {
            set(response, response.clone().open_response(keyring, id))?;
        }
        if let Some(point) = &mut record.point {
            set(point, encrypted::open(keyring, id, point))?;
        }
        if let Some(request) = &mut record.request {
            set(request, request.open(keyring, id))?;
        }
        Ok(record)
    }
}
