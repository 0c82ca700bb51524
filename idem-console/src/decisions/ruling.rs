//! Decisions, with all their checks.

use std::{fmt, time::Duration};

use idem_core::{
    Policy, StoredResponse,
    admin::{Decided, Decision, Doubt, Notes},
    error::Invalid,
    store::{Record, state::check_resolve},
};

use crate::text::flag::Flag;
use crate::{
    CaseFile, Choice, Condition, Desk, Refused,
    decisions::{
        result_shape::{Known, caveat, describe, is_like, is_scalar},
        result_text::{Entrance, ResultReader},
    },
    desk::{
        call_state::{CallState, named},
        case::HANDLER,
    },
    refused::refused,
    rough, shape_of,
    text::escape::label,
    text::{format::counted, sanitize},
};

/// How many bytes of a body a person is asked to check.
const SHOWN: usize = 4096;

pub(super) const HANDLER_DID_NOTHING: &str = "the handler did nothing. Only its client's retry runs it";
const NEW_KEY: &str = " with a NEW provider key, so the provider cannot recognise it as a repeat";
const NOT_KEYED: &str = " (it is not keyed: a missing key proves nothing unless your code sent it)";
/// After a finding that does not decode, the record no longer says whether the effect is keyed.
const MAYBE_KEYED: &str = " (a missing key proves nothing unless your code sent it)";

/// How a person wants findings to be taken.
#[derive(Clone, Copy, Default)]
pub(crate) struct Terms {
    pub(crate) any_shape: bool,
    pub(crate) has_new_keys: bool,
    /// Whether the results are the JSON that a file or a preview has made of their texts.
    pub(crate) are_read: bool,
}

/// A decision that has passed all checks, and is not written yet.
#[derive(Clone)]
#[must_use = "nothing changes until it is passed to `Desk::decide`"]
pub struct Ruling {
    pub(super) decision: Decision,
    /// What the log of decisions adds to the reason. It has no results.
    facts: String,
    /// Those of the facts which say that a call did not happen.
    denials: Vec<String>,
    /// The label of each effect that happened, and its result as JSON.
    pub(crate) results: Vec<(String, String)>,
    /// The effects that will be called again.
    pub(crate) not_done: Vec<String>,
    /// The effects that happened.
    pub(crate) happened: Vec<String>,
    /// Each finding about an effect, as it stands in `words`. Those of `not_done` come first.
    pub(crate) findings: Vec<String>,
    /// The finding of the person, and its meaning for the next request.
    pub words: String,
}

impl Ruling {
    /// Signs the decision with a name and a reason. The log of decisions gets the findings too.
    ///
    /// # Errors
    /// [`Invalid`] if the name or the reason is empty or too long.
    pub fn signed(&self, by: &str, why: &str) -> Result<Decided, Invalid> {
        self.signed_from("", by, why)
    }

    /// The same with the source of the findings behind the reason, such as `row 12`, if that fits too.
    pub(crate) fn signed_from(&self, source: &str, by: &str, why: &str) -> Result<Decided, Invalid> {
        let (by, why) = (by.trim(), why.trim());
        let plain = Decided::new(by, why)?;
        let facts = self.facts_within(Decided::MAX_REASON.saturating_sub(why.len() + " ()".len()));
        let with_source = (!source.is_empty()).then(|| format!("{why}, {source} ({facts})"));
        let mut reasons = with_source.into_iter().chain([format!("{why} ({facts})")]);
        Ok(reasons.find_map(|reason| Decided::new(by, reason).ok()).unwrap_or(plain))
    }

    /// The findings of a large batch do not fit into a reason. A call that did not happen is made again, so these are
    /// named as far as they fit, and the others are counted.
    fn facts_within(&self, bytes: usize) -> String {
        /// The most bytes of the two counts.
        const COUNTS: usize = 60;
        if self.facts.len() <= bytes {
            return self.facts.clone();
        }
        let mut length = COUNTS;
        let fits = |fact: &&String| {
            length += fact.len() + ", ".len();
            length <= bytes
        };
        let mut facts: Vec<_> = self.denials.iter().take_while(fits).cloned().collect();
        let (more, happened) = (self.denials.len() - facts.len(), self.happened.len());
        facts.extend((more > 0).then(|| format!("{more} more did not happen")));
        facts.extend((happened > 0).then(|| format!("{} happened", counted(happened, "call", "calls"))));
        facts.join(", ")
    }
}

