//! The page of the dead letters.

use std::collections::HashSet;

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
    page::{Confirm, Fields, Notice, OrPage as _, Page, field, page},
};
use crate::{
    desk::job_names::JobNames,
    jobs::{
        JobAction, JobLine,
        dead_letters::{LETTERS, LetterGroup, causes},
    },
    refused::refused,
    text::stored_error::{Cause, job_of_topic},
};

const GONE: &str = "These messages are no dead letters any more.";

#[derive(Template)]
#[template(path = "letters.html")]
struct LettersPage {
    frame: Frame,
    groups: Vec<LetterGroup>,
    warnings: Vec<String>,
    done: Option<done::Done>,
}

pub(super) async fn letters(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    let done = done::Done::of(&fields, "dead letter");
    let found = LetterGroup::by_cause(&frame.desk, None, "").await.or_page(&frame)?;
    Ok(page(&LettersPage { frame, groups: found.items, warnings: found.warnings, done }))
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

pub(super) async fn act(Extension(frame): Extension<Frame>, Form(mut fields): Form<Fields>) -> Page {
    frame.may_decide()?;
    let action = field(&fields, "action").unwrap_or_default().to_owned();
    let is_discarded = action == "discard";
    let mut ids: Vec<_> = if let Some(ids) = field(&fields, "ids") {
        // Exactly the messages that the person has seen or confirmed.
        ids.split(' ').map(ToOwned::to_owned).collect()
    } else {
        let groups = frame.desk.letters(field(&fields, "topic"), "").await.or_page(&frame)?;
        let group = groups.into_iter().find(|group| Some(&*group.error) == field(&fields, "error"));
        let all = group.map_or_default(|group| group.ids);
        all.into_iter().take(if action == "one" { 1 } else { usize::MAX }).collect()
    };
    if ids.is_empty() {
        return refused(GONE).or_page(&frame);
    }
    if field(&fields, "confirmed").is_none() {
        let mut letters = frame.desk.store.dead_letters(LETTERS).await.or_page(&frame)?;
        let has_all = letters.len() < LETTERS as usize;
        let chosen: HashSet<_> = ids.iter().collect();
        letters.retain(|letter| chosen.contains(&letter.id.to_string()));
        // Somebody else may have acted since the page was shown.
        if has_all {
            ids = letters.iter().map(|letter| letter.id.to_string()).collect();
        }
        if ids.is_empty() {
            return refused(GONE).or_page(&frame);
        }
        let groups = causes(&letters, &JobNames::default());
        let preview = LetterGroup::preview(&frame.desk, &groups, &ids).await;
        let facts = preview.into_iter().map(|line| ("Selected", line)).collect();
        let (question, words, button) = confirmation(&groups, ids.len(), is_discarded);
        fields.retain(|(name, _)| name != "ids");
        fields.push(("ids".to_owned(), ids.join(" ")));
        return Ok(page(&Confirm {
            frame,
            question,
            words,
            facts,
            fields,
            button,
            asks_why: true,
            typed: Fields::new(),
        }));
    }
    let (desk, decided) = (&frame.desk, frame.signed(&fields)?);
    let done =
        if is_discarded { desk.discard(&ids, &decided).await } else { desk.retry(&ids, &decided).await };
    let count = done.or_page(&frame)?;
    let action = if is_discarded { JobAction::Discard } else { JobAction::Retry };
    Ok(done::redirect(&frame, "letters", action, count))
}

/// Returns the question, its explanation and its button.
fn confirmation(groups: &[LetterGroup], count: usize, is_discarded: bool) -> (String, String, &'static str) {
    let are_jobs = groups.iter().any(|group| group.job().is_some());
    let what =
        format!("{count} {}{}", if are_jobs { "job" } else { "message" }, if count == 1 { "" } else { "s" });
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
