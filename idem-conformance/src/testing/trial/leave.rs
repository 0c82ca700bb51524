//! The course of a trial whose client never retries, so that only the worker can finish its request.
//!
//! The `stage` holds the state that the store, the providers and the client of a trial share. Its `plan` is
//! the fault of this trial, if it has one, and its `lines` are the story that a failed trial prints.
//! `needs_finding` says that a provider has given an answer that no repeat gets past, so that only a
//! reconciliation can finish the request.

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use idem_core::{BoxError, KeyId, store::State};
use tower::Service;

use super::{Trial, client::RETRIES, exchange};
use crate::{Harness, testing::stage};

impl<H: Harness> Trial<H> {
    /// Like [`send`](Self::send), for a client that leaves for good after the fault. The worker then finishes
    /// the request if it is still open. Returns the response, if the client has got one.
    ///
    /// In some trials the request does nothing at all, so assert that it has done either everything or
    /// nothing. That shows a handler which relies on a retry, such as one that cancels a job and then fails
    /// to queue its replacement.
    ///
    /// # Panics
    /// Ends the trial if the request stays open, unless it is [in doubt](Self::is_in_doubt) after a fault.
    ///
    /// # Cancel safety
    /// A trial whose call is dropped fails.
    pub async fn send_and_leave<S, B, C>(&self, app: &S, request: &Request<B>) -> Option<Response<Bytes>>
    where
        S: Service<Request<B>, Response = Response<C>, Error: Into<BoxError>> + Clone,
        B: Clone,
        C: Body<Error: Into<BoxError>>,
    {
        if !self.stage.read(|state| state.seen.has_worker) {
            self.stage.fail("`send_and_leave` needs a worker; call `Trial::start` or `Trial::worker` first");
        }
        self.stage.change(|state| {
            state.path = Some(request.uri().path().to_owned());
            // Without a retry, no later trial has to try the worker and the client in both orders.
            state.seen.has_client_left = true;
        });
        let response = self.begin(&|| exchange(app.clone(), request.clone())).await;
        self.stage.change(|state| state.lines.push("  the client leaves for good".to_owned()));
        self.leave_to_worker().await;
        // Later calls to a provider are the test's own, and no longer those of the request.
        self.stage.change(|state| state.has_ended = true);
        response?.ok()
    }

    async fn leave_to_worker(&self) {
        // The worker asks about a keyed call only after its third failure, or after its window.
        for round in 0..2 * RETRIES {
            if self.open_keys().await.is_empty() {
                return;
            }
            self.harness.elapse(self.stage.read(|state| state.lease)).await;
            if round > RETRIES && self.stage.read(|state| state.needs_finding) {
                self.end_windows().await;
            }
            self.work().await;
        }
        let keys = self.open_keys().await;
        if keys.is_empty() {
            return;
        }
        let stuck = self.read(self.harness.store().stuck(100).await);
        let is_in_doubt = stuck.iter().any(|stuck| stuck.in_doubt && keys.contains(&stuck.id));
        // Only a fault excuses a doubt, and not one that a reconciliation has to settle.
        let may_stay_in_doubt = self.stage.read(|state| state.plan.is_some() && !state.needs_finding);
        if !is_in_doubt || !may_stay_in_doubt {
            self.stage.fail(format!(
                "the worker has not finished the request{}; it needs the route, and a reconciliation for a call \
                 that no repeat gets past",
                self.cause().await
            ));
        }
        self.stage.change(|state| state.is_in_doubt = true);
    }

    /// Returns the keys that are in progress, of the request and of the jobs that its handler has run.
    async fn open_keys(&self) -> Vec<KeyId> {
        let mut open = Vec::new();
        for id in [self.keys(), self.stage.read(stage::State::own_jobs)].concat() {
            if self.find(&id).await.is_some_and(|record| record.state == State::InProgress) {
                open.push(id);
            }
        }
        open
    }
}
