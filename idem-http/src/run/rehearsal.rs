//! Shows wrong wiring with the first request of a route, and not with its first abandoned one.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures_util::FutureExt as _;
use idem_core::{KeyId, store::StoredRequest};
use metrics::counter;
use tokio::{runtime::Handle, time::timeout};

use crate::idempotency::wiring::{Known, Wiring};

/// A layer that takes longer gets no verdict.
const WITHIN: Duration = Duration::from_secs(30);

/// Lets the finishers of this process take a request as far as its handler's extractors, once for each route.
pub(super) fn rehearse(wiring: &Wiring, id: KeyId, request: StoredRequest) {
    let route = request.route();
    let is_due = |known: &Known| {
        !known.finishers.is_empty() && !known.rehearsed.contains(route) && known.served.contains_key(route)
    };
    if !is_due(&wiring.read()) || !wiring.write().rehearsed.insert(route.to_owned()) {
        return;
    }
    let finishers = wiring.read().finishers.clone();
    let finishers = finishers.into_iter().filter(|(only, _)| only.as_ref().is_none_or(|only| only == route));
    let finishers: Vec<_> = finishers.filter_map(|(_, rehearse)| rehearse.upgrade()).collect();
    let rehearsing = async move {
        let mut cause = None;
        for rehearse in finishers {
            cause = match AssertUnwindSafe(rehearse(id.clone(), request.clone())).catch_unwind().await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => Some(error.to_string()),
                Err(_) => Some("`restore` or an extractor panicked".to_owned()),
            };
        }
        if let Some(cause) = cause {
            counter!("idem_miswired_total").increment(1);
            tracing::error!(
                route = request.route(),
                cause,
                "the worker could not finish an abandoned request of this route"
            );
        }
    };
    let home = wiring.read().home.clone().unwrap_or_else(Handle::current);
    drop(home.spawn(async { timeout(WITHIN, rehearsing).await }));
}
