//! The operations in doubt, and decisions about many of them at once.
//!
//! A form names each operation as `OPERATION@VERSION` in a field `seen`. Its findings are the fields
//! `outcome OPERATION EFFECT` and `result OPERATION EFFECT`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use askama::Template;
use axum::{Extension, Form, extract::Query, http::StatusCode, response::IntoResponse as _};
use idem_core::{
    admin::{Notes, Wanted},
    store::OperationId,
};
use uuid::Uuid;

use super::{
    Frame,
    page::{Failure, Fields, OrPage as _, Page, field, incident_is_over, page, query},
};
use crate::{
    CaseFile, Choice, Desk, Refused,
    decisions::{
        batch::{Findings, Proposal, titled},
        result_shape::{CAVEATS, Known},
        ruling::Terms,
    },
    desk::case::{both_forms, shape},
    incidents::{Incident, Trouble},
    lists::operations::Line,
    text::{
        escape::label,
        provider_ids::{ids_in, is_id},
    },
};

/// How many operations one page offers.
const SHOWN: usize = 200;

#[derive(Template)]
#[template(path = "doubts.html")]
struct DoubtsPage<'a> {
    frame: Frame,
    /// Each with its choice.
    lines: Vec<(Line, Choice)>,
    all: usize,
    /// The incident to which the list is limited.
    incident: Option<Incident>,
    /// The route whose operations are selected, or `*`.
    selected: Option<&'a str>,
    /// How many operations the earlier pages have.
    skipped: usize,
}

impl DoubtsPage<'_> {
    /// The address of a page of this list, with a selection.
    fn link(&self, skipped: usize, selected: &str) -> String {
        let incident = self.incident.as_ref().map_or("", |it| &it.id);
        let skipped = if skipped > 0 { skipped.to_string() } else { String::new() };
        format!(
            "{}/doubts{}",
            self.frame.base,
            query([("incident", incident), ("skip", &skipped), ("select", selected)])
        )
    }

    fn selecting(&self, selected: &str) -> String {
        self.link(self.skipped, selected)
    }

    fn next(&self) -> Option<String> {
        let next = self.skipped.saturating_add(SHOWN);
        (next < self.all).then(|| self.link(next, ""))
    }

    fn routes(&self) -> BTreeSet<&str> {
        self.lines.iter().filter_map(|(line, _)| line.summary.route.as_deref()).collect()
    }

    fn is_selected(&self, line: &Line) -> bool {
        self.selected.is_some_and(|it| it == "*" || Some(it) == line.summary.route.as_deref())
    }
}

pub(super) async fn list(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    let skipped = field(&fields, "skip").and_then(|it| it.parse().ok()).unwrap_or(0);
    let (incident, cases, all) = if let Some(id) = field(&fields, "incident") {
        let found = frame.desk.incident(id, skipped).await.or_page(&frame)?;
        let Some((incident, cases)) = found.filter(|(it, _)| it.state == Trouble::InDoubt) else {
            return Ok(incident_is_over(frame));
        };
        let all = incident.count;
        (Some(incident), cases, all)
    } else {
        let (cases, all) =
            frame.desk.waiting_after(|it| it.in_doubt, skipped, SHOWN).await.or_page(&frame)?;
        (None, cases, all)
    };
    let lines = cases.iter().map(|case| (Line::of(case), case.choice())).collect();
    Ok(page(&DoubtsPage { frame, lines, all, incident, selected: field(&fields, "select"), skipped }))
}

/// Returns the operations of a form that are still as they were seen, and a sentence for each of the others.
async fn seen(desk: &Desk, fields: &Fields) -> Result<(Vec<CaseFile>, Vec<String>), Refused> {
    let seen = fields.iter().filter(|(name, _)| name == "seen").filter_map(|(_, it)| it.split_once('@'));
    let mut versions: HashMap<_, _> = seen.collect();
    if versions.is_empty() {
        return Err(Refused::Decision("Select at least one operation.".to_owned()));
    }
    let (mut cases, _) =
        desk.waiting(|it| versions.contains_key(&*it.operation.to_string()), usize::MAX).await?;
    cases.retain(|case| {
        let operation = case.record.operation.to_string();
        versions.get(&*operation) == Some(&&*case.version()) && versions.remove(&*operation).is_some()
    });
    let ids = versions.keys().filter_map(|it| Uuid::try_parse(it).ok());
    let ids: Vec<_> = ids.map(|it| OperationId::from_bytes(it.into_bytes())).collect();
    let mut changed = Vec::new();
    for ids in ids.chunks(Wanted::Content("").limit() as usize) {
        let now = desk.with_operations(ids.to_vec()).await?;
        for operation in ids {
            let source = field(fields, &format!("source {operation}")).unwrap_or_default();
            changed.push(match now.iter().find(|case| case.record.operation == *operation) {
                Some(case) => format!(
                    "{} has changed since you saw it, perhaps by this very form, and is left as it is. It is now {}, so check that its log agrees \
                     with your finding",
                    titled(case, source),
                    case.state_name()
                ),
                None => format!("The operation {operation} has no record any more, and is left as it is"),
            });
        }
    }
    Ok((cases, changed))
}

