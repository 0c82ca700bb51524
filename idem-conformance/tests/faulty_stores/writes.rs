//! The rules of every write after the claim, each with a switch that breaks it.

use std::time::Duration;

use idem_core::{
    StoredResponse,
    admin::Decision,
    error::{StoreError, StoreErrorKind},
    store::{
        AttemptId, Claim, Command, MAX_SPAN, Record, RecoveryPoint, Repeat, RepeatUntil, State, Transition,
        state,
    },
};

use crate::{
    bytes,
    defect::Defect,
    rules::{Now, Rules},
};

/// The record to write, if any.
type Written = Result<Option<Record>, StoreError>;

impl Rules {
    pub(crate) fn write(self, row: Option<&Record>, command: &Command<'_>, now: Now) -> Transition<()> {
        let written = match *command {
            Command::Renew(claim, lease) => self.renew(row, claim, lease, now),
            Command::Checkpoint(claim, point, repeat) => self.checkpoint(row, claim, point, repeat, now),
            Command::Complete(claim, response, retention) => {
                self.complete(row, claim, response, retention, now)
            }
            Command::Release(claim, retention) => self.release(row, claim, retention, now),
            Command::Resolve(seen, decision, retention, fresh) => {
                self.resolve(row, seen, decision, retention, fresh, now)
            }
        };
        match written {
            Ok(write) => Transition { write, answer: Ok(()) },
            Err(error) => Transition { write: None, answer: Err(error) },
        }
    }

