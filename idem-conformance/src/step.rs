//! One call of a store as a value. The suite can make it, repeat it, and give it to the state functions.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem_core::{
    KeyId, StoredResponse,
    admin::{Admin, Decided, Decision},
    error::{StoreError, StoreErrorKind},
    store::{
        AttemptId, Claim, ClaimOutcome, ClaimRequest, Command, OperationId, Origin, Record, RecoveryPoint,
        Repeat, state,
    },
};

use crate::{
    Call,
    trail::{Trail, shown},
};

/// The name and the reason for every decision in the suite.
#[expect(clippy::expect_used, reason = "the texts are valid")]
pub(crate) fn decided() -> Decided {
    Decided::new("conformance", "a case wants to see it").expect("a valid entry")
}

/// A call.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Claim(Arc<ClaimRequest>),
    Look(Arc<ClaimRequest>),
    Renew(Arc<Claim>, Duration),
    Checkpoint(Arc<Claim>, RecoveryPoint, Repeat),
    Complete(Arc<Claim>, StoredResponse, Duration),
    Release(Arc<Claim>, Duration),
    Resolve(Box<Record>, Decision, Duration),
    Find(KeyId),
    /// Sweeps the whole store, for races. Only the one key is checked.
    Sweep(KeyId),
}

/// The answer.
#[derive(Debug)]
pub(crate) enum Reply {
    Claim(Result<ClaimOutcome, StoreErrorKind>),
    /// `None` if a claim would get the key.
    Looked(Result<Option<ClaimOutcome>, StoreErrorKind>),
    Write(Result<(), StoreErrorKind>),
    Swept(Result<u64, StoreErrorKind>),
    Found(Result<Option<Box<Record>>, StoreErrorKind>),
}

impl Step {
    /// The key of the call.
    pub(crate) fn id(&self) -> &KeyId {
        match self {
            Self::Claim(request) | Self::Look(request) => &request.id,
            Self::Renew(claim, _)
            | Self::Checkpoint(claim, ..)
            | Self::Complete(claim, ..)
            | Self::Release(claim, _) => claim.id(),
            Self::Resolve(seen, ..) => &seen.id,
            Self::Find(id) | Self::Sweep(id) => id,
        }
    }

    /// The method of the call.
    pub(crate) const fn method(&self) -> Call {
        match self {
            Self::Claim(_) => Call::Claim,
            Self::Look(_) => Call::Look,
            Self::Renew(..) => Call::Renew,
            Self::Checkpoint(..) => Call::Checkpoint,
            Self::Complete(..) => Call::Complete,
            Self::Release(..) => Call::Release,
            Self::Resolve(..) => Call::Resolve,
            Self::Find(_) => Call::Find,
            Self::Sweep(_) => Call::Sweep,
        }
    }

    /// Makes the call.
    pub(crate) async fn call(&self, store: &dyn Admin) -> Reply {
        let trail = Trail::current();
        let [scope, key] = [self.id().scope().as_str(), self.id().key().as_str()].map(shown);
        trail.input(&format!("{:?} of the key {key} in the scope {scope}", self.method()));
        let kind = |error: StoreError| {
            trail.error(&error);
            error.kind()
        };
        let written = match self {
            Self::Claim(request) => return Reply::Claim(store.claim(request).await.map_err(kind)),
            Self::Look(request) => return Reply::Looked(store.look(request).await.map_err(kind)),
            Self::Find(id) => {
                let found = store.find(id).await.map_err(kind);
                return Reply::Found(found.map(|record| record.map(Box::new)));
            }
            Self::Sweep(_) => return Reply::Swept(store.sweep(1000).await.map_err(kind)),
            Self::Renew(claim, lease) => store.renew(claim, *lease).await,
            Self::Checkpoint(claim, point, repeat) => store.checkpoint(claim, point, *repeat).await,
            Self::Complete(claim, response, retention) => store.complete(claim, response, *retention).await,
            Self::Release(claim, retention) => store.release(claim, *retention).await,
            Self::Resolve(seen, decision, retention) => {
                store.resolve(seen, decision, &decided(), *retention).await
            }
        };
        Reply::Write(written.map_err(kind))
    }

    /// Makes the call, and repeats it while the store says that it did not do the call.
    pub(crate) async fn insist(&self, store: &dyn Admin) -> Reply {
        for _ in 0..50 {
            let reply = self.call(store).await;
            if reply.error() != Some(StoreErrorKind::Unavailable) {
                return reply;
            }
            tokio::task::yield_now().await;
        }
        self.call(store).await
    }

