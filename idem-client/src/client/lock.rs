//! Allows one sender at a time: the lock on an intent is a write to the journal that succeeds for only one caller.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem_core::{
    StoredResponse,
    error::{StoreError, StoreErrorKind},
};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep_until},
};

use super::{Core, TRIES};
use crate::{
    Error, ErrorKind, Host, Journal,
    journal::{Entry, LockOutcome},
    retry::Doubt,
};

/// How much longer the lock lasts than an attempt may take. In this time the outcome is written.
const TO_WRITE: Duration = Duration::from_secs(5);
/// The longest pause between two looks at an intent that another caller sends. The first pause is a hundredth of it.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The result of asking for the lock on an intent.
pub(super) enum Acquired {
    Lock(IntentLock),
    Answered(StoredResponse),
    /// With the current entry.
    Refused(Box<Entry>, Doubt),
}

/// The lock on an intent. If it is dropped before its end, a new task releases it.
pub(super) struct IntentLock {
    journal: Arc<dyn Journal>,
    /// The entry as it is in the journal.
    entry: Box<Entry>,
    /// When the first attempt before this one was begun.
    first_sent_at: Option<SystemTime>,
    is_over: bool,
}

impl Core {
    /// Waits for the lock on this intent. The lock is in the journal before anything is sent.
    pub(super) async fn lock(&self, intent: &Entry, until: Instant) -> Result<Acquired, Error> {
        let mut look_again = LOOK_AGAIN / 100;
        // Usually the caller has the current entry. If not, the write of the lock fails.
        let (mut entry, mut is_current) = (intent.clone(), false);
        loop {
            entry = self.with_rules(entry);
            let needs_mark = self.host_of(&entry.draft.uri).marks_answers;
            if entry.progress.is_unmarked && needs_mark && entry.progress.answer.is_none() {
                if is_current {
                    return Ok(Acquired::Refused(entry.into(), Doubt::Unmarked));
                }
                (entry, is_current) = (self.entry(intent).await?, true);
                continue;
            }
            let outcome = entry.begin(self.journal.now(), self.retry.attempt_within + TO_WRITE);
            let (left, or_else) = match outcome {
                LockOutcome::Locked(begun) => {
                    // Made before the entry is written, so that the lock is released if the caller leaves meanwhile.
                    let journal = Arc::clone(&self.journal);
                    let first_sent_at = entry.progress.first_sent_at;
                    let lock = IntentLock { journal, entry: begun, first_sent_at, is_over: false };
                    // The server's retention counts from the first attempt, so its time must survive a loss of power.
                    if self.write(&lock.entry, first_sent_at.is_none()).await? {
                        return Ok(Acquired::Lock(lock));
                    }
                    lock.end();
                    (Duration::ZERO, Doubt::Time)
                }
                LockOutcome::Answered(answer) => return Ok(Acquired::Answered(answer)),
                _ if !is_current => (Duration::ZERO, Doubt::Time),
                LockOutcome::TooOld => return Ok(Acquired::Refused(entry.into(), Doubt::TooOld)),
                LockOutcome::Busy(left) => (left, Doubt::Time),
                LockOutcome::ClockBehind(left) => (left, Doubt::Clock),
            };
            if !left.is_zero() {
                let next = Instant::now() + left.min(look_again);
                if next >= until {
                    return Ok(Acquired::Refused(entry.into(), or_else));
                }
                sleep_until(next).await;
                look_again = (2 * look_again).min(LOOK_AGAIN);
            }
            (entry, is_current) = (self.entry(intent).await?, true);
        }
    }

    /// The current entry.
    pub(super) async fn entry(&self, seen: &Entry) -> Result<Entry, Error> {
        let there = self.journal.find(&seen.name).await?;
        there.filter(|there| there.key == seen.key).ok_or_else(|| {
            Error::new(ErrorKind::Gone, "the intent is no longer in the journal: a caller removed it")
        })
    }

    /// Replaces the entry from which this one was made; `false` if another caller has changed it.
    async fn write(&self, entry: &Entry, lasting: bool) -> Result<bool, StoreError> {
        let mut may_be_there = false;
        for left in (0..TRIES).rev() {
            match self.journal.replace(entry, lasting).await {
                // Perhaps this call wrote it, before the error. No other caller writes the same entry.
                Ok(false) if may_be_there => {
                    return Ok(self.journal.find(&entry.name).await?.as_ref() == Some(entry));
                }
                Err(error) if error.kind() == StoreErrorKind::Unknown && left > 0 => may_be_there = true,
                definite => return definite,
            }
        }
        Ok(false)
    }

    /// Stores the final answer. If there is an earlier answer, it stays and is returned.
    pub(super) async fn end(&self, intent: &Entry, answer: StoredResponse) -> Result<StoredResponse, Error> {
        let mut entry = intent.clone();
        loop {
            if let Some(first) = entry.progress.answer {
                return Ok(first);
            }
            if self.write(&entry.answered(self.journal.now(), answer.clone()), false).await? {
                return Ok(answer);
            }
            entry = self.entry(intent).await?;
        }
    }

    /// Stores a refusal that holds only for a single attempt; `false` if another caller has taken over since.
    pub(super) async fn end_alone(&self, intent: &Entry, answer: StoredResponse) -> Result<bool, Error> {
        Ok(self.write(&intent.answered(self.journal.now(), answer), false).await?)
    }

    /// Releases the lock without an answer. No caller sends the intent before the pause is over.
    pub(super) async fn pause(&self, mut lock: IntentLock, pause: Duration) -> Result<(), Error> {
        // If the write fails, the lock had run out and another caller has it.
        self.write(&lock.entry.paused(self.journal.now(), pause), false).await?;
        lock.is_over = true;
        Ok(())
    }
}

impl IntentLock {
    pub(super) fn entry(&self) -> &Entry {
        &self.entry
    }

    /// Whether an attempt before this one may have been carried out. A handler of this library can answer 429
    /// after an effect, so there every attempt that was sent counts.
    pub(super) fn may_have_arrived(&self, host: &Host) -> bool {
        self.entry.progress.attempts > 1 || (host.marks_answers && self.first_sent_at.is_some())
    }

    /// The attempt did nothing, so it does not count. If no byte of it was sent, the server's retention has not begun either.
    pub(super) fn take_back(&mut self, was_sent: bool) {
        let progress = &mut self.entry.progress;
        progress.attempts = progress.attempts.saturating_sub(1);
        if !was_sent {
            progress.first_sent_at = self.first_sent_at;
        }
    }

    /// Notes that no further attempt may follow under the present rules.
    pub(super) fn mark(&mut self) {
        self.entry.progress.is_unmarked = true;
    }

    /// Ends the lock without a release: the answer is written, or another caller has the lock.
    pub(super) fn end(mut self) {
        self.is_over = true;
    }
}

impl Drop for IntentLock {
    /// The caller left during an attempt. The next caller should not have to wait until the lock runs out.
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_over, Handle::try_current()) {
            let (journal, entry) = (Arc::clone(&self.journal), self.entry.clone());
            runtime.spawn(async move {
                // Perhaps the lock was not written, and another caller has written another entry of this version.
                let is_own = |there: &Entry| {
                    (&there.key, there.progress.version, there.progress.attempt_id)
                        == (&entry.key, entry.progress.version, entry.progress.attempt_id)
                };
                if journal.find(&entry.name).await.is_ok_and(|there| there.as_ref().is_some_and(is_own)) {
                    let free = entry.paused(journal.now(), Duration::ZERO);
                    drop(journal.replace(&free, false).await);
                }
            });
        }
    }
}
