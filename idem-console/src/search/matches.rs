//! The operations that a search has found, each with what has matched.

use std::{collections::HashMap, fmt};

use idem_core::store::OperationId;

use super::{
    gap::Gap,
    terms::{provider_key, readings},
};
use crate::{
    CaseFile,
    lists::operations::references,
    text::{format::counted, sanitize::visible},
};

/// What has matched, the surest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    Name,
    Key,
    ProviderKey,
    Reference,
    /// The whole text is a reference, or a text in a result or a response.
    Content,
    /// The same holds for one word of the text.
    Word,
    PartOfReference,
    Twin,
    Account,
}

impl Reason {
    /// Each reason with its name in an address, and its words.
    pub(crate) const ALL: [(Self, &str, &str); 9] = [
        (Self::Name, "name", "the text has its name or its id"),
        (Self::Key, "key", "the text has its key"),
        (Self::ProviderKey, "provider-key", "the text has one of its provider keys"),
        (Self::Reference, "reference", "the text has its whole reference"),
        (Self::Content, "content", "its reference, a result or its response has the text"),
        (Self::Word, "word", "its reference, a result or its response has one word of the text"),
        (Self::PartOfReference, "part", "the text is only a part of its reference"),
        (Self::Twin, "twin", "it has the same request as a match"),
        (Self::Account, "account", "the text has only its account"),
    ];
}

/// The operations that a text names.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "records must not reach a log")]
pub struct Matches {
    /// The surest match first.
    pub cases: Vec<CaseFile>,
    /// Why a match may be missing.
    pub gaps: Vec<Gap>,
    /// What a person has to know first, if the text has words by which no ended operation was looked for.
    pub untried: Option<Untried>,
    pub(crate) reasons: HashMap<OperationId, Reason>,
}

/// Each word may cost a search of all recent records, so a person chooses the one that matters. It is shown as a
/// sentence without its full stop, which has none of the text.
#[expect(missing_debug_implementations, reason = "a searched text must not reach a log")]
pub struct Untried {
    pub(super) count: usize,
    /// All words of the text. One that was tried finds fewer strangers alone.
    pub(crate) words: Vec<String>,
}

impl fmt::Display for Untried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = counted(self.count, "word of the text was", "words of the text were");
        write!(
            f,
            "{words} not tried on the references and results of ended operations. Search for the bare reference, or \
             for the id of a charge, by itself"
        )
    }
}

impl Matches {
    /// Says what has matched.
    pub fn why(&self, case: &CaseFile) -> &'static str {
        let reason = self.reason(case);
        Reason::ALL.iter().find(|(it, ..)| Some(*it) == reason).map_or("", |(.., words)| words)
    }

    /// Returns whether the text is only a part of a reference, by which no ended operation is found.
    pub fn has_part_of_reference(&self) -> bool {
        self.has(Reason::PartOfReference)
    }

    pub(crate) fn reason(&self, case: &CaseFile) -> Option<Reason> {
        self.reasons.get(&case.record.operation).copied()
    }

    pub(super) fn has(&self, reason: Reason) -> bool {
        self.reasons.values().any(|it| *it == reason)
    }

    /// An operation that is found twice keeps its surer reason.
    pub(crate) fn add(&mut self, reason: Reason, cases: impl IntoIterator<Item = CaseFile>) {
        for case in cases {
            let operation = case.record.operation;
            if !self.reasons.contains_key(&operation) {
                self.cases.push(case);
            }
            self.reasons.entry(operation).and_modify(|it| *it = reason.min(*it)).or_insert(reason);
        }
    }

    pub(super) fn sort(&mut self) {
        self.cases.sort_by_key(|case| self.reasons.get(&case.record.operation).copied());
    }

    pub(super) fn has_exact(&self, text: &str) -> bool {
        self.cases.iter().any(|case| self.is_exact(case, text))
    }

    /// Returns whether the text is nothing but the name, an id, the key or a reference of this operation.
    pub(crate) fn is_exact(&self, case: &CaseFile, text: &str) -> bool {
        let (record, readings) = (&case.record, [vec![text.trim().to_owned()], readings(text)].concat());
        let is_text = |own: &str| readings.iter().any(|it| it == own);
        match self.reason(case) {
            Some(Reason::Name) => {
                let ids = [case.name(), record.operation.to_string()];
                ids.iter().any(|id| readings.iter().any(|it| it.eq_ignore_ascii_case(id)))
            }
            // Any other value of a result may be there by chance, as a postcode is.
            Some(Reason::Key | Reason::Reference | Reason::Content) => {
                is_text(record.id.key().as_str())
                    || references(case).iter().any(|it| is_text(visible(it).trim()))
            }
            Some(Reason::ProviderKey) => readings.iter().any(|it| provider_key(it).is_some()),
            Some(Reason::Word | Reason::PartOfReference | Reason::Account | Reason::Twin) | None => false,
        }
    }
}