    /// The result of the state functions: the record afterwards and the answer.
    pub(crate) fn decide(
        &self,
        record: Option<Record>,
        now: SystemTime,
        drawn: &Random,
    ) -> (Option<Record>, Reply) {
        let command = match self {
            Self::Claim(request) => {
                let step = state::claim(record.as_ref(), request, now, drawn.operation);
                return (step.write.or(record), Reply::Claim(step.answer.map_err(|error| error.kind())));
            }
            Self::Look(request) => {
                let seen = state::look(record.as_ref(), request, now).map_err(|error| error.kind());
                return (record, Reply::Looked(seen));
            }
            Self::Find(_) => return (record.clone(), Reply::Found(Ok(record.map(Box::new)))),
            Self::Sweep(_) => {
                let is_swept = !drawn.passed_over && record.as_ref().is_some_and(|it| it.is_expired(now));
                return if is_swept { (None, Reply::Swept(Ok(1))) } else { (record, Reply::Swept(Ok(0))) };
            }
            Self::Renew(claim, lease) => Command::Renew(claim, *lease),
            Self::Checkpoint(claim, point, repeat) => Command::Checkpoint(claim, point, *repeat),
            Self::Complete(claim, response, retention) => Command::Complete(claim, response, *retention),
            Self::Release(claim, retention) => Command::Release(claim, *retention),
            Self::Resolve(seen, decision, retention) => {
                Command::Resolve(seen, decision, *retention, drawn.attempt)
            }
        };
        let step = state::write(record.as_ref(), &command, now);
        (step.write.or(record), Reply::Write(step.answer.map_err(|error| error.kind())))
    }
}

/// The random values and free choices of a store.
#[derive(Debug)]
pub(crate) struct Random {
    /// A sweep may leave a record to the next sweep if another call uses the record at the same time.
    pub(crate) passed_over: bool,
    pub(crate) operation: OperationId,
    pub(crate) attempt: AttemptId,
}

impl Random {
    /// New ids, and a sweep that leaves no record out.
    pub(crate) fn afresh() -> Self {
        Self { passed_over: false, operation: OperationId::random(), attempt: AttemptId::random() }
    }
}

impl Reply {
    /// The error's kind, if it is one.
    pub(crate) fn error(&self) -> Option<StoreErrorKind> {
        match self {
            Self::Claim(reply) => reply.as_ref().err().copied(),
            Self::Looked(reply) => reply.as_ref().err().copied(),
            Self::Write(reply) => reply.err(),
            Self::Swept(reply) => reply.err(),
            Self::Found(reply) => reply.as_ref().err().copied(),
        }
    }

    /// The answer in one or two words. `wrote` says whether the record changed.
    pub(crate) fn word(&self, wrote: bool) -> &'static str {
        match self {
            Self::Claim(Ok(ClaimOutcome::Claimed(claim))) => match claim.origin() {
                Origin::New => "new",
                Origin::Expired => "expired",
                Origin::Reissued => "reissued",
                Origin::Retried => "retried",
                Origin::TakenOver => "taken over",
            },
            Self::Looked(Ok(None)) => "free",
            Self::Claim(Ok(outcome)) | Self::Looked(Ok(Some(outcome))) => match outcome {
                ClaimOutcome::Claimed(_) => "claimed",
                ClaimOutcome::Completed(_) => "completed",
                ClaimOutcome::InProgress { .. } => "in progress",
                ClaimOutcome::InDoubt { .. } => "in doubt",
                ClaimOutcome::Mismatch => "mismatch",
            },
            Self::Write(Ok(())) if wrote => "written",
            Self::Write(Ok(())) | Self::Swept(Ok(_)) => "ok",
            Self::Found(Ok(None)) => "none",
            Self::Found(Ok(Some(_))) => "some",
            Self::Claim(Err(kind))
            | Self::Looked(Err(kind))
            | Self::Write(Err(kind))
            | Self::Swept(Err(kind))
            | Self::Found(Err(kind)) => kind.name(),
        }
    }

    /// The claim, if there is one.
    pub(crate) fn claim(&self) -> Option<&Claim> {
        match self {
            Self::Claim(Ok(ClaimOutcome::Claimed(claim))) => Some(claim),
            Self::Claim(_) | Self::Looked(_) | Self::Write(_) | Self::Swept(_) | Self::Found(_) => None,
        }
    }
}
