//! An operator's two commands to the worker: stop running an operation, and retry it.
//!
//! The command is a note in the journal, and is written under a claim. A decision would end the window of an
//! open effect, so the note is written as a decision only for an operation in doubt, which nobody can claim.

use std::time::{Duration, SystemTime};

use super::{Admin, Decided, Decision, LogEntry};
use crate::{
    Error,
    error::ErrorKind,
    fingerprint::Fingerprints,
    journal::{Journal, Open, OperatorCommand, Point, PointName},
    store::{Claim, ClaimOutcome, ClaimRequest, Origin, Record, Repeat, State},
};

/// The lease of the claim under which a command is written. If the command fails after its claim, the next
/// attempt has to wait this long.
const LEASE: Duration = Duration::from_secs(30);

/// Keeps every worker and relay from running an open operation, until [`retry`] is called. The operation is
/// listed as [stopped](super::Stuck::is_stopped).
///
/// It undoes nothing. A reconciliation still settles what is in doubt, and the client's own retry still runs.
/// An operation in doubt stays so. On the stores of idem, the log gets an entry.
///
/// # Errors
/// `ClaimLost` if the operation runs at this moment, or has ended. `Corrupt` if its journal cannot be read.
/// `Unavailable` or `Unknown`: call it again, after 30 seconds if it then runs.
///
/// # Cancel safety
/// A dropped call is like one that has returned `Unknown`.
pub async fn stop(store: &dyn Admin, seen: &Record, decided: &Decided) -> Result<(), Error> {
    apply_command(store, seen, true, format!("stopped by {}: {}", decided.by(), decided.reason())).await?;
    log(store, seen, "stopped", decided).await;
    Ok(())
}

/// Lets the worker run an operation again, after [`stop`] or after [a limit](crate::worker::Worker#limits).
/// The counts for those limits and the request's age start from zero, so the worker may make the first call
/// for an old request.
///
/// # Errors
/// As for [`stop`].
///
/// # Cancel safety
/// As for [`stop`].
pub async fn retry(store: &dyn Admin, seen: &Record, decided: &Decided) -> Result<(), Error> {
    let text = format!("given back to the worker by {}: {}", decided.by(), decided.reason());
    apply_command(store, seen, false, text).await?;
    log(store, seen, "retried", decided).await;
    Ok(())
}

async fn log(store: &dyn Admin, seen: &Record, action: &str, decided: &Decided) {
    let mut entry = LogEntry::new(action, "", decided.clone());
    (entry.key, entry.operation) = (Some(seen.id.clone()), Some(seen.operation));
    entry.write(store).await;
}

impl Decided {
    /// Returns whether idem has made this decision only to store a stop or a retry. Not a stable interface.
    #[doc(hidden)]
    pub fn is_note(&self) -> bool {
        // The rest of the sentence differs between releases.
        self.by() == "idem" && self.reason().starts_with("only to note ")
    }
}

/// Writes a stop, or a retry if `stop` is false, into the journal of an operation whose lease is over.
async fn apply_command(store: &dyn Admin, seen: &Record, stop: bool, text: String) -> Result<(), Error> {
    let busy = || Error::new(ErrorKind::ClaimLost, "the operation is running, or has ended");
    let find_in_progress = async || {
        let is_in_progress =
            |record: &Record| record.operation == seen.operation && record.state == State::InProgress;
        store.find(&seen.id).await?.filter(is_in_progress).ok_or_else(busy)
    };
    let record = find_in_progress().await?;
    let mut journal = record.journal()?;
    let request =
        ClaimRequest::new(seen.id.clone(), Fingerprints::new(seen.fingerprint), LEASE, seen.retention())?;
    let outcome = store.claim(&request).await?;
    if matches!(outcome, ClaimOutcome::InDoubt { .. }) {
        journal.forbid_repeats();
        journal.resume(None);
        let at = if stop { 0 } else { unix_seconds(store_time(store).await?.ok_or_else(busy)?) };
        journal.tries = journal.tries.after(OperatorCommand { stop, text, at });
        let point = journal.point(journal.last_point())?.with_doubt(true);
        let decided = Decided::new("idem", "only to note a stop or a retry; it stays in doubt")?;
        return Ok(store.resolve(&record, &Decision::Resume(point), &decided, seen.retention()).await?);
    }
    let ClaimOutcome::Claimed(claim) = outcome else { return Err(busy()) };
    if claim.origin() != Origin::TakenOver {
        // The operation has failed or expired since it was read. The claim is released, so that no worker
        // finds the operation in progress.
        let is_same = claim.fence().operation == seen.operation;
        store.release(&claim, if is_same { seen.retention() } else { Duration::ZERO }).await?;
        return Err(busy());
    }
    let at = unix_seconds(find_in_progress().await?.claimed_at);
    write_command(store, &claim, OperatorCommand { stop, text, at }).await
}

/// Returns the time of the store's clock, which `Admin` reveals only through the list of stuck operations.
/// Returns `None` if every listed record has changed since it was listed.
async fn store_time(store: &dyn Admin) -> Result<Option<SystemTime>, Error> {
    for stuck in store.stuck(8).await? {
        if let Ok(Some(record)) = stuck.find(store).await {
            return Ok(Some(record.lease_until + stuck.stuck_for));
        }
    }
    Ok(None)
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Commits the command in a checkpoint, and then ends the lease.
async fn write_command(store: &dyn Admin, claim: &Claim, command: OperatorCommand) -> Result<(), Error> {
    let mut journal = Journal::decode(claim.checkpoint(), claim.point())?;
    journal.resume(None);
    journal.tries = journal.tries.after(command);
    let repeat = if journal.open() == Some(Open::Never) { Repeat::Never } else { journal.repeat() };
    // The record of a repeatable handler expires only under its name.
    let of_repeatable = claim.point().map(|it| PointName::of(it).point).filter(Point::is_repeatable);
    let point = of_repeatable.unwrap_or_else(|| journal.last_point());
    store.checkpoint(claim, &journal.point(point)?, repeat).await?;
    Ok(store.renew(claim, Duration::ZERO).await?)
}
