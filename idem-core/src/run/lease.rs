//! The renewal of the lease while the work runs.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};

use super::{Run, Stage};
use crate::{
    error::StoreErrorKind,
    event,
    run::{cancel_safety::shield, write_retry::catch_panic},
};

/// The owner's estimate of its lease, on its own monotonic clock.
///
/// The estimate counts from the time when the claim or the renewal was *sent*, and ends 5 % early because
/// clocks drift. So it ends before the lease in the store, unless the host was suspended. The estimate only
/// helps to stop early. The fencing token protects the record.
#[derive(Debug)]
pub(crate) struct Lease {
    ends: watch::Sender<Option<Instant>>,
}

impl Lease {
    /// Creates the estimate. `sent` is the time when the claim was sent.
    pub(crate) fn granted(span: Duration, sent: Instant) -> Self {
        Self { ends: watch::Sender::new(Some(end(span, sent))) }
    }

    /// Extends the lease after a renewal that was sent at `sent`.
    pub(crate) fn extend(&self, span: Duration, sent: Instant) {
        self.ends.send_modify(|ends| *ends = ends.map(|ends| ends.max(end(span, sent))));
    }

    pub(crate) fn lose(&self) {
        self.ends.send_replace(None);
    }

    /// Returns the end of the lease, or `None` if the lease is lost for good.
    pub(crate) fn ends(&self) -> Option<Instant> {
        *self.ends.borrow()
    }

    /// Returns whether the lease may be over.
    pub(crate) fn is_over(&self) -> bool {
        self.ends().is_none_or(|ends| ends <= Instant::now())
    }

    /// Returns whether less than this time is left of a lease that is not lost.
    pub(crate) fn ends_within(&self, time: Duration) -> bool {
        self.ends().is_some_and(|ends| ends < Instant::now() + time)
    }

    /// Waits until the lease is lost.
    pub(crate) async fn lost(&self) {
        // `self` owns the sender, so the channel stays open.
        let _ = self.ends.subscribe().wait_for(Option::is_none).await;
    }
}

fn end(span: Duration, sent: Instant) -> Instant {
    sent + span - span / 20
}

impl Run {
    /// Renews a claim that has spent half of its lease in a queue. If the run ended instead, the client's retry
    /// would join the same queue, and a backlog would never shrink. The store refuses the renewal if another
    /// owner has come in between.
    pub(crate) async fn renew_late_claim(&self) {
        let span = self.policy().lease_span();
        let waited = self.started.elapsed();
        if waited >= span / 2 {
            let _progress = self.lock().await;
            let within = self.policy().settle_within;
            // The renewal and the first start record may each wait as long again.
            self.renew_for(span + waited.min(within) * 2, Instant::now() + within, true).await;
        }
    }

    /// Renews the lease until it is lost. Never returns, because the work may continue without a lease.
    pub(crate) async fn heartbeat(self: &Arc<Self>) -> Infallible {
        let span = self.policy().lease_span();
        let last = Instant::now() + self.policy().max_execution;
        let mut next = Instant::now() + span / 3;
        while let Some(ends) = self.lease.ends() {
            // The longer lease of a late claim needs no renewal yet.
            next = next.max(ends - span * 2 / 3);
            sleep_until(next.min(ends).min(last)).await;
            let due = Instant::now();
            // A transaction holds this lock until it has ended. Its row lock prevents a takeover in the
            // meantime.
            let Ok(progress) = timeout_at(last, self.lock()).await else { break };
            let now = Instant::now();
            if now >= last {
                break;
            }
            if !matches!(progress.stage, Stage::Running) {
                self.lease.lose();
            } else if self.lease.ends() != Some(ends) {
                // A transaction has renewed or lost the lease.
                next = now + span / 3;
            } else if due >= ends {
                event::lease_over(&self.claim, false);
                self.lease.lose();
            } else {
                // If the lease ended during a transaction, the row lock still protected it, and the store
                // decides whether it can be renewed. The end of the run waits for this lock, so the renewal
                // has a time limit.
                let deadline = if now < ends { ends } else { now + span / 12 };
                let deadline = deadline.min(now + self.policy().settle_within);
                let run = Arc::clone(self);
                // The lock is held until the store has replied. A renewal that arrives after the end of the
                // run would keep the key busy.
                let renewal = async move {
                    let _progress = progress;
                    run.renew(deadline).await
                };
                let is_confirmed = shield(renewal).await;
                next = if is_confirmed { now + span / 3 } else { Instant::now() + span / 12 };
            }
        }
        sleep_until(last).await;
        if self.lease.ends().is_some() {
            event::lease_over(&self.claim, true);
        }
        // A run that hangs must not block other runs.
        self.release_permit();
        pending().await
    }

    /// Waits until a call has to be dropped. The last renewal leaves two thirds of a lease, so the calls in flight
    /// may still end. There are two timers, so that a process that was frozen gets that time too.
    pub(super) async fn overdue(&self) {
        sleep_until(self.started + self.policy().max_execution).await;
        sleep_until(Instant::now() + self.policy().lease_span() / 2).await;
    }

    /// Renews the lease. The caller holds the lock on the record. Returns whether the store confirmed it in
    /// time.
    pub(crate) async fn renew(&self, deadline: Instant) -> bool {
        self.renew_for(self.policy().lease_span(), deadline, true).await
    }

    /// Renews the lease in place of the heartbeat, while the holder of the lock waits for the store. A
    /// failure does not mean that the lease is lost, since the write that the run waits for may have ended
    /// the operation.
    pub(super) async fn renew_while_waiting(&self) {
        let span = self.policy().lease_span();
        if self.lease.ends_within(span * 2 / 3) {
            self.renew_for(span, Instant::now() + self.policy().settle_within, false).await;
        }
    }

    async fn renew_for(&self, span: Duration, deadline: Instant, trusts_errors: bool) -> bool {
        let sent = Instant::now();
        let renewal = catch_panic("renew", self.store.renew(&self.claim, span));
        match timeout_at(deadline, renewal).await {
            Ok(Ok(())) => {
                self.lease.extend(span, sent);
                return true;
            }
            Ok(Err(_)) if !trusts_errors => {}
            Ok(Err(error)) if error.kind() == StoreErrorKind::ClaimLost => {
                event::claim_lost(&self.claim, "renew");
                self.lease.lose();
            }
            // The lease is not lost after one failed renewal. The next one follows soon.
            Ok(Err(error)) => event::renewal_failed(&self.claim, &error),
            Err(_) => {}
        }
        false
    }
}
