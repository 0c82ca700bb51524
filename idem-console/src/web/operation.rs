//! The page of one operation, and the decision about it.

use std::slice;

use askama::Template;
use axum::{
    Extension, Form,
    extract::Path,
    response::{IntoResponse as _, Redirect},
};

use super::{
    Frame,
    page::{Confirm, Fields, OrPage as _, Page, field, page},
    stops,
};
use crate::{
    CaseFile, CaseReport, Choice, Condition, Desk, Details, Refused, Ruling,
    decisions::{
        result_shape::Known,
        ruling::{Terms, resumes},
    },
    desk::{job_names::job_of_record, search_result::Found, states::Badge},
    jobs::JobLine,
    lists::operations::Line,
    operation::timeline::Event,
    refused::refused,
    text::escape::{label, route_words},
};

#[derive(Template)]
#[template(path = "operation.html")]
struct OperationPage<'a> {
    frame: Frame,
    line: Line,
    /// The name of its job, if it is one.
    job: Option<&'a str>,
    it: &'a Details,
    report: &'a CaseReport,
    state: Badge,
    choice: Choice,
    events: &'a [Event],
    /// The last decision, unless a run has followed it.
    decision: Option<&'a Event>,
    /// The effect that the last failure names, and its error.
    failed: Option<(&'a str, &'a str)>,
    /// Whether all records that could be the same request were read.
    has_all_twins: bool,
    /// Whether it is open, and has the stored request that a worker needs.
    takes_orders: bool,
    /// Whether it is a job without a result, which may still have its message.
    may_be_queued: bool,
    /// The messages of a job whose last try has failed.
    queued: Found<JobLine>,
    /// What a person has typed before going back from a confirmation.
    typed: &'a Fields,
}

impl OperationPage<'_> {
    fn typed(&self, name: &str) -> &str {
        field(self.typed, name).unwrap_or_default()
    }

    fn typed_for(&self, start: &str, effect: &str) -> &str {
        self.typed(&format!("{start} {effect}"))
    }

    fn was_ticked(&self, name: &str) -> bool {
        field(self.typed, name).is_some()
    }

    fn error_of(&self, effect: &str) -> Option<&str> {
        self.failed.filter(|(name, _)| *name == effect).map(|(_, error)| error)
    }
}

pub(super) async fn operation(frame: Extension<Frame>, Path(id): Path<String>) -> Page {
    let case = frame.desk.find_one(&id).await.or_page(&frame)?;
    show(frame.0, &case, false, &Fields::new()).await
}

async fn show(frame: Frame, case: &CaseFile, reveal: bool, typed: &Fields) -> Page {
    let desk = &frame.desk;
    let (events, (twins, has_all_twins)) =
        tokio::try_join!(desk.timeline(case), desk.near_twins(case)).or_page(&frame)?;
    let report = desk.report_of(case, reveal, &events, &twins).await;
    let queued = JobLine::beside(desk, &case.name(), slice::from_ref(case)).await.worded();
    let failed = failed_effect(&report);
    Ok(page(&OperationPage {
        frame,
        line: Line::of(case),
        job: job_of_record(&case.record.id),
        events: &events,
        decision: events.iter().rfind(|it| it.is_decision && it.at >= case.record.claimed_at),
        failed,
        has_all_twins,
        takes_orders: case.record.state.ended_at().is_none() && case.record.request.is_some(),
        may_be_queued: case.is_job() && case.condition() != Condition::Completed,
        it: &report.details,
        report: &report,
        state: queued.state_of(case),
        queued,
        typed,
        choice: case.choice(),
    }))
}

/// Returns the effect that the last failure names, and its error. A stored failure begins with that name in
/// backticks and a colon.
fn failed_effect(report: &CaseReport) -> Option<(&str, &str)> {
    report.details.effects.iter().find_map(|effect| {
        let rest = report.failure.as_ref()?.strip_prefix('`')?.strip_prefix(&effect.name)?;
        Some((&*effect.name, rest.strip_prefix("`: ")?))
    })
}