/// Returns what a person has typed into the form of findings, to post it back there.
fn posted_back(fields: &Fields) -> Fields {
    fields.iter().filter(|(name, _)| name != "confirmed").cloned().collect()
}

#[derive(Template)]
#[template(path = "findings.html")]
struct FindingsPage {
    frame: Frame,
    operations: Vec<(Line, Vec<Call>)>,
    problems: Vec<String>,
    /// The fields of the form before, or of a preview that is edited.
    typed: HashMap<String, String>,
}

impl FindingsPage {
    fn typed(&self, name: &str) -> &str {
        self.typed.get(name).map_or("", String::as_str)
    }

    /// Returns the outcome and the result of a call.
    fn finding(&self, line: &Line, call: &Call) -> (&str, &str) {
        let own = |name| self.typed.get(&format!("{name} {} {}", line.summary.operation, call.label));
        (
            own("outcome").map_or(self.typed("outcome"), String::as_str),
            own("result").map_or("", String::as_str),
        )
    }
}

struct Call {
    label: String,
    reference: Option<String>,
    /// A whole handler has none.
    key: Option<(String, String)>,
    /// After a finding that does not decode, the record no longer says that.
    is_known_unkeyed: bool,
}

/// Asks for a finding for each open effect of the selected operations.
pub(super) async fn findings(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    frame.may_decide()?;
    let (cases, problems) = seen(&frame.desk, &fields).await.or_page(&frame)?;
    let calls = |case: &CaseFile| {
        let notes = Notes::of(&case.record);
        let call = |effect: String| Call {
            reference: notes.reference(&effect).map(ToOwned::to_owned),
            key: case.provider_key(&effect).as_ref().map(both_forms),
            is_known_unkeyed: !notes.is_keyed(&effect) && notes.expected(&effect).is_none(),
            label: label(&effect),
        };
        (Line::of(case), case.open().into_iter().map(call).collect())
    };
    let typed = fields.into_iter().collect();
    Ok(page(&FindingsPage { frame, operations: cases.iter().map(calls).collect(), problems, typed }))
}

/// The decisions that a person is asked to confirm.
pub(super) struct Preview {
    pub(super) proposals: Vec<Proposal>,
    pub(super) problems: Vec<String>,
    pub(super) why: String,
}

impl Preview {
    /// The decisions after which a call is made again, or the others.
    pub(super) fn pile(&self, repeats: bool) -> Vec<&Proposal> {
        self.proposals.iter().filter(|it| it.repeats() == repeats).collect()
    }

    /// What stays in view when the results are folded: each status with each shape of its results, and each result that
    /// has no id, such as that of a decline. Each has one example, and its number of rows.
    pub(super) fn examples(&self) -> Vec<(&str, &str, usize)> {
        let mut examples = BTreeMap::new();
        for proposal in self.pile(false) {
            for (effect, status) in &proposal.statuses {
                let Some((_, result)) = proposal.ruling.results.iter().find(|(it, _)| it == effect) else {
                    continue;
                };
                let json = serde_json::from_str(result).unwrap_or_default();
                let has_id = !ids_in(&json).is_empty();
                let kind = (has_id, status, if has_id { shape(&json) } else { result.clone() });
                examples.entry(kind).or_insert((status.as_str(), result.as_str(), 0)).2 += 1;
            }
        }
        examples.into_values().collect()
    }

    /// Whether the findings come from a file.
    pub(super) fn has_rows(&self) -> bool {
        self.proposals.iter().any(|it| !it.excerpts.is_empty())
    }

    pub(super) fn has_filter(&self) -> bool {
        self.proposals.iter().flat_map(|it| &it.excerpts).any(|it| !it.filter.is_empty())
    }

