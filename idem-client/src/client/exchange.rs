//! Makes one attempt after the other, until there is an answer or no more attempts are allowed.

use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use idem_core::StoredResponse;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::{
    Core,
    lock::{Acquired, IntentLock},
    record::server,
};
use crate::{
    Budget, Error, ErrorKind, Intent, SendError, Sent,
    answer::{message, stored},
    journal::Entry,
    retry::{self, Doubt, Failed, History, Seen, Step},
};

/// One call of `send`.
struct Call {
    begun: Instant,
    failures: u32,
    waits: u32,
    /// Whether the last connection broke or fell silent, or the server gave up on it.
    wants_fresh_connection: bool,
}

impl Core {
    pub(super) async fn send(&self, intent: Intent) -> Result<Sent, Error> {
        let mut intent = intent.entry;
        let mut call = Call { begun: Instant::now(), failures: 0, waits: 0, wants_fresh_connection: false };
        let until = call.begun + self.retry.within;
        loop {
            let mut lock = match self.lock(&intent, until).await? {
                Acquired::Lock(lock) => lock,
                Acquired::Answered(answer) => return self.answered(&intent, answer),
                Acquired::Refused(entry, doubt) => return Ok(unknown(entry, doubt, None)),
            };
            lock.entry().clone_into(&mut *intent);
            let outcome =
                self.exchange(&intent, &self.reveal(&intent).await?, call.wants_fresh_connection).await;
            let step = call.judge(self, &lock, &outcome);
            let host = self.host_of(&intent.draft.uri);
            if retry::is_undone(seen(&outcome), host) {
                lock.take_back(outcome.is_ok());
                lock.entry().clone_into(&mut *intent);
            }
            if let Err(error) = &outcome
                && error.failed() == Failed::Unsendable
            {
                self.pause(lock, Duration::ZERO).await?;
                return Err(Error::new(ErrorKind::Unsendable, format!("{error}: {}", error.cause())));
            }
            let is_proven = outcome.as_ref().is_ok_and(|answer| retry::is_proven(answer, host));
            match (step, outcome.as_ref().ok().and_then(stored)) {
                (Step::Stop(_), Some(answer)) if !is_proven => {
                    let ended = self.end_alone(&intent, answer.clone()).await;
                    let has_ended = ended.map_err(|error| error.with_answer(answer.clone()))?;
                    lock.end();
                    if has_ended {
                        return self.answered(&intent, answer);
                    }
                }
                (Step::Stop(_), Some(answer)) => {
                    let ended = self.end(&intent, answer.clone()).await;
                    let answer = ended.map_err(|error| error.with_answer(answer))?;
                    lock.end();
                    return self.answered(&intent, answer);
                }
                (Step::Wait(pause), _) => {
                    let then = Instant::now() + pause;
                    self.pause(lock, pause).await?;
                    sleep_until(then).await;
                }
                (Step::GiveUp(doubt), answer) => {
                    if doubt == Doubt::Unmarked {
                        lock.mark();
                    }
                    // The caller decides when to call again, and does not have to wait then.
                    self.pause(lock, Duration::ZERO).await?;
                    return Ok(unknown(intent, doubt, answer));
                }
                (Step::Stop(_), None) => return Ok(unknown(intent, Doubt::Attempts, None)),
            }
        }
    }

    /// The result of a call whose answer is in the journal.
    pub(super) fn answered(&self, intent: &Entry, answer: StoredResponse) -> Result<Sent, Error> {
        if retry::is_reuse(&message(&answer), self.host_of(&intent.draft.uri)) {
            tracing::error!(key = ?intent.key, "the server says that this key stands for another request");
            let error = Error::new(
                ErrorKind::KeyReused,
                "the server says that the key stands for another request; it did nothing for this one",
            );
            return Err(error.with_answer(answer));
        }
        Ok(Sent::Answered(answer))
    }
}

impl Call {
    /// Counts an attempt, and decides what to do next.
    fn judge(
        &mut self,
        core: &Core,
        lock: &IntentLock,
        outcome: &Result<Response<Bytes>, SendError>,
    ) -> Step {
        let intent = lock.entry();
        let host = core.host_of(&intent.draft.uri);
        let seen = seen(outcome);
        let is_wait = retry::is_in_progress(seen, host);
        *(if is_wait { &mut self.waits } else { &mut self.failures }) += 1;
        self.wants_fresh_connection = match seen {
            Seen::Answer(answer) => {
                matches!(answer.status(), StatusCode::REQUEST_TIMEOUT | StatusCode::MISDIRECTED_REQUEST)
            }
            Seen::Failed(failed) => failed == Failed::Broken,
        };
        let server = server(core.moved(intent.draft.uri.clone()).authority().map_or("", |it| it.as_str()));
        let now = core.journal.now();
        let so_far = History {
            failures: self.failures,
            waits: self.waits,
            spent: self.begun.elapsed(),
            age: intent.age(now),
            horizon: intent.horizon,
            may_spend: core.budgets.with(&server, |budget| budget.has_some()),
            may_have_arrived: lock.may_have_arrived(host),
            now,
        };
        let step = retry::next(seen, &so_far, host, &core.retry, roll());
        match step {
            Step::Wait(_) if !is_wait => core.budgets.with(&server, Budget::spend),
            Step::Stop(_) => core.budgets.with(&server, Budget::earn),
            Step::Wait(_) | Step::GiveUp(_) => {}
        }
        let (key, attempt) = (&intent.key, intent.progress.attempts);
        match outcome {
            Ok(answer) => tracing::info!(?key, attempt, status = answer.status().as_u16(), ?step, "answered"),
            Err(error) => {
                tracing::info!(?key, attempt, %error, cause = %error.cause(), ?step, "not answered");
            }
        }
        step
    }
}

fn seen(outcome: &Result<Response<Bytes>, SendError>) -> Seen<'_> {
    match outcome {
        Ok(answer) => Seen::Answer(answer),
        Err(error) => Seen::Failed(error.failed()),
    }
}

pub(super) fn unknown(entry: Box<Entry>, doubt: Doubt, last_answer: Option<StoredResponse>) -> Sent {
    tracing::warn!(key = ?entry.key, attempts = entry.progress.attempts, %doubt, "no response yet");
    Sent::Unknown(Intent { entry, doubt: Some(doubt), last_answer: last_answer.map(Box::new) })
}

/// A random number from 0 to 1.
#[expect(clippy::cast_precision_loss, reason = "an `f64` holds 53 random bits")]
fn roll() -> f64 {
    let (bits, _) = Uuid::new_v4().as_u64_pair();
    (bits >> 11) as f64 / (1_u64 << 53) as f64
}
