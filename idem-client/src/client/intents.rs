//! Goes through intents without an answer.

use std::{collections::VecDeque, fmt, sync::Arc};

use idem_core::error::StoreErrorKind;

use super::Core;
use crate::{Error, Intent, retry::Doubt};

/// How many names are read at once.
const PAGE: usize = 1000;

/// Intents without a response, one after the other.
///
/// [`Client::unfinished`](crate::Client::unfinished) and [`Client::too_old`](crate::Client::too_old) create it.
pub struct Intents {
    core: Arc<Core>,
    /// Whether it has the intents that are too old, or the others. `None` has both.
    too_old: Option<bool>,
    names: VecDeque<String>,
    last: String,
    /// The number of intents without a response that belong to other accounts.
    pub(super) of_others: usize,
}

impl Intents {
    pub(super) fn new(core: Arc<Core>, too_old: Option<bool>) -> Self {
        Self { core, too_old, names: VecDeque::new(), last: String::new(), of_others: 0 }
    }

    /// The name of the intent that [`next`](Self::next) returned or could not read last.
    pub(super) fn last(&self) -> &str {
        &self.last
    }

    /// The next intent, or `None` after the last one.
    ///
    /// # Errors
    /// `Journal` if the journal failed: call again. If only this intent cannot be read, the next call
    /// continues after it.
    pub async fn next(&mut self) -> Result<Option<Intent>, Error> {
        loop {
            if self.names.is_empty() {
                self.names = self.core.journal.unfinished(&self.last, PAGE).await?.into();
            }
            let Some(name) = self.names.front() else { return Ok(None) };
            let found = self.core.journal.find(name).await;
            if found.as_ref().err().is_none_or(|error| error.kind() == StoreErrorKind::Corrupt) {
                self.last = self.names.pop_front().unwrap_or_default();
            }
            let found = found?.map(|entry| self.core.with_rules(entry));
            let Some(entry) = found.filter(|entry| entry.progress.answer.is_none()) else { continue };
            if !self.core.owns(&entry) {
                self.of_others += 1;
                continue;
            }
            let is_too_old = entry.is_too_old(self.core.journal.now());
            if self.too_old.is_none_or(|wanted| wanted == is_too_old) {
                let doubt = is_too_old.then_some(Doubt::TooOld);
                return Ok(Some(Intent { doubt, ..Intent::of(entry) }));
            }
        }
    }
}

impl fmt::Debug for Intents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Intents").field("too_old", &self.too_old).finish_non_exhaustive()
    }
}