/// Hides the results and the body of the response.
impl fmt::Debug for Ruling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ruling").field("facts", &self.facts).finish_non_exhaustive()
    }
}

/// Says who may continue the operation after a finding.
fn next_caller(case: &CaseFile) -> &'static str {
    let has_worker = case.record.request.is_some() && !case.is_held();
    match (has_worker, case.is_job()) {
        (true, true) => "worker or the next run",
        (true, false) => "worker or the next request",
        (false, true) => "next run",
        (false, false) => "next request",
    }
}

/// The last sentence of a finding.
pub(crate) fn resumes(case: &CaseFile) -> String {
    format!(". The {} resumes from there", next_caller(case))
}

/// Says why an operation that waits has no effect to settle.
fn without_finding(case: &CaseFile) -> String {
    let name = case.name();
    if case.is_sealed("journal") {
        format!("{name} cannot be settled without its keyring: {}", case.sealed().join(", and "))
    } else if case.condition() != Condition::InDoubt {
        let by_hand = if case.is_blocked() { ". To end it by hand, give the response" } else { "" };
        format!("{name} needs no finding: the next request {}{by_hand}", case.next_request())
    } else if case.effects().is_empty() {
        format!("the effects of {name} cannot be read: correct recovery_data in SQL, or give the response")
    } else {
        format!("{name} owes a void: give the response first, and only then cancel or book that call by hand")
    }
}

/// A whole handler takes only the finding that it did nothing. The worker resumes no such operation.
fn of_handler(name: &str, findings: &[(String, Option<String>)]) -> Result<Ruling, Refused> {
    if !matches!(findings, [(effect, None)] if effect == HANDLER) {
        return refused(
            "the whole handler runs at most once. If it did nothing, say that `handler` is not done. Otherwise, \
             give the response that every retry gets",
        );
    }
    Ok(Ruling {
        decision: Decision::NotDone,
        facts: "the handler did nothing".to_owned(),
        denials: Vec::new(),
        results: Vec::new(),
        not_done: vec![HANDLER.to_owned()],
        happened: Vec::new(),
        findings: Vec::new(),
        words: format!("{name}: {HANDLER_DID_NOTHING}"),
    })
}

impl Desk {
    /// Settles each open effect: it happened, with this result, or it did not (`None`). The next request then
    /// resumes the operation.
    ///
    /// A result is an id such as `ch_3QK9`, a word that an earlier call has returned, or JSON. Any other word needs quotes,
    /// and is refused even then if the earlier results are plain ids, since the handler would book it as one. With
    /// `any_shape`, a result may differ in kind from the last results of its effect. A result that the handler cannot read
    /// puts the operation in doubt again.
    ///
    /// # Errors
    /// `Decision` if an effect is missing or is not open, if a call may still be under way, or if a result is such a word or has
    /// another shape. `Store`.
    pub async fn settle(
        &self,
        case: &CaseFile,
        findings: &[(String, Option<String>)],
        any_shape: bool,
    ) -> Result<Ruling, Refused> {
        self.settle_among(case, findings, Terms { any_shape, ..Terms::default() }, &mut Known::new()).await
    }

    /// Like [`settle`](Self::settle), and each effect that did not happen gets a
    /// [new provider key](idem_core::admin::Doubt::needs_new_key).
    ///
    /// # Errors
    /// As for [`settle`](Self::settle). `Decision` also if no named effect is said not to have happened.
    pub async fn settle_with_new_keys(
        &self,
        case: &CaseFile,
        findings: &[(String, Option<String>)],
        any_shape: bool,
    ) -> Result<Ruling, Refused> {
        if !findings.iter().any(|(effect, result)| result.is_none() && effect != HANDLER) {
            return refused("only a named effect that is not done can get a new key");
        }
        let terms = Terms { any_shape, has_new_keys: true, are_read: false };
        self.settle_among(case, findings, terms, &mut Known::new()).await
    }

