//! Runs a handler that takes no `Operation`, and whose calls idem therefore cannot see.
//!
//! Such a handler may charge a card at any line, so the whole of it counts as one call. Under `at_most_once`, that
//! is an effect with the name `HANDLER`, and a crash leaves it in doubt. Under `repeatable`, a retry runs it again.

use futures_util::future::BoxFuture;

use super::{Run, kind::RunKind};
use crate::{
    Effect, Error,
    admission::Permit,
    error::ErrorKind,
    journal::{HANDLER, Label, Point, PointName},
};

impl Run {
    /// Declares the rest of the work as one effect that is never repeated, and commits its start record.
    pub(crate) fn at_most_once(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let _call_permit = self.call_permit().await?;
            let mut progress = self.lock_running().await?;
            progress.check_blocked()?;
            if !progress.journal.may_run_at_most_once() {
                let message =
                    "an effect or a step has begun, so the work cannot run at most once; nothing ran";
                return Err(Error::new(ErrorKind::Invalid, message));
            }
            self.sync_claim(&mut progress).await?;
            let is_decided = progress.journal.entry(HANDLER).is_some_and(|entry| entry.was_refused);
            if self.may_lack_start_record(Effect::at_most_once()) && !is_decided {
                return Err(self.put_in_doubt(&mut progress, &[Label::of(HANDLER)]).await);
            }
            // A draining engine must not drop the work after its start record.
            if !self.permit(|permit| permit.as_mut().is_some_and(Permit::pin)) {
                return Err(Error::new(ErrorKind::Unavailable, "the engine is draining; nothing ran"));
            }
            if is_decided {
                progress.journal.set_refused(HANDLER, false);
            }
            self.commit_start_record(&mut progress, HANDLER, Effect::at_most_once(), None).await
        })
    }

    /// Counts the rest of the work as one repeatable call, and names the recovery point so that a worker can
    /// end the operation after a crash.
    pub(crate) async fn repeatable(&self) -> Result<(), Error> {
        let mut progress = self.lock_running().await?;
        progress.check_blocked()?;
        if progress.journal.recorded().next().is_some() {
            let message = "a resumable handler has begun this request and has recorded something, so a \
                repeatable handler cannot finish it; nothing ran";
            return Err(Error::new(ErrorKind::Invalid, message));
        }
        if self.caller().is_worker() {
            return Err(Error::new(ErrorKind::Invalid, "a worker runs no repeatable handler; nothing ran"));
        }
        self.sync_claim(&mut progress).await?;
        self.set_kind(RunKind::Repeatable);
        let came_with_claim = self.claim.fence().token == 1
            && self.claim.point().and_then(|it| PointName::of(it).unheld()) == Some(Point::Repeatable);
        if !came_with_claim {
            // This needs no sync. Without the name, a later owner still assumes that a call was made.
            self.write_journal(&mut progress, Point::Repeatable, false).await?;
        }
        progress.repeatable_calls += 1;
        Ok(())
    }
}
