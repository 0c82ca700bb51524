//! Many decisions at once. Each is checked, tied to its version and logged as if it were the only one.

use std::collections::BTreeMap;

use idem_core::{
    admin::{Decided, Notes},
    error::{Invalid, StoreErrorKind},
    store::OperationId,
};

use crate::{
    CaseFile, Desk, Refused, Ruling,
    decisions::{
        problem::Problem,
        result_shape::Known,
        ruling::{HANDLER_DID_NOTHING, Terms},
    },
    lists::operations::Line,
    refused::refused,
    text::format::counted,
};

/// The cells of a row that decide, each for a column of the preview.
pub(crate) struct Excerpt {
    pub(crate) key: String,
    pub(crate) status: String,
    pub(crate) filter: String,
    /// All cells with their names, in the order of the file.
    pub(crate) whole: String,
}

/// The findings of a person about one operation.
pub(crate) struct Findings {
    pub(crate) case: CaseFile,
    /// Each effect, and its result if it happened.
    pub(crate) effects: Vec<(String, Option<String>)>,
    /// Where they come from, such as `row 12`. It is added to the reason.
    pub(crate) source: String,
    /// The cells of those rows, as lines for the command and as columns for a page.
    pub(crate) cells: Vec<String>,
    pub(crate) excerpts: Vec<Excerpt>,
    /// The label of the effect and the status of each of those rows.
    pub(crate) statuses: Vec<(String, String)>,
}

/// A decision that has passed its checks.
#[expect(missing_docs, reason = "as in `Findings`")]
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Proposal {
    pub case: CaseFile,
    pub ruling: Ruling,
    pub source: String,
    pub cells: Vec<String>,
    pub(crate) excerpts: Vec<Excerpt>,
    pub(crate) statuses: Vec<(String, String)>,
}

/// The operations that get no decision, each with its name and source, by the reason.
#[derive(Default)]
pub(crate) struct Refusals(BTreeMap<String, Vec<(OperationId, String)>>);

impl Refusals {
    /// Returns a problem for each reason.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        self.0.iter().map(|(why, operations)| {
            let names: Vec<_> = operations.iter().map(|(_, name)| name.as_str()).collect();
            Problem::about(names.join(", "), why)
        })
    }

    pub(crate) fn reasons(&self) -> impl Iterator<Item = (OperationId, String)> {
        self.0.iter().flat_map(|(why, operations)| operations.iter().map(|(id, _)| (*id, why.clone())))
    }
}

impl Desk {
    /// Returns the decisions that can be made, and why the others are refused.
    pub(crate) async fn propose(
        &self,
        all: Vec<Findings>,
        terms: Terms,
        known: &mut Known,
    ) -> (Vec<Proposal>, Refusals) {
        let (mut proposals, mut refusals) = (Vec::new(), Refusals::default());
        for Findings { case, effects, source, cells, excerpts, statuses } in all {
            match self.settle_among(&case, &effects, terms, known).await {
                Ok(ruling) => proposals.push(Proposal { case, ruling, source, cells, excerpts, statuses }),
                Err(refused) => {
                    let operations = refusals.0.entry(refused.to_string()).or_default();
                    operations.push((case.record.operation, named(&case, &source)));
                }
            }
        }
        (proposals, refusals)
    }

    /// As [`Ruling::twin_warnings`].
    pub(crate) async fn twins_of(&self, proposals: &[Proposal]) -> Vec<String> {
        Ruling::twin_warnings(self, &proposals.iter().map(|it| (&it.case, &it.ruling)).collect::<Vec<_>>())
            .await
    }

