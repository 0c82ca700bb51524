//! The page of the dead letters.

use askama::Template;
use axum::{
    Extension, Form,
    extract::{Path, Query},
    http::StatusCode,
    response::{IntoResponse as _, Redirect},
};
use idem_core::outbox::DeadLetter;

use super::{
    Frame, done,
    page::{Confirm, Fields, Notice, OrPage as _, Page, Tickbox, field, page},
};
use crate::{
    desk::job_names::JobNames,
    jobs::{
        JobAction, JobLine,
        dead_letters::{LETTERS, LetterGroup, causes},
        preview::{SameError, Selection},
    },
    refused::refused,
    text::{
        format::counted,
        stored_error::{Cause, job_of_topic},
    },
};

/// How many distinct errors get a box of their own.
const BOXES: usize = 20;
const GONE: &str = "These messages are no dead letters any more.";

#[derive(Template)]
#[template(path = "letters.html")]
struct LettersPage<'a> {
    frame: Frame,
    groups: Vec<LetterGroup>,
    warnings: Vec<String>,
    done: Option<done::Done>,
    /// The text that each listed error has, as for `idem outbox --error`.
    error: &'a str,
}

pub(super) async fn letters(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    list(frame, done::Done::of(&fields, "dead letter"), "").await
}

async fn list(frame: Frame, done: Option<done::Done>, error: &str) -> Page {
    let found = LetterGroup::by_cause(&frame.desk, None, error).await.or_page(&frame)?;
    Ok(page(&LettersPage { frame, groups: found.items, warnings: found.warnings, done, error }))
}

#[derive(Template)]
#[template(path = "letter.html")]
struct LetterPage {
    frame: Frame,
    letter: DeadLetter,
    /// Those with the same topic and a similar error, the oldest first.
    group: Vec<DeadLetter>,
    /// Its place among them.
    at: usize,
}

pub(super) async fn letter(Extension(frame): Extension<Frame>, Path(id): Path<String>) -> Page {
    let mut group = frame.desk.store.dead_letters(LETTERS).await.or_page(&frame)?;
    let Some(letter) = group.iter().find(|letter| letter.id.to_string() == id).cloned() else {
        let text = "This message is not among the oldest 10,000 dead letters. It may have been sent again or discarded.";
        let notice = Notice { frame, title: "Not found", text: text.to_owned() };
        return Ok((StatusCode::NOT_FOUND, page(&notice)).into_response());
    };
    let is_job = job_of_topic(&letter.topic).is_some();
    if is_job && !JobLine::find(&frame.desk, &id, false).await.or_page(&frame)?.items.is_empty() {
        return Ok(Redirect::to(&format!("{}/job/{id}", frame.base)).into_response());
    }
    let key_of = |letter: &DeadLetter| Cause::read(&letter.topic, &letter.error).pattern().key();
    let key = key_of(&letter);
    group.retain(|other| other.topic == letter.topic && key_of(other) == key);
    let at = group.iter().position(|other| other.id == letter.id).unwrap_or(0);
    Ok(page(&LetterPage { frame, letter, group, at }))
}

pub(super) async fn act(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    // An error may quote a customer, so the filter has no address.
    if let Some(error) = field(&fields, "error") {
        return list(frame, None, error.trim()).await;
    }
    frame.may_decide()?;
    let action =
        if field(&fields, "action") == Some("discard") { JobAction::Discard } else { JobAction::Retry };
    // Exactly the messages that the person has seen or ticked.
    let (ids, fields) = take_ids(fields, "ids");
    let (offered, mut fields) = take_ids(fields, "offered");
    if ids.is_empty() && offered.is_empty() {
        return refused("Tick at least one error.").or_page(&frame);
    }
    if ids.is_empty() {
        fields.retain(|(name, _)| name != "confirmed");
        return confirm(frame, action, &offered, fields).await;
    }
    if field(&fields, "confirmed").is_none() {
        return confirm(frame, action, &ids, fields).await;
    }
    let (desk, decided) = (&frame.desk, frame.signed(&fields)?);
    let done = if action == JobAction::Discard {
        desk.discard(&ids, &decided).await
    } else {
        desk.retry(&ids, &decided).await
    };
    Ok(done::redirect(&frame, "letters", action, done.or_page(&frame)?))
}

