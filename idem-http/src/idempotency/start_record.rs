//! Decides whether the first start record of a handler is committed together with the claim, which saves a
//! commit.

#![cfg_attr(
    not(feature = "axum"),
    allow(dead_code, reason = "only the wrappers of handlers know their start record")
)]

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
};

use idem_core::engine::Prepared;

/// The flag that says that the route's extractors have accepted a request.
const PASSED: u8 = 1;
/// The flag that says that one of the route's extractors has had to wait, for example for a database.
const WAITED: u8 = 2;

/// The start record with which every run of a route begins.
#[derive(Clone)]
pub(crate) enum FirstStartRecord {
    Unknown,
    /// The start record of a handler that runs at most once, with the flags of what its extractors have done
    /// so far. Extractors run after the claim, and a crash while one of them waits should not put the
    /// operation in doubt. So the claim carries the start record only if they have passed and have never
    /// waited.
    Handler(Arc<AtomicU8>),
}

impl FirstStartRecord {
    /// Asks the engine to commit the start record with the claim, if the record is known and that is safe.
    pub(crate) fn add_to_claim<'e>(&self, prepared: Prepared<'e>) -> Prepared<'e> {
        match self {
            Self::Handler(seen) if seen.load(Relaxed) == PASSED => prepared.at_most_once(),
            Self::Handler(_) | Self::Unknown => prepared,
        }
    }

    /// Runs the extractors of a request whose body is read already, and notes whether they wait and pass.
    pub(crate) async fn watch<T, E>(&self, extractors: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let Self::Handler(seen) = self else { return extractors.await };
        let mut extractors = pin!(extractors);
        let watched = poll_fn(|context| {
            let polled = extractors.as_mut().poll(context);
            if polled.is_pending() {
                seen.fetch_or(WAITED, Relaxed);
            }
            polled
        });
        let arguments = watched.await?;
        seen.fetch_or(PASSED, Relaxed);
        Ok(arguments)
    }
}
