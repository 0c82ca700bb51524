//! Decides whether the first mark of a handler is committed together with the claim.

#![cfg_attr(
    not(feature = "axum"),
    allow(dead_code, reason = "only the wrappers of handlers know their mark")
)]

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
};

use idem_core::{Effect, engine::Prepared};

const PASSED: u8 = 1;
const WAITED: u8 = 2;

#[derive(Clone)]
pub(crate) enum FirstMark {
    Unknown,
    Effect(&'static str, Effect),
    /// The mark of a handler that runs at most once, and what its extractors have done so far. They run after
    /// the claim, and a crash while one of them waits should not leave a doubt.
    Handler(Arc<AtomicU8>),
}

impl FirstMark {
    pub(crate) fn announce<'e>(&self, prepared: Prepared<'e>) -> Prepared<'e> {
        match self {
            Self::Effect(name, effect) => prepared.first_effect(name, *effect),
            Self::Handler(seen) if seen.load(Relaxed) == PASSED => {
                prepared.first_effect("handler", Effect::at_most_once())
            }
            Self::Handler(_) | Self::Unknown => prepared,
        }
    }

    /// Runs the extractors of a request whose body is read already.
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
