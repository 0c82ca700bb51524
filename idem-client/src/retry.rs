//! Decides what to do next: a pure function from the outcome of an attempt to the next step.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::{Response, StatusCode};
use idem_core::{error::Invalid, store::MAX_SPAN};

mod after;
mod budget;
mod host;
mod meaning;
mod signs;

#[cfg(test)]
mod tests;

pub use after::retry_after;
pub use budget::Budget;
pub(crate) use budget::Budgets;
pub use host::{Conflict, Host, KeyFormat};
use meaning::{Meaning, meaning};
pub(crate) use meaning::{is_in_progress, is_proven, is_reuse, is_undone};

/// The outcome of an attempt.
#[derive(Clone, Copy)]
pub enum Seen<'a> {
    /// A complete response.
    Answer(&'a Response<Bytes>),
    /// No response.
    Failed(Failed),
}

/// Shows only the status of a response, because its headers may repeat the key.
impl fmt::Debug for Seen<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Answer(answer) => f.debug_tuple("Answer").field(&answer.status()).finish_non_exhaustive(),
            Self::Failed(failed) => f.debug_tuple("Failed").field(failed).finish(),
        }
    }
}

/// How an attempt failed without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Failed {
    /// No byte of the request was sent: the name did not resolve, or the connection or its TLS was refused.
    NotSent,
    /// The connection broke, or the response did not come in time. The request may have been carried out.
    Broken,
    /// The request cannot be sent at all, now or later.
    Unsendable,
}

/// The state of a call after an attempt.
#[derive(Clone, Copy, Debug)]
pub struct History {
    /// Failed attempts of this call, including the last one. A response of "in progress" is not a failure.
    pub failures: u32,
    /// Responses of "in progress" during this call, including the last one.
    pub waits: u32,
    /// How long this call has taken.
    pub spent: Duration,
    /// How long ago the key was first sent, by any process.
    pub age: Duration,
    /// How long after its first attempt the key may be sent: the time that the server remembers it, less a margin.
    pub horizon: Duration,
    /// Whether the budget allows one more attempt.
    pub may_spend: bool,
    /// Whether an earlier attempt with this key may have been carried out.
    pub may_have_arrived: bool,
    /// When the response came, for a `Retry-After` with a date in a response without a `Date`.
    pub now: SystemTime,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The response is final.
    Stop(Final),
    /// Send the same request again after this time.
    Wait(Duration),
    /// Send nothing more now: the outcome is unknown, or the caller has waited long enough.
    GiveUp(Doubt),
}

/// The kind of a final response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Final {
    /// The outcome of the operation, which may be a refusal.
    Answer,
    /// A replay of an earlier response. Another attempt would only get it again.
    Replay,
    /// The key stands for another request, so nothing was done for this one. This is a bug in the client.
    KeyReused,
}

/// Why an operation has no response yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Doubt {
    /// The call has reached its limit of failed attempts.
    #[error("every attempt failed; try again later")]
    Attempts,
    /// The time of the call is over, or would be over before the server wants the next attempt.
    #[error("the time limit of the call is reached; try again later")]
    Time,
    /// The client already retries too much with this server.
    #[error("the budget for retries is used up; try again later")]
    Budget,
    /// The server may have forgotten the key, and could carry the request out again. Look the operation up.
    #[error("the server may have forgotten the key; look the operation up")]
    TooOld,
    /// The clock is behind a time in the journal, so it is unknown how old the key is.
    #[error("the clock is behind the times in the journal; correct the clock")]
    Clock,
    /// The request cannot be sent: the sender refuses its address or a header, or `each_attempt` failed.
    #[error("the request cannot be sent; check its address and headers")]
    Unsendable,
    /// The last response has this status, and nothing shows that it comes from the operation. It may come
    /// from a login page, a proxy or a redirect, or be a refusal that the server's handler has not stored.
    ///
    /// An earlier attempt may still succeed, so do not treat the operation as failed. End the intent with
    /// [`Client::cancel`](crate::Client::cancel), which asks the server to cancel the key if nothing was
    /// done.
    #[error(
        "a login or a proxy answered {0}, not the operation, or the server has not stored its refusal; check the \
         credentials, the address and the request, and try again or call `Client::cancel`"
    )]
    Intercepted(StatusCode),
    /// The server responded with a success, but without the header that marks its responses, by default
    /// `Idempotent-Replayed`. The operation has probably happened. If the server ignores keys, a further
    /// attempt would do it again. So the client makes no further attempt until you give this server rules
    /// that expect no such header, with [`Client::host_at`](crate::Client::host_at).
    #[error(
        "a success without the mark of the operation; does this server use idem? Choose its rules: `Host`"
    )]
    Unmarked,
    /// The server did this before, and does not say with which response. Look the operation up.
    #[error("the server did this before, and does not repeat its answer; look the operation up")]
    DoneBefore,
    /// The response has this status, and leaves open what was done: a stored 5xx, or a refusal that may
    /// concern only the last attempt. Look the operation up.
    #[error("the answer {0} does not show whether the operation happened; look it up")]
    Indeterminate(StatusCode),
    /// The operation has begun, so [`Client::cancel`](crate::Client::cancel) came too late. Send the intent again.
    #[error("the operation has begun and cannot be cancelled; send it again for its answer")]
    Begun,
}