    /// The caveats of the findings from a file, whose words the table folds away.
    pub(super) fn caveats(&self) -> Vec<&'static str> {
        let is_given = |caveat: &&str| self.proposals.iter().any(|it| it.finding().contains(caveat));
        CAVEATS.into_iter().filter(|caveat| self.has_rows() && is_given(caveat)).collect()
    }

    /// The fields of the form that confirms exactly these decisions, with the results as they were read.
    pub(super) fn fields(&self) -> Fields {
        let mut fields = Fields::new();
        for Proposal { case, ruling, source, .. } in &self.proposals {
            let operation = case.record.operation;
            fields.push(("seen".to_owned(), format!("{operation}@{}", case.version())));
            fields.push((format!("source {operation}"), source.clone()));
            for effect in case.open().iter().map(|effect| label(effect)) {
                let result = ruling.results.iter().find(|(it, _)| *it == effect);
                let outcome = if result.is_some() { "happened" } else { "not done" };
                fields.push((format!("outcome {operation} {effect}"), outcome.to_owned()));
                fields.extend(result.map(|(_, json)| (format!("result {operation} {effect}"), json.clone())));
            }
        }
        fields
    }
}

#[derive(Template)]
#[template(path = "preview.html")]
struct PreviewPage {
    frame: Frame,
    preview: Preview,
    warnings: Vec<String>,
    typed: Fields,
}

#[derive(Template)]
#[template(path = "decided.html")]
struct DecidedPage {
    frame: Frame,
    written: usize,
    problems: Vec<String>,
    /// Empty if each finding is written.
    typed: Fields,
}

/// Shows the decisions, and writes them once they are confirmed.
pub(super) async fn decide(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    frame.may_decide()?;
    let (cases, mut problems) =
        seen(&frame.desk, &fields).await.or_page(&frame).map_err(Failure::unwritten)?;
    let by_name: HashMap<_, _> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let get = |name: &str| by_name.get(name).copied().unwrap_or_default();
    let (mut all, is_confirmed) = (Vec::new(), by_name.contains_key("confirmed"));
    let typed = fields.iter().filter(|(name, _)| !is_confirmed && name.starts_with("result "));
    let typed: Vec<_> =
        typed.map(|(_, it)| it.trim()).filter(|it| it.len() > 3 && is_id(it) && !it.contains('{')).collect();
    for case in cases {
        let (operation, mut effects) = (case.record.operation, Vec::new());
        for effect in case.open() {
            let [outcome, result] =
                ["outcome", "result"].map(|it| get(&format!("{it} {operation} {}", label(&effect))));
            if outcome == "happened" && typed.iter().filter(|it| **it == result.trim()).count() > 1 {
                problems.push(format!("{}: one id is given for several calls", case.name()));
            } else if outcome == "happened" {
                effects.push((effect, Some(result.to_owned())));
            } else if !result.trim().is_empty() {
                problems.push(format!(
                    "{}: {} has a result, but is not marked as happened",
                    case.name(),
                    label(&effect)
                ));
            } else if outcome == "not done" {
                effects.push((effect, None));
            }
        }
        if !effects.is_empty() {
            let source = get(&format!("source {operation}")).to_owned();
            let (cells, excerpts, statuses) = Default::default();
            all.push(Findings { case, effects, source, cells, excerpts, statuses });
        }
    }
    let any_shape = is_confirmed || by_name.contains_key("any shape");
    let terms = Terms { any_shape, has_new_keys: false, are_read: is_confirmed };
    let (proposals, refusals) = frame.desk.propose(all, terms, &mut Known::new()).await;
    problems.extend(refusals.problems().map(|it| it.to_string()));
    if !is_confirmed {
        let warnings = frame.desk.twins_of(&proposals).await;
        return Ok(page(&PreviewPage {
            frame,
            warnings,
            preview: Preview { proposals, problems, why: get("why").to_owned() },
            typed: posted_back(&fields),
        }));
    }
    let decided = frame.desk.decide_all(&proposals, &frame.person.name, get("why")).await;
    let (written, failed) = decided.unwrap_or_else(|refused| (0, vec![refused.to_string()]));
    // A failure is not remembered as the result of its form, so a reload tries again.
    let status = if written == 0 && !failed.is_empty() { StatusCode::CONFLICT } else { StatusCode::OK };
    let typed = if failed.is_empty() { Fields::new() } else { posted_back(&fields) };
    problems.extend(failed);
    Ok((status, page(&DecidedPage { frame, written, problems, typed })).into_response())
}