    /// Writes the decisions one by one. Returns how many are written, and a sentence for each of the others. After a
    /// failure of the database it tries no more. Not a stable interface.
    ///
    /// # Errors
    /// `Decision`, before the first write, if the name or the reason is empty or too long.
    #[doc(hidden)]
    pub async fn decide_all(
        &self,
        proposals: &[Proposal],
        by: &str,
        why: &str,
    ) -> Result<(usize, Vec<String>), Refused> {
        let signed = proposals.iter().map(|it| it.signed(by, why)).collect::<Result<Vec<_>, _>>()?;
        let (mut written, mut problems, mut has_failed) = (0, Vec::new(), false);
        for (Proposal { case, ruling, source, .. }, decided) in proposals.iter().zip(&signed) {
            if has_failed {
                problems
                    .push(format!("{}: not tried, because the database has failed", titled(case, source)));
            } else if let Err(refused) = self.decide_if_intact(case, ruling, decided).await {
                has_failed = matches!(refused, Refused::Store(_) | Refused::Unknown(_));
                problems.push(format!("{}: {refused}", titled(case, source)));
            } else {
                written += 1;
            }
        }
        Ok((written, problems))
    }

    /// A list also has the records that `find` refuses: damaged ones, and plain ones under a strict keyring.
    /// Nobody has looked at each of many records, so those are not decided.
    async fn decide_if_intact(
        &self,
        case: &CaseFile,
        ruling: &Ruling,
        decided: &Decided,
    ) -> Result<(), Refused> {
        match self.store.records().find(&case.record.id).await {
            Err(error) if error.kind() == StoreErrorKind::Corrupt => refused(error.to_string()),
            Err(error) => Err(error.into()),
            Ok(_) => self.decide(case, ruling, decided).await,
        }
    }
}

impl Proposal {
    /// Counts the results that are `null` in a sentence, since each may turn a payment into a decline.
    pub(crate) fn nulls(all: &[Self]) -> Option<String> {
        let results = all.iter().flat_map(|it| &it.ruling.results);
        let count = results.filter(|(_, result)| result == "null").count();
        (count > 0).then(|| {
            let results = counted(count, "result is", "results are");
            format!("{results} null, which is only for a decline or for a call that returns nothing.")
        })
    }

    /// Whether a call will be made again, which moves money twice if the finding is wrong.
    pub(crate) fn repeats(&self) -> bool {
        self.ruling.results.len() < self.case.open().len()
    }

    /// The words of the ruling, without the name before them and the sentence after them.
    pub fn finding(&self) -> String {
        self.findings().join("; ")
    }

    /// The same for each call.
    pub(crate) fn findings(&self) -> Vec<&str> {
        match &self.ruling.findings[..] {
            [] => vec![HANDLER_DID_NOTHING],
            findings => findings.iter().map(String::as_str).collect(),
        }
    }

    /// The references of the calls that are made again, or else of those that happened.
    pub(crate) fn references(&self) -> Option<String> {
        const NAMED: usize = 3;
        let calls = if self.repeats() { &self.ruling.not_done } else { &self.ruling.happened };
        let notes = Notes::of(&self.case.record);
        let named: Vec<_> = calls.iter().filter_map(|call| notes.reference(call)).take(NAMED).collect();
        let more = Some(calls.len() - named.len()).filter(|it| *it > 0).map(|it| format!(" and {it} more"));
        (!named.is_empty()).then(|| named.join(" · ") + &more.unwrap_or_default())
    }

    pub(crate) fn line(&self) -> Line {
        Line::of(&self.case)
    }

    /// Signs the decision, with its source behind the reason if that fits.
    ///
    /// # Errors
    /// As for [`Ruling::signed`].
    pub fn signed(&self, by: &str, why: &str) -> Result<Decided, Invalid> {
        self.ruling.signed_from(&self.source, by, why)
    }
}

/// Names an operation with its reference or route too, for a person who has to look at it again.
pub(crate) fn titled(case: &CaseFile, source: &str) -> String {
    let title = Line::of(case).title().replace(char::is_control, " ");
    format!("{} ({source}{}{title})", case.name(), if source.is_empty() { "" } else { ", " })
}

pub(crate) fn named(case: &CaseFile, source: &str) -> String {
    if source.is_empty() { case.name() } else { format!("{} ({source})", case.name()) }
}
