//! A request with its key, on disk before it is sent.

use idem_core::{StoredResponse, store::Key};

use crate::{journal::Entry, retry::Doubt};

/// A request with its key, on disk before its first byte is sent.
///
/// You get an intent from [`Client::record`](crate::Client::record), `Client::unfinished` or
/// `Client::too_old`, and [`Client::send`](crate::Client::send) takes nothing else. So no retry loop can
/// create a key, and no key is sent that a crash could lose.
#[derive(Debug)]
#[must_use = "the intent is on disk, but it is not sent yet"]
pub struct Intent {
    pub(crate) entry: Box<Entry>,
    pub(crate) doubt: Option<Doubt>,
    pub(crate) last_answer: Option<Box<StoredResponse>>,
}

impl Intent {
    pub(crate) fn of(entry: Entry) -> Self {
        Self { entry: entry.into(), doubt: None, last_answer: None }
    }

    /// The name under which it was recorded.
    pub fn name(&self) -> &str {
        &self.entry.name
    }

    /// The key, which is the same in every attempt. Keep it out of logs.
    pub fn key(&self) -> &Key {
        &self.entry.key
    }

    /// How many attempts may have been carried out so far. Those that were not sent, or were turned away
    /// with a status such as 401 or 429, do not count.
    pub fn attempts(&self) -> u32 {
        self.entry.progress.attempts
    }

    /// Why it has no response yet, after [`Client::send`](crate::Client::send) has returned it.
    pub fn doubt(&self) -> Option<Doubt> {
        self.doubt
    }

    /// The response after which [`Client::send`](crate::Client::send) gave up. It is not the outcome, and is
    /// not in the journal, but it may have an id for the look-up.
    pub fn last_answer(&self) -> Option<&StoredResponse> {
        self.last_answer.as_deref()
    }

    /// Whether a further attempt is unlikely to tell the outcome: the server may have forgotten the key, does
    /// not repeat its responses, may ignore keys, or leaves the outcome open. Look the operation up, then
    /// [`settle`](crate::Client::settle) or [`forget`](crate::Client::forget) the intent.
    pub fn needs_look_up(&self) -> bool {
        matches!(
            self.doubt,
            Some(Doubt::TooOld | Doubt::DoneBefore | Doubt::Unmarked | Doubt::Indeterminate(_))
        )
    }
}

/// The outcome of sending an intent.
#[derive(Debug)]
#[must_use = "an operation without a response has to be sent again or looked up"]
pub enum Sent {
    /// The final response of the operation, which may be a refusal. It is in the journal, and the same name
    /// gives it again.
    Answered(StoredResponse),
    /// The outcome is unknown, and [`Intent::doubt`] says why. Send the intent again later, with the same key, unless it [needs a
    /// look-up](Intent::needs_look_up).
    Unknown(Intent),
}