/// Returns the messages in the fields of this name, and the other fields.
fn take_ids(fields: Fields, name: &str) -> (Vec<String>, Fields) {
    let (ids, others): (Fields, Fields) = fields.into_iter().partition(|(it, _)| it == name);
    (ids.iter().flat_map(|(_, ids)| ids.split(' ')).map(ToOwned::to_owned).collect(), others)
}

async fn confirm(frame: Frame, action: JobAction, ids: &[String], mut fields: Fields) -> Page {
    // Only a confirmation that comes back without a tick has its reason already.
    let why = fields.extract_if(.., |(name, _)| name == "why").next().map(|(_, why)| why);
    fields.push(("offered".to_owned(), ids.join(" ")));
    let Selection { mut groups, mut notes, letters } =
        Selection::of(&frame.desk, action, ids).await.or_page(&frame)?;
    if letters.is_empty() {
        return refused(notes.pop().map_or_else(|| GONE.to_owned(), |note| note + ".")).or_page(&frame);
    }
    let errors_differ = groups.len() > 1;
    // A person may overlook one error among several, and only a deletion cannot be made up for.
    let is_ticked = !(errors_differ && action == JobAction::Discard);
    // The filter has made the choice. With an id in each error, each message would need its own tick.
    let is_one_box = errors_differ && field(&fields, "filtered").is_some();
    let rest = groups.split_off(if is_one_box { 0 } else { groups.len().min(BOXES) });
    let of_one =
        |it: SameError| Tickbox { ids: it.ids.join(" "), label: it.sentence, is_ticked, members: Vec::new() };
    let mut boxes: Vec<_> = groups.into_iter().map(of_one).collect();
    if !rest.is_empty() {
        let ids: Vec<_> = rest.iter().flat_map(|it| it.ids.clone()).collect();
        let other = if is_one_box { "" } else { "other " };
        let label = format!("{} with these {other}errors", counted(ids.len(), "message", "messages"));
        let members = rest.into_iter().map(|it| it.sentence).collect();
        boxes.push(Tickbox { ids: ids.join(" "), label, is_ticked, members });
    }
    notes.splice(..0, why.as_ref().map(|_| "Nothing was ticked, so nothing was changed".to_owned()));
    notes.extend(frame.desk.warning_of_log().await);
    let facts = notes.into_iter().map(|note| ("Warning", note + ".")).collect();
    let groups = causes(&letters, &JobNames::default());
    let (question, mut words, button) =
        confirmation(&groups, letters.len(), action == JobAction::Discard, boxes.len() > 1);
    if errors_differ {
        words += ". Their errors differ, and only the ticked ones are changed";
    }
    Ok(page(&Confirm {
        frame,
        question,
        words,
        facts,
        fields,
        boxes,
        button,
        why: Some(why.unwrap_or_default()),
        typed: Fields::new(),
    }))
}

/// Returns the question, its explanation and its button.
fn confirmation(
    groups: &[LetterGroup],
    count: usize,
    is_discarded: bool,
    has_choice: bool,
) -> (String, String, &'static str) {
    let are_jobs = groups.iter().any(|group| group.job().is_some());
    let count = if are_jobs { counted(count, "job", "jobs") } else { counted(count, "message", "messages") };
    let what = if has_choice { format!("up to {count}") } else { count };
    match (is_discarded, are_jobs) {
        (true, true) => {
            let words = "No relay runs them, and later messages of their order keys can go on";
            (format!("Discard {what}?"), words.to_owned(), "Discard")
        }
        (true, false) => {
            let words =
                "They are deleted and never published. Later messages of their order keys can be published";
            (format!("Discard {what}?"), words.to_owned(), "Discard")
        }
        (false, true) => {
            let words = format!(
                "A relay tries them again, and counts their tries anew{}",
                LetterGroup::retry_warning(groups)
            );
            (format!("Retry {what}?"), words, "Retry")
        }
        (false, false) => {
            let words = "Consumers recognise a message that they have seen by its id";
            (format!("Send {what} again?"), words.to_owned(), "Send again")
        }
    }
}