/// How often, how long and how fast to retry. A time above ten years counts as ten years, so `Duration::MAX` means "for ever".
///
/// ```
/// use std::time::Duration;
/// use idem_client::Retry;
///
/// let retry = Retry::default().within(Duration::from_secs(20)).failures(4);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    pub(crate) failures: u32,
    pub(crate) within: Duration,
    pub(crate) attempt_within: Duration,
    pub(crate) floor: Duration,
    pub(crate) base: Duration,
    pub(crate) cap: Duration,
}

impl Default for Retry {
    /// 10 failures within 3 minutes, and 30 seconds for each attempt. A pause takes at least 50 ms, up to 400 ms after the first
    /// failure, and up to 20 s after later ones.
    ///
    /// If a server that uses idem dies during a request, retries of that request get 409 for up to 90 s by
    /// default. So a call of 3 minutes usually lasts until a retry can continue the work.
    fn default() -> Self {
        Self {
            failures: 10,
            within: Duration::from_mins(3),
            attempt_within: Duration::from_secs(30),
            floor: Duration::from_millis(50),
            base: Duration::from_millis(400),
            cap: Duration::from_secs(20),
        }
    }
}

impl Retry {
    /// The number of failed attempts after which a call gives up; at least 1. Responses of "in progress" do
    /// not count.
    #[must_use]
    pub const fn failures(self, failures: u32) -> Self {
        Self { failures, ..self }
    }

    /// How long a call waits for a final response in all. An attempt that is under way at that time is not
    /// interrupted.
    #[must_use]
    pub const fn within(self, within: Duration) -> Self {
        Self { within: bounded(within), ..self }
    }

    /// How long one attempt waits for its whole response. If the process dies during an attempt, other
    /// callers that send the same intent wait until this time, and 5 seconds more, have passed since the
    /// attempt began.
    #[must_use]
    pub const fn attempt_within(self, attempt_within: Duration) -> Self {
        Self { attempt_within: bounded(attempt_within), ..self }
    }

    /// The pauses between attempts. A pause takes at least `floor`. It takes at most `base` after the first
    /// failure, twice as much after each further one, and never more than `cap`.
    ///
    /// If a server asks for a longer pause with `Retry-After`, this call of `send` makes no attempt before
    /// that time. If the call gives up instead of waiting, the journal does not remember the pause for the
    /// next `send` or `resume`.
    #[must_use]
    pub const fn pauses(self, floor: Duration, base: Duration, cap: Duration) -> Self {
        Self { floor: bounded(floor), base: bounded(base), cap: bounded(cap), ..self }
    }

    /// Checks the settings.
    ///
    /// # Errors
    /// [`Invalid`] if there is no attempt, no time for one, or the pauses are not in order.
    pub fn check(&self) -> Result<(), Invalid> {
        if self.failures == 0 {
            return Err(Invalid::new("failures", "at least 1").seen(0_u32));
        }
        if self.attempt_within.is_zero() {
            return Err(Invalid::new("attempt_within", "longer than zero").seen(0_u32));
        }
        if self.floor.is_zero() || self.floor > self.base || self.base > self.cap {
            return Err(Invalid::new("pauses", "0 < floor <= base <= cap"));
        }
        Ok(())
    }