    /// The same for one of many operations, which share the earlier results of their routes.
    pub(crate) async fn settle_among(
        &self,
        case: &CaseFile,
        findings: &[(String, Option<String>)],
        Terms { any_shape, has_new_keys, are_read }: Terms,
        known: &mut Known,
    ) -> Result<Ruling, Refused> {
        let name = case.name();
        let open = match case.choice() {
            Choice::Nothing | Choice::TooEarly(_) => return Err(not_now(case)),
            Choice::Answer => return refused(without_finding(case)),
            Choice::Handler => return of_handler(&name, findings),
            Choice::Effects(open) => open,
        };
        let times = |effect: &String| findings.iter().filter(|(name, _)| name == effect).count();
        if findings.len() != open.len() || open.iter().any(|effect| times(effect) != 1) {
            let open: Vec<_> = open.iter().map(|effect| label(effect)).collect();
            return refused(format!("give one finding for each of these effects: {}", open.join(", ")));
        }
        let mut doubt = Doubt::of(&case.record)?;
        let (mut facts, mut results, mut words) = (Vec::new(), Vec::new(), Vec::new());
        let (notes, mut denials) = (Notes::of(&case.record), Vec::new());
        for (effect, result) in findings {
            let label = label(effect);
            let reference =
                notes.reference(effect).map(|it| format!(" ({})", it.replace(char::is_control, " ")));
            let reference = reference.unwrap_or_default();
            let Some(text) = result else {
                if notes.was_done(effect) {
                    return refused(format!(
                        "the call of {label} is known to have succeeded: give its result"
                    ));
                }
                let caveat = match (notes.is_keyed(effect), has_new_keys) {
                    (_, true) => NEW_KEY,
                    (true, false) => " with the same provider key",
                    (false, false) if notes.expected(effect).is_some() => MAYBE_KEYED,
                    (false, false) => NOT_KEYED,
                };
                let denial =
                    format!("{label} did not happen{}", if has_new_keys { " (new key)" } else { "" });
                facts.push(denial.clone());
                denials.push(denial);
                let next = next_caller(case);
                // A wrong denial moves money twice, so these come first.
                let finding =
                    format!("{label}{reference} did not happen, and the {next} may call it{caveat}");
                words.insert(denials.len() - 1, finding);
                doubt =
                    if has_new_keys { doubt.needs_new_key(effect) } else { doubt.did_not_happen(effect) }?;
                continue;
            };
            let Some(known) =
                self.last_results(case, effect, known).await.or_else(|| any_shape.then(Vec::new))
            else {
                return refused(format!(
                    "the earlier results of {label} could not be read, to compare their type: try again, or say that the \
                     result is JSON of any type{}",
                    Flag::AnyShape.named_for(self.audience)
                ));
            };
            let is_scalar = notes.expected(effect).is_some_and(is_scalar);
            let reader = ResultReader { earlier: &known, is_scalar, any_shape, audience: self.audience };
            let result = reader
                .read(text, if are_read { Entrance::Read } else { Entrance::Typed(&label) })
                .map_err(|why| Refused::Decision(format!("the result of {label} {why}")))?;
            if !any_shape && !is_like(&known, &result) {
                return refused(format!(
                    "the result of {label} is usually {}, not {}. If the handler can read it, as another variant or \
                     a new type, say that it is JSON of any type{}",
                    describe(&known),
                    shape_of(result.get()),
                    Flag::AnyShape.named_for(self.audience)
                ));
            }
            facts.push(format!("{label} happened"));
            // A file has a warning of its own.
            let unlike = if are_read { "" } else { reader.caveat(&result) };
            words.push(format!(
                "{label} happened, with {result}{reference}{}{unlike}",
                caveat(&known, &result)
            ));
            doubt = doubt.happened(effect, &result)?;
            results.push((label, result.get().to_owned()));
        }
        let effects = |has_happened: bool| {
            let chosen = findings.iter().filter(|(_, result)| result.is_some() == has_happened);
            chosen.map(|(effect, _)| effect.clone()).collect()
        };
        Ok(Ruling {
            decision: doubt.resume()?,
            facts: facts.join(", "),
            denials,
            results,
            not_done: effects(false),
            happened: effects(true),
            words: format!("{name}: {}{}", words.join("; "), resumes(case)),
            findings: words,
        })
    }

