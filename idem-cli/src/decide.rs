//! The commands that decide about an operation.

use std::fmt::Write as _;

use idem_console::{CaseFile, Desk, Ruling};
use idem_core::admin::Notes;

use crate::{
    Output,
    arguments::{Answer, Decision, Settle},
    confirm, exit, input,
};

pub(crate) async fn settle(desk: &Desk, case: &CaseFile, arguments: Settle) -> Output {
    let Settle { happened, not_done, new_key, any_shape, decided, .. } = arguments;
    let open = case.open();
    let happened = happened.into_iter().map(|argument| finding(&open, argument));
    let not_done = not_done.into_iter().map(|text| (named(&open, &text).unwrap_or(text), None));
    let findings: Vec<_> = happened.chain(not_done).collect();
    let ruling = if new_key {
        desk.settle_with_new_keys(case, &findings, any_shape).await?
    } else {
        desk.settle(case, &findings, any_shape).await?
    };
    let (mut text, code) = decide(desk, case, &ruling, &decided).await?;
    if code == 0 && Notes::of(&case.record).is_held() {
        text.push_str("It stays stopped, so the worker continues it only after `idem retry`.\n");
    }
    Ok((text, code))
}

/// Returns the open effect that a text names, as a JSON string or plainly.
fn named(open: &[String], text: &str) -> Option<String> {
    serde_json::from_str(text).into_iter().chain([text.to_owned()]).find(|name| open.contains(name))
}

/// Both a name and a result may contain `=`, so the argument is cut at the first one that follows an open effect.
fn finding(open: &[String], (effect, result): (String, String)) -> (String, Option<String>) {
    let whole = format!("{effect}={result}");
    let cut = |(at, _)| Some((named(open, whole.get(..at)?)?, whole.get(at + 1..)?.to_owned()));
    let (effect, result) = whole.match_indices('=').find_map(cut).unwrap_or((effect, result));
    (effect, Some(result))
}

pub(crate) async fn answer(desk: &Desk, case: &CaseFile, arguments: Answer) -> Output {
    let Answer { status, body, content_type, decided, .. } = arguments;
    let body = match body.strip_prefix('@') {
        Some(file) => input::body(file, &content_type)?,
        None => body.as_bytes().to_vec(),
    };
    let ruling = desk.answer(case, status, body, &content_type)?;
    decide(desk, case, &ruling, &decided).await
}

async fn decide(desk: &Desk, case: &CaseFile, ruling: &Ruling, decision: &Decision) -> Output {
    let signed = ruling.signed(&decision.by, &decision.why)?;
    let place = desk.place().await?;
    let route = case.record.route().map_or_else(String::new, |route| format!(", {route}"));
    let mut words = format!("{place}{route}: {}.", ruling.words);
    for warning in Ruling::twin_warnings(desk, &[(case, ruling)]).await {
        write!(words, "\nWarning: {warning}.")?;
    }
    if decision.ask.dry_run {
        return Ok((format!("{words}\nNothing was written.\n"), exit::DONE));
    }
    if !confirm(&format!("{words}\nReason: {}\nDecide this?", decision.why), decision.ask.yes)? {
        return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
    }
    desk.decide(case, ruling, &signed).await?;
    Ok((format!("{words}\nDecided.\n"), exit::DONE))
}