    /// A random pause after so many attempts without a final answer. Its upper limit doubles with each attempt, up to `cap`.
    ///
    /// **Source:** AWS Architecture Blog, "Exponential Backoff And Jitter" (full jitter).
    fn pause(&self, tries: u32, roll: f64) -> Duration {
        let doubled = 2_u32.saturating_pow(tries.saturating_sub(1));
        let most = self.base.saturating_mul(doubled).min(self.cap).max(self.floor);
        self.floor + most.saturating_sub(self.floor).mul_f64(roll.clamp(0.0, 1.0))
    }
}

/// Limits a time, so that no clock overflows.
const fn bounded(span: Duration) -> Duration {
    if span.as_secs() < MAX_SPAN.as_secs() { span } else { MAX_SPAN }
}

/// Decides what to do after an attempt. `roll` is a random number from 0 to 1.
///
/// The result depends only on the arguments. A final response ends the operation. Without one, the limits are
/// checked in this order: how long the server remembers the key, the number of failed attempts, the time of
/// the call, and the budget for retries.
///
/// These responses are not final:
///
/// * A refusal after an attempt that may have been carried out, unless it has proof that it comes from the
///   operation: [`Host::replayed_header`] or [`Host::final_if`].
/// * A redirect, 401, 407 or an HTML page without such proof, even in a first attempt, since it may come from
///   a login. With [`Host::marks_answers`], the same holds for a success, 403, 404 or 405.
/// * Any 5xx, because it may follow a charge.
///
/// ```
/// use bytes::Bytes;
/// use http::{Response, StatusCode};
/// use idem_client::retry::{self, Failed, Final, Host, Retry, Seen, History, Step};
/// use std::time::{Duration, SystemTime};
///
/// let so_far = History {
///     failures: 1, waits: 0, spent: Duration::from_secs(1), age: Duration::from_secs(1), horizon: Duration::from_hours(23),
///     may_spend: true, may_have_arrived: false, now: SystemTime::UNIX_EPOCH,
/// };
/// let next = |seen| retry::next(seen, &so_far, &Host::default(), &Retry::default(), 0.5);
///
/// let refused = Response::builder().status(402).body(Bytes::new())?;
/// assert_eq!(next(Seen::Answer(&refused)), Step::Stop(Final::Answer));
/// let busy = Response::builder().status(503).header("retry-after", "7").body(Bytes::new())?;
/// assert_eq!(next(Seen::Answer(&busy)), Step::Wait(Duration::from_secs(7)));
/// assert!(matches!(next(Seen::Failed(Failed::Broken)), Step::Wait(_)));
/// # Ok::<_, http::Error>(())
/// ```
///
/// **Source:** RFC 9110, sections 9.2.2 and 10.2.3; draft-ietf-httpapi-idempotency-key-header, section 2.7.
pub fn next(seen: Seen<'_>, so_far: &History, host: &Host, retry: &Retry, roll: f64) -> Step {
    let mut unproven = None;
    let (asked, is_failure) = match seen {
        Seen::Answer(answer) => match meaning(answer, host, so_far.may_have_arrived) {
            Meaning::Final(what) => return Step::Stop(what),
            Meaning::GiveUp(doubt) => return Step::GiveUp(doubt),
            Meaning::Unproven(doubt) => {
                unproven = Some(doubt);
                (retry_after(answer.headers(), so_far.now), true)
            }
            Meaning::InProgress => (retry_after(answer.headers(), so_far.now), false),
            Meaning::TryAgain => (retry_after(answer.headers(), so_far.now), true),
        },
        Seen::Failed(Failed::Unsendable) => return Step::GiveUp(Doubt::Unsendable),
        Seen::Failed(Failed::NotSent | Failed::Broken) => (None, true),
    };
    let pause =
        retry.pause(so_far.failures.saturating_add(so_far.waits), roll).max(asked.unwrap_or_default());
    if so_far.age >= so_far.horizon {
        return Step::GiveUp(Doubt::TooOld);
    }
    if is_failure && so_far.failures >= retry.failures {
        return Step::GiveUp(unproven.unwrap_or(Doubt::Attempts));
    }
    if so_far.spent.saturating_add(pause) >= retry.within {
        return Step::GiveUp(unproven.unwrap_or(Doubt::Time));
    }
    if so_far.age.saturating_add(pause) >= so_far.horizon {
        return Step::GiveUp(Doubt::TooOld);
    }
    if is_failure && !so_far.may_spend {
        return Step::GiveUp(unproven.unwrap_or(Doubt::Budget));
    }
    Step::Wait(pause)
}