    /// Ends an operation with the response that every retry gets. An empty body has no content type.
    ///
    /// # Errors
    /// `Decision` if the operation has ended, or a call may still be under way.
    pub fn answer(
        &self,
        case: &CaseFile,
        status: u16,
        body: Vec<u8>,
        content_type: &str,
    ) -> Result<Ruling, Refused> {
        if matches!(case.choice(), Choice::Nothing | Choice::TooEarly(_)) {
            return Err(not_now(case));
        }
        if !body.is_empty() && matches!(status, 204 | 205 | 304) {
            return refused(format!("a response with the status {status} has no body"));
        }
        let is_json = !body.is_empty() && content_type.contains("json");
        let body = if is_json { sanitize::json_body(&body)? } else { body };
        if case.is_job() && status < 300 && serde_json::from_slice::<serde_json::Value>(&body).is_err() {
            return refused(
                "a job that is done needs its result as JSON, which is `null` if it returns nothing",
            );
        }
        let mut answer = StoredResponse::new(status, body)?;
        if !answer.body().is_empty() {
            answer = answer.header("content-type", content_type.to_owned());
        }
        let words = format!(
            "{}: the operation ends with the response {} {}. Every retry gets it, and no later step runs",
            case.name(),
            answer.status(),
            match answer.body().split_at_checked(SHOWN) {
                _ if answer.body().is_empty() => "without a body".into(),
                Some((start, rest @ [_, ..])) =>
                    format!("{} and {} more bytes", String::from_utf8_lossy(start), rest.len()).into(),
                _ => String::from_utf8_lossy(answer.body()),
            }
        );
        let blind =
            ". Its journal is sealed, so you have not seen what it has done: do this only if the key is lost";
        let typed =
            ". It is a job, whose caller gets an error unless this is a 200 with the type of its result";
        let words = words + ". Nothing writes or undoes its rows for you, so check them afterwards";
        let owed = named(&case.calls(), |it| it == CallState::VoidOwed).into_iter().map(|effect| {
            format!(
                ". The call {} may still stand at the provider, since its void is not confirmed: cancel or book it by \
                 hand afterwards",
                label(&effect)
            )
        });
        let words = words + &owed.collect::<String>();
        let words = words + if case.is_job() { typed } else { "" };
        let words = words + if case.is_sealed("journal") { blind } else { "" };
        let facts = format!("every retry gets {}", answer.status());
        let decision = Decision::Complete(answer);
        // The store refuses an answer to a sealed journal unless it has a keyring.
        let point = case.record.point.clone().filter(|_| !case.is_sealed("journal"));
        check_resolve(&Record { point, ..case.record.clone() }, &decision, Policy::RETENTION)
            .map_err(|error| Refused::Decision(error.to_string()))?;
        Ok(Ruling {
            decision,
            facts,
            denials: Vec::new(),
            results: Vec::new(),
            not_done: Vec::new(),
            happened: Vec::new(),
            findings: Vec::new(),
            words,
        })
    }
}

/// Says why no decision is needed, or why it is too early.
fn not_now(case: &CaseFile) -> Refused {
    Refused::Decision(match case.choice() {
        Choice::TooEarly(early) => format!(
            "a call of {} may still be under way: look again in {}, then decide",
            case.name(),
            rough(early + Duration::from_secs(1))
        ),
        Choice::Nothing | Choice::Handler | Choice::Effects(_) | Choice::Answer => format!(
            "{} needs no decision: it is {}, and the next request {}{}",
            case.name(),
            case.words(),
            case.next_request(),
            case.hint_of_queue()
        ),
    })
}
