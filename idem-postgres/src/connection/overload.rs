//! Holds new claims back while running operations get no transaction.
//!
//! Each claim leads to a provider call whose result needs a transaction on the application's pool. Claims
//! use the store's own connections, so without these checks they would go on while that pool is exhausted.

pub(super) mod backpressure;
mod breaker;
pub(super) mod bulkhead;

use std::{sync::Arc, time::Duration};

use idem_core::store::ClaimRequest;
use tokio::time::{Instant, sleep_until};

use backpressure::{Backpressure, Queue};
use breaker::{RouteBreakers, StoreBreaker};
use bulkhead::Bulkhead;

/// How often a held claim checks whether the backpressure has ended.
const POLL_EVERY: Duration = Duration::from_millis(50);

/// The backpressure, the circuit breakers and the bulkhead of one store.
pub(crate) struct Overload {
    pub(crate) backpressure: Backpressure,
    pub(crate) store_breaker: StoreBreaker,
    pub(crate) route_breakers: RouteBreakers,
    pub(super) bulkhead: Bulkhead,
    pub(crate) sqlx_transactions: OpenTransactions,
    pub(crate) other_driver_transactions: OpenTransactions,
}

impl Overload {
    pub(super) fn new(backpressure_after: Duration, call_timeout: Duration, bulkhead: Bulkhead) -> Self {
        Self {
            backpressure: Backpressure::new(backpressure_after),
            store_breaker: StoreBreaker::default(),
            route_breakers: RouteBreakers::new(call_timeout),
            bulkhead,
            sqlx_transactions: OpenTransactions::default(),
            other_driver_transactions: OpenTransactions::default(),
        }
    }

    /// Whether neither a circuit breaker nor backpressure holds this claim back.
    pub(crate) fn admits_at_once(&self, request: &ClaimRequest) -> bool {
        let is_tripped = self.store_breaker.is_tripped() || self.route_breakers.is_tripped(request.handler);
        !is_tripped && !self.backpressure.is_on(&Queue::Pool) && !self.has_backpressure_for(request)
    }

    /// Waits until the claim's scope and route have no backpressure, and then asks the route's circuit
    /// breaker.
    ///
    /// # Errors
    /// The reason why no operation may start: the deadline has passed, or the circuit breaker has tripped.
    pub(crate) async fn admit(&self, request: &ClaimRequest, deadline: Instant) -> Result<(), &'static str> {
        while self.has_backpressure_for(request) {
            if Instant::now() >= deadline {
                return Err(
                    "earlier operations of this scope or route wait for their transactions, so no operation is started",
                );
            }
            sleep_until(deadline.min(Instant::now() + POLL_EVERY)).await;
        }
        self.route_breakers.admit(request.handler)
    }

    fn has_backpressure_for(&self, request: &ClaimRequest) -> bool {
        self.backpressure.is_on(&Queue::Route(request.handler))
            || self.backpressure.is_on(&Queue::Scope(request.id.scope().clone()))
    }
}

/// Counts the store's open transactions on a pool. While there are any, a wait for that pool can end.
#[derive(Default)]
pub(crate) struct OpenTransactions(Arc<()>);

impl OpenTransactions {
    /// Counts one transaction until the returned value is dropped.
    pub(super) fn count_one(&self) -> Arc<()> {
        Arc::clone(&self.0)
    }

    pub(crate) fn any(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}
