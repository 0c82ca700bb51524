//! Commits the start record of an effect before its call, and withdraws it if the call was not made.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Progress, Run, cancel_safety::shield};
use crate::{
    Effect, Error,
    error::ErrorKind,
    journal::{Open, Point},
    store::Repeat,
};

impl Run {
    /// Commits the start record of an effect, unless the effect needs none. The call may follow at once.
    pub(super) async fn commit_start_record(
        &self,
        progress: &mut Progress,
        name: &str,
        effect: Effect,
        open: Option<Open>,
    ) -> Result<(), Error> {
        let (first, mut repeat) = match (effect.repeat, open) {
            (Repeat::Always, None)
                if progress.journal.is_pending_void(name) && progress.journal.open() != Some(Open::Never) =>
            {
                (None, Repeat::Again)
            }
            (Repeat::Always, None) => return self.check_lease(),
            (Repeat::Until(window), None) => {
                (Some(Open::Keyed), Repeat::Until(window.saturating_sub(self.policy().margin())))
            }
            (Repeat::Never, None) => (Some(Open::Never), Repeat::Never),
            (Repeat::Until(_), Some(Open::Keyed)) => (None, Repeat::Again),
            // The effect may have happened, and a former or a present rule forbids its repeat.
            _ => {
                return Err(Error::new(ErrorKind::EffectUnknown, "the effect may have been done before"));
            }
        };
        loop {
            let point = match first {
                Some(open) if repeat != Repeat::Again => progress.journal.add_start_record(name, open)?,
                Some(_) | None => progress.journal.point(Point::effect(name))?,
            };
            debug_assert!(point.needs_sync(), "a start record waits for the disk");
            let sent = Instant::now();
            let written = if progress.take_claimed_start_record(&point) {
                Ok(())
            } else {
                self.checkpoint(progress, &point, repeat).await
            };
            let committed = written.and_then(|()| {
                progress.journal.confirm();
                self.check_lease()
            });
            if let Err(error) = committed {
                return Err(self.abandon_call(progress, name, first.is_some(), error).await);
            }
            // A slow commit uses up the window of a keyed effect, so the store is asked again. Other effects
            // have no window.
            if first == Some(Open::Never) || sent.elapsed() < self.policy().call_within {
                return Ok(());
            }
            repeat = Repeat::Again;
        }
    }

    /// Drops a call whose start record was not committed, or was committed too late. `first` says that
    /// this call would have opened the effect. Returns the error for the work.
    async fn abandon_call(&self, progress: &mut Progress, name: &str, first: bool, error: Error) -> Error {
        if first {
            progress.journal.not_called(name);
            let _ = self.commit_pending(progress).await;
        }
        let (kind, message) = match (error.kind(), first) {
            (ErrorKind::Unavailable | ErrorKind::Unknown, true) => (
                ErrorKind::EffectNotDone,
                "the start record of the effect is not committed; nothing was called",
            ),
            (ErrorKind::Unavailable | ErrorKind::Unknown, false) => {
                (ErrorKind::EffectUnknown, "the effect may have been done before, and was not repeated")
            }
            _ => return error,
        };
        Error::new(kind, message).with_source(error)
    }

    /// Withdraws the start record of a call that was not done, even if the caller is dropped.
    pub(super) async fn withdraw(self: &Arc<Self>, name: &str, effect: Effect) -> Result<(), Error> {
        let (run, name) = (Arc::clone(self), name.to_owned());
        let withdrawing = async move {
            let mut progress = run.lock_running().await?;
            progress.journal.not_called(&name);
            progress.journal.set_refused(&name, !effect.needs_start_record());
            if effect == Effect::at_most_once() {
                progress.journal.not_done_engine = run.options.engine_id;
            }
            progress.repeatable_calls -= usize::from(!effect.needs_start_record());
            run.commit_pending(&mut progress).await
        };
        shield(withdrawing).await
    }

    /// # Errors
    /// `ClaimLost` if the lease may be over, because another owner may make the same call.
    fn check_lease(&self) -> Result<(), Error> {
        if self.lease.is_over() {
            return Err(Error::new(ErrorKind::ClaimLost, "the lease may be over; nothing was called"));
        }
        Ok(())
    }
}