    /// The record, if the claim's fence is current or the defect `any_owner` lets every owner write.
    fn fenced<'a>(
        self,
        row: Option<&'a Record>,
        claim: &Claim,
        any_owner: Defect,
    ) -> Result<&'a Record, StoreError> {
        row.filter(|row| row.fence() == claim.fence() || self.wrong(any_owner)).ok_or_else(lost)
    }

    /// The span, if a store accepts it.
    fn span(
        self,
        span: Duration,
        clamps: Defect,
        check: impl FnOnce(Duration) -> Result<(), StoreError>,
    ) -> Result<Duration, StoreError> {
        if self.wrong(clamps) {
            return Ok(span.min(MAX_SPAN));
        }
        check(span).map(|()| span)
    }

    fn renew(self, row: Option<&Record>, claim: &Claim, lease: Duration, now: Now) -> Written {
        let lease = self.span(lease, Defect::RenewClampsSpans, state::check_renewal)?;
        let row = self.fenced(row, claim, Defect::RenewWithoutFence)?;
        let ended = row.state != State::InProgress && !self.wrong(Defect::RenewAfterEnd);
        let too_late = now.store >= row.lease_until && self.wrong(Defect::RenewNeedsLiveLease);
        if ended || too_late {
            return Err(lost());
        }
        Ok(Some(self.renewed(row, lease, now)))
    }

    fn checkpoint(
        self,
        row: Option<&Record>,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
        now: Now,
    ) -> Written {
        let repeat = match repeat {
            Repeat::Until(window) => {
                Repeat::Until(self.span(window, Defect::CheckpointClampsSpans, |window| {
                    state::check_span("checkpoint", "window", window)
                })?)
            }
            repeat => repeat,
        };
        let row = self.fenced(row, claim, Defect::CheckpointWithoutFence)?;
        if row.state != State::InProgress && !self.wrong(Defect::CheckpointAfterEnd) {
            return Err(lost());
        }
        let itself = row.point.as_ref() == Some(point);
        let past = repeat == Repeat::Again && !row.repeat_until.allows(now.store);
        let forgiven =
            self.wrong(Defect::AgainPastItsTime) || (itself && self.wrong(Defect::AgainPastItsTimeForItself));
        if past && !forgiven {
            return Err(StoreError::new(StoreErrorKind::TooLate, "checkpoint"));
        }
        if row.checkpoint >= point.checkpoint() && !self.wrong(Defect::CheckpointUnnumbered) {
            let fine = match row.checkpoint == point.checkpoint() {
                true if itself => !self.wrong(Defect::CheckpointSameIsRefused),
                true if self.wrong(Defect::CheckpointIgnoresName) => {
                    row.point.as_ref().is_some_and(|last| last.data() == point.data())
                }
                true => self.wrong(Defect::CheckpointOtherIsFine),
                false => self.wrong(Defect::CheckpointLowerIsFine),
            };
            return if fine { Ok(None) } else { Err(invalid("checkpoint")) };
        }
        if point.checkpoint() > row.checkpoint + 1 && self.wrong(Defect::CheckpointRefusesSkips) {
            return Err(invalid("checkpoint"));
        }
        let mut lease_until = row.lease_until;
        if self.wrong(Defect::CheckpointRenews) {
            lease_until += now.store.duration_since(row.claimed_at).unwrap_or_default();
        }
        let point = if self.wrong(Defect::PointAsText) { bytes::point_as_text(point) } else { point.clone() };
        Ok(Some(Record {
            checkpoint: point.checkpoint(),
            point: Some(point),
            repeat_until: self.repeat_until(row.repeat_until, repeat, now),
            lease_until,
            version: row.version + 1,
            request: row.request.clone().filter(|_| !self.wrong(Defect::RequestForgottenByCheckpoint)),
            ..row.clone()
        }))
    }

    fn repeat_until(self, old: RepeatUntil, repeat: Repeat, now: Now) -> RepeatUntil {
        match repeat {
            Repeat::Always if self.wrong(Defect::AlwaysNeverRaises) => old,
            Repeat::Keep if self.wrong(Defect::KeepRaises) => RepeatUntil::Always,
            Repeat::Again if self.wrong(Defect::AgainPushesTime) => match old {
                RepeatUntil::At(end) => RepeatUntil::At(end.max(now.store + Duration::from_hours(1))),
                RepeatUntil::Never | RepeatUntil::Always => old,
            },
            Repeat::Always => RepeatUntil::Always,
            Repeat::Never => RepeatUntil::Never,
            Repeat::Again | Repeat::Keep => old,
            Repeat::Until(window) => {
                let end = RepeatUntil::At(now.store + window);
                match old {
                    RepeatUntil::At(_) if self.wrong(Defect::UntilTakesLater) => old.max(end),
                    RepeatUntil::Never if self.wrong(Defect::UntilSoftensNever) => end,
                    RepeatUntil::At(_) | RepeatUntil::Never | RepeatUntil::Always => old.min(end),
                }
            }
        }
    }

    fn complete(
        self,
        row: Option<&Record>,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
        now: Now,
    ) -> Written {
        let retention = self.span(retention, Defect::EndClampsSpans, |retention| {
            state::check_span("complete", "retention", retention)
        })?;
        let row = row.ok_or_else(lost)?;
        let same_token = row.token == claim.fence().token && self.wrong(Defect::CompleteComparesOnlyToken);
        if row.fence() != claim.fence() && !same_token && !self.wrong(Defect::CompleteWithoutFence) {
            let taken =
                matches!(row.state, State::Completed { .. }) && self.wrong(Defect::CompletedByOtherIsMine);
            return if taken { Ok(None) } else { Err(lost()) };
        }
        let open = row.state == State::InProgress && row.repeat_until != RepeatUntil::Always;
        if open && self.wrong(Defect::CompleteRefusesOpenEffect) {
            return Err(invalid("complete"));
        }
        let write = match row.state {
            State::InProgress => now.store < row.lease_until || !self.wrong(Defect::CompleteNeedsLiveLease),
            State::Completed { .. } if self.wrong(Defect::CompleteOverwrites) => true,
            State::Completed { .. } if self.wrong(Defect::CompleteNotRepeatable) => false,
            State::Completed { .. } => return Ok(None),
            State::Failed { .. } => self.wrong(Defect::CompleteAfterRelease),
        };
        if !write {
            return Err(lost());
        }
        let response = bytes::response(self.0, response);
        Ok(Some(self.ended(row, State::Completed { response, ended_at: now.store }, retention, now)))
    }

    fn release(self, row: Option<&Record>, claim: &Claim, retention: Duration, now: Now) -> Written {
        let retention = self.span(retention, Defect::EndClampsSpans, |retention| {
            state::check_span("release", "retention", retention)
        })?;
        let row = self.fenced(row, claim, Defect::ReleaseWithoutFence)?;
        if row.repeat_until != RepeatUntil::Always && self.wrong(Defect::ReleaseLooksAtEffectsFirst) {
            return Err(invalid("release"));
        }
        match row.state {
            State::InProgress
                if row.repeat_until != RepeatUntil::Always && !self.wrong(Defect::ReleaseWithOpenEffect) =>
            {
                return Err(invalid("release"));
            }
            State::InProgress
                if now.store >= row.lease_until && self.wrong(Defect::ReleaseNeedsLiveLease) =>
            {
                return Err(lost());
            }
            State::Failed { .. } if !self.wrong(Defect::ReleaseNotRepeatable) => return Ok(None),
            State::Completed { .. } if !self.wrong(Defect::ReleaseOverwritesAnswer) => return Err(lost()),
            State::Failed { .. } => return Err(lost()),
            State::InProgress | State::Completed { .. } => {}
        }
        let mut record = self.ended(row, State::Failed { ended_at: now.store }, retention, now);
        let is_kept = self.wrong(Defect::ReleaseNeverShortens)
            || (retention.is_zero() && self.wrong(Defect::ReleaseNeverFrees));
        if !is_kept {
            record.expires_at = now.store + retention;
        }
        if self.wrong(Defect::ReleaseEndsLease) {
            record.lease_until = now.store;
        }
        if self.wrong(Defect::ReleaseForgetsPoint) {
            record.point = None;
        }
        Ok(Some(record))
    }

    fn ended(self, row: &Record, state: State, retention: Duration, now: Now) -> Record {
        let expires_at = match self.0 {
            Some(Defect::EndKeepsExpiry) => row.expires_at,
            Some(Defect::EndShrinksExpiry) => now.store + retention,
            _ => row.expires_at.max(now.store + retention),
        };
        let dropped = match state {
            State::Completed { .. } => !self.wrong(Defect::RequestOutlivesAnswer),
            State::Failed { .. } => self.wrong(Defect::RequestForgottenByRelease),
            State::InProgress => false,
        };
        let request = row.request.clone().filter(|_| !dropped);
        Record { state, version: row.version + 1, expires_at, request, ..row.clone() }
    }

    fn resolve(
        self,
        row: Option<&Record>,
        seen: &Record,
        decision: &Decision,
        retention: Duration,
        fresh: AttemptId,
        now: Now,
    ) -> Written {
        let retention = self.span(retention, Defect::ResolveClampsSpans, |_| Ok(()))?;
        let is_unchecked = self.wrong(Defect::ResolveUnchecked);
        let forgets = self.wrong(Defect::ResolveForgetsEffects) && *decision == Decision::NotDone;
        if forgets || self.wrong(Defect::ResolveResumesAnywhere) {
            state::check_span("resolve", "retention", retention)?;
        } else {
            state::check_resolve(seen, decision, retention)?;
        }
        let row = row.filter(|row| row.operation == seen.operation || is_unchecked).ok_or_else(lost)?;
        let next = row.version == seen.version + 1
            && (row.token == seen.token + 1 || self.wrong(Defect::ResolveTakesEndsForItself));
        let again = next
            && (holds(row, decision) || self.wrong(Defect::ResolveAnyDecisionAgain))
            && !self.wrong(Defect::ResolveNotRepeatable);
        if again {
            return Ok(None);
        }
        let moved = row.version != seen.version && !self.wrong(Defect::ResolveWithoutVersion);
        let settled = !row.is_stuck(now.store) && !self.wrong(Defect::ResolveAnything);
        let runnable = !row.is_in_doubt(now.store) && self.wrong(Defect::ResolveOnlyDoubt);
        if (moved || settled || runnable) && !is_unchecked {
            return Err(lost());
        }
        let mut record = match decision {
            Decision::Complete(response) => {
                let state = State::Completed { response: response.clone(), ended_at: now.store };
                self.ended(row, state, retention, now)
            }
            Decision::NotDone => self.ended(row, State::Failed { ended_at: now.store }, retention, now),
            Decision::Resume(point) => Record {
                checkpoint: point.checkpoint(),
                point: Some(point.clone()),
                version: row.version + 1,
                expires_at: match self.0 {
                    Some(Defect::ResolveResumeExtends) => row.expires_at.max(now.store + retention),
                    _ => row.expires_at,
                },
                ..row.clone()
            },
        };
        if *decision == Decision::NotDone {
            record.point = row.point.clone().filter(|_| self.wrong(Defect::ResolveFailKeepsPoint));
            record.checkpoint *= u64::from(!self.wrong(Defect::ResolveFailFreesNumbers));
        }
        if self.wrong(Defect::RequestForgottenByDecision) {
            record.request = None;
        }
        record.token += u64::from(!self.wrong(Defect::ResolveKeepsToken));
        if !self.wrong(Defect::ResolveKeepsAttempt) {
            record.attempt = fresh;
        }
        if !self.wrong(Defect::ResolveKeepsMark) {
            record.repeat_until = RepeatUntil::Always;
        }
        if matches!(decision, Decision::Resume(point) if point.keeps_doubt())
            && !self.wrong(Defect::ResolveEndsDoubt)
        {
            record.repeat_until = RepeatUntil::Never;
        }
        if self.wrong(Defect::ResolveForgetsRetention) {
            record.expires_at = row.expires_at;
        }
        Ok(Some(record))
    }
}

/// Whether the record contains exactly this decision.
fn holds(row: &Record, decision: &Decision) -> bool {
    match decision {
        Decision::Complete(decided) => {
            matches!(&row.state, State::Completed { response, .. } if response == decided)
        }
        Decision::NotDone => matches!(row.state, State::Failed { .. }) && row.point.is_none(),
        Decision::Resume(point) => row.state == State::InProgress && row.point.as_ref() == Some(point),
    }
}

fn lost() -> StoreError {
    StoreError::new(StoreErrorKind::ClaimLost, "write")
}

fn invalid(call: &'static str) -> StoreError {
    StoreError::new(StoreErrorKind::Invalid, call)
}
