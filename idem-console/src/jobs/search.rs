//! Compares messages with a text. No index has the key of a job, so a search reads the payloads.

use std::{collections::HashMap, time::SystemTime};

use idem_core::{KeyId, admin::copy::StoredMessage, error::StoreError};
use serde_json::value::RawValue;
use uuid::Uuid;

use super::scan::{MOST, PAGE, Scan, filter_of};
use crate::{
    Desk,
    desk::{
        search_result::Found,
        store::{WITH_CONTENT, optional},
    },
    search::{gap::Gap, terms::whole},
    text::{
        sanitize::bare,
        stored_error::{Cause, is_operation_name},
    },
};

/// A bounded search stops once it has read so many bytes of content.
pub(super) const BYTES: usize = 64 << 20;

/// The most messages of one job that a search keeps. A bounded search reads no more than these.
const COPIES: usize = 3 * MOST;

/// A callback that is told how many jobs were searched so far.
pub(super) type Progress<'a> = &'a mut (dyn FnMut(usize) + Send);

/// Why a message matches, the best reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Name,
    Key,
    Part,
}

#[derive(Default)]
pub(super) struct JobSearch {
    /// The name of an operation, if the text can be one.
    name: Option<String>,
    keys: Vec<String>,
    parts: Vec<String>,
    /// The matches of each job, without their content. A message that a relay moves can be read twice.
    matches: HashMap<Option<KeyId>, HashMap<Uuid, (Fit, StoredMessage)>>,
    unreadable: usize,
    is_cut_short: bool,
}

impl JobSearch {
    /// Looks for the name of an operation, or for a whole key.
    pub(super) fn exact(text: &str) -> Self {
        let whole = whole(text);
        let name = Some(bare(&whole).to_owned()).filter(|word| is_operation_name(word));
        Self { name, keys: vec![text.trim().to_owned(), whole], ..Self::default() }
    }

    /// Also looks for one part of a key that is a tuple. Many jobs share a part, so no action may use this.
    pub(super) fn with_parts(text: &str) -> Self {
        let whole = whole(text);
        Self { parts: vec![bare(&whole).to_owned(), whole], ..Self::exact(text) }
    }

    /// Reads the first jobs of each part of the queue. A store that cannot list jobs has none.
    pub(super) async fn read_first(
        &mut self,
        desk: &Desk,
        job: Option<&str>,
        now: SystemTime,
    ) -> Result<(), StoreError> {
        let (messages, has_more) = optional(desk.first_jobs(job, MOST, now).await)?.unwrap_or_default();
        self.is_cut_short = has_more;
        self.compare(desk, messages, BYTES).await
    }

    /// Reads the whole queue from its start, and holds one page at a time.
    pub(super) async fn read_all(
        &mut self,
        desk: &Desk,
        job: Option<&str>,
        progress: Progress<'_>,
    ) -> Result<(), StoreError> {
        self.is_cut_short = false;
        self.unreadable = 0;
        let mut searched = 0;
        // The dead letters come last, so that a job which dies meanwhile is still seen.
        for is_dead in [false, true] {
            let mut filter = filter_of(job, is_dead);
            loop {
                let scan = Scan { filter: filter.clone(), most: PAGE, reads: 1, until: None };
                let (messages, next) = scan.run(desk, |_| true).await?;
                searched += messages.len();
                self.compare(desk, messages, usize::MAX).await?;
                progress(searched);
                let Some(next) = next else { break };
                filter.after = next;
            }
        }
        Ok(())
    }

    /// Returns whether a job has the text as its key, which a job that was not read may have too.
    pub(super) fn may_be_ambiguous(&self) -> bool {
        self.is_cut_short && self.matches.values().flat_map(HashMap::values).any(|(fit, _)| *fit == Fit::Key)
    }

    /// Returns the matches, the best first, and otherwise in the order of the list.
    pub(super) fn finish(self) -> Found<StoredMessage, Gap> {
        let has_all_copies = self.matches.values().all(|copies| copies.len() < COPIES);
        let by_id: HashMap<_, _> = self.matches.into_values().flatten().collect();
        let mut matches: Vec<_> = by_id.into_values().collect();
        matches.sort_by_key(|(fit, message)| (*fit, message.dead_at.is_none(), message.place_in_list()));

        let mut warnings = Vec::new();
        if self.is_cut_short {
            warnings.push(Gap::JobsCutShort);
        }
        if !has_all_copies {
            warnings.push(Gap::MoreCopies(COPIES));
        }
        if self.unreadable > 0 {
            warnings.push(Gap::UnreadableJobs(self.unreadable));
        }
        Found { items: matches.into_iter().map(|(_, message)| message).collect(), warnings }
    }

    async fn compare(
        &mut self,
        desk: &Desk,
        messages: Vec<StoredMessage>,
        most_bytes: usize,
    ) -> Result<(), StoreError> {
        let mut others = Vec::new();
        for message in messages {
            // The error names a job even if its content cannot be read.
            let name = message.error.as_deref().and_then(|error| Cause::read(&message.topic, error).name);
            if name.is_some() && name == self.name.as_deref() {
                self.keep(None, Fit::Name, &message);
            } else {
                others.push(message);
            }
        }
        let visit = |message: &StoredMessage, id: Option<KeyId>| {
            self.unreadable += usize::from(id.is_none());
            if let Some(fit) = id.as_ref().and_then(|id| self.fit(id)) {
                self.keep(id, fit, message);
            }
        };
        let is_complete = desk.visit_keys(&others, most_bytes, visit).await?;
        self.is_cut_short |= !is_complete;
        Ok(())
    }

    fn fit(&self, id: &KeyId) -> Option<Fit> {
        let key = id.key().as_str();
        if self.keys.iter().any(|it| it == key) {
            Some(Fit::Key)
        } else if self.name.as_ref().is_some_and(|name| *name == id.name()) {
            Some(Fit::Name)
        } else {
            self.parts.iter().any(|part| has_part(key, part)).then_some(Fit::Part)
        }
    }

    fn keep(&mut self, id: Option<KeyId>, fit: Fit, message: &StoredMessage) {
        let copies = self.matches.entry(id).or_default();
        if copies.len() < COPIES {
            copies.insert(message.id, (fit, message.clone()));
        }
    }
}

/// A tuple is stored as a JSON array. Its items stay text here, because a `Value` would round a long number.
fn has_part(key: &str, part: &str) -> bool {
    let items: Vec<&RawValue> = serde_json::from_str(key).unwrap_or_default();
    items.into_iter().map(RawValue::get).any(|item| match serde_json::from_str::<String>(item) {
        Ok(text) => text == part,
        Err(_) => item == part || has_part(item, part),
    })
}

impl Desk {
    /// Visits each message with the id of its job, or with `None` if it cannot be read. Returns whether all
    /// were visited within `most_bytes` of content.
    pub(super) async fn visit_keys(
        &self,
        messages: &[StoredMessage],
        most_bytes: usize,
        mut visit: impl FnMut(&StoredMessage, Option<KeyId>) + Send,
    ) -> Result<bool, StoreError> {
        let mut bytes = 0_usize;
        for chunk in messages.chunks(WITH_CONTENT) {
            if bytes > most_bytes {
                return Ok(false);
            }
            let ids: Vec<_> = chunk.iter().map(|message| message.id).collect();
            for whole in self.store.find_messages(&ids).await? {
                bytes = bytes.saturating_add(whole.payload.len());
                if let Some(message) = chunk.iter().find(|message| message.id == whole.id) {
                    visit(message, whole.job().ok().map(|(id, _)| id));
                }
            }
        }
        Ok(true)
    }
}