/// All forms of the page are sent to its own address, and say their `kind`.
pub(super) async fn submit(
    Extension(frame): Extension<Frame>,
    Path(id): Path<String>,
    Form(fields): Form<Fields>,
) -> Page {
    if field(&fields, "kind") == Some("reveal") {
        return reveal(frame, &id).await;
    }
    frame.may_decide()?;
    if field(&fields, "back").is_some() {
        let case = frame.desk.find_one(&id).await.or_page(&frame)?;
        // A finding about an earlier version would look as if it were about this one.
        let is_current = field(&fields, "version") == Some(&case.version());
        return show(frame, &case, false, &if is_current { fields } else { Fields::new() }).await;
    }
    let submitted = match field(&fields, "kind") {
        Some("stop") => stops::give(frame, &id, true, fields).await,
        Some("retry") => stops::give(frame, &id, false, fields).await,
        _ => decide(frame, &id, fields).await,
    };
    submitted.map_err(|failure| failure.about(&id).unwritten())
}

async fn reveal(frame: Frame, id: &str) -> Page {
    if !frame.person.reveals {
        return refused("You may not see these contents.").or_page(&frame);
    }
    let case = frame.desk.find_one(id).await.or_page(&frame)?;
    tracing::warn!(by = frame.person.name, id = ?case.record.id, "a person looked at the contents of a record");
    show(frame, &case, true, &Fields::new()).await
}

async fn decide(frame: Frame, id: &str, mut fields: Fields) -> Page {
    let version = field(&fields, "version").unwrap_or_default();
    let case = frame.desk.as_seen(id, version).await.or_page(&frame)?;
    let ruling = ruling(&frame.desk, &case, &fields).await.or_page(&frame)?;
    let decided =
        ruling.signed(&frame.person.name, field(&fields, "why").unwrap_or_default()).or_page(&frame)?;
    if field(&fields, "confirmed").is_none() {
        let typed = fields.clone();
        // The next form has the results as they were read now.
        for (effect, result) in &ruling.results {
            fields.retain(|(name, _)| *name != format!("result {effect}"));
            fields.push((format!("result {effect}"), result.clone()));
        }
        let question = format!("Decide about {}?", Line::of(&case).title());
        let mut facts = Vec::from_iter(case.record.route().map(|route| ("Route", route_words(&route))));
        // One paragraph with many findings cannot be checked.
        let words = if ruling.findings.len() > 1 {
            facts.extend(ruling.findings.iter().map(|finding| ("Finding", finding.clone())));
            format!(
                "{}: these {} findings are written together{}",
                case.name(),
                ruling.findings.len(),
                resumes(&case)
            )
        } else {
            ruling.words.clone()
        };
        facts.push(("Reason", decided.reason().to_owned()));
        let warnings = Ruling::twin_warnings(&frame.desk, &[(&case, &ruling)]).await;
        facts.extend(warnings.into_iter().map(|warning| ("Warning", format!("{warning}."))));
        return Ok(page(&Confirm {
            frame,
            boxes: Vec::new(),
            question,
            words,
            facts,
            fields,
            button: "Decide",
            why: None,
            typed,
        }));
    }
    frame.desk.decide(&case, &ruling, &decided).await.or_page(&frame)?;
    // A reload of the next page sends nothing.
    Ok(Redirect::to(&format!("{}/operation/{id}", frame.base)).into_response())
}

async fn ruling(desk: &Desk, case: &CaseFile, fields: &Fields) -> Result<Ruling, Refused> {
    if field(fields, "kind") == Some("answer") {
        let status = field(fields, "status").unwrap_or_default();
        let status = status
            .trim()
            .parse()
            .map_err(|_| Refused::Decision("the response needs an HTTP status, such as 201".to_owned()))?;
        let body = field(fields, "body").unwrap_or_default();
        return desk.answer(case, status, body.into(), "application/json");
    }
    if ["status", "body"].iter().any(|name| field(fields, name).is_some_and(|it| !it.trim().is_empty())) {
        return refused("there is a status or a body, but the handler is marked as having done nothing");
    }
    let (open, mut findings) = (case.open(), Vec::new());
    for (name, outcome) in fields {
        if let Some(effect) = name.strip_prefix("outcome ") {
            let result = field(fields, &format!("result {effect}")).unwrap_or_default();
            if outcome != "happened" && !result.trim().is_empty() {
                return refused(format!("{effect} has a result, but is not marked as happened"));
            }
            // The form has labels, because a browser changes the line breaks in a name.
            let effect = open.iter().find(|name| label(name) == effect).map_or(effect, String::as_str);
            findings.push((effect.to_owned(), (outcome == "happened").then(|| result.to_owned())));
        }
    }
    let are_read = field(fields, "confirmed").is_some();
    let terms =
        Terms { any_shape: are_read || field(fields, "any shape").is_some(), has_new_keys: false, are_read };
    desk.settle_among(case, &findings, terms, &mut Known::new()).await
}
