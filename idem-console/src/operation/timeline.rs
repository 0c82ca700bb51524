//! What has happened to an operation, in the order of time.

use std::{slice, time::SystemTime};

use idem_core::{
    admin::{Decision, LogEntry, LogFilter, Notes, copy::StoredMessage},
    store::__private::PointName,
};

use crate::{
    CaseFile, Condition, Desk, Refused,
    desk::{job_names::JobNames, store::optional},
    jobs::JobState,
    lists::log,
    text::stored_error::job_of_topic,
};

pub(crate) struct Event {
    pub(crate) at: SystemTime,
    /// The text in JSON, which scripts may compare.
    pub(crate) text: String,
    /// The text for people, or `None` if the event would mislead them.
    pub(crate) words: Option<String>,
    /// The id of the dead letter that it is about.
    pub(crate) letter: Option<String>,
    /// The id of the job's message that it is about.
    pub(crate) job: Option<String>,
    pub(crate) is_bad: bool,
    pub(crate) is_decision: bool,
}

impl Event {
    fn new(at: SystemTime, text: &str) -> Self {
        // A line break would look like another event.
        let text = text.replace(char::is_control, " ");
        Self {
            at,
            words: Some(text.clone()),
            text,
            letter: None,
            job: None,
            is_bad: false,
            is_decision: false,
        }
    }

    fn of(entry: &LogEntry) -> Self {
        let (by, (words, reason)) = (entry.decided.by(), log::words(entry));
        let text = format!("{} by {by}: {}", entry.action.replace('_', " "), entry.decided.reason());
        let is_decision = Decision::parse_name(&entry.action).is_some() && !entry.decided.is_note();
        Self { is_decision, ..Self::new(entry.place().0, &text).worded(&format!("{by} {words}: {reason}")) }
    }

    fn worded(self, words: &str) -> Self {
        Self { words: Some(words.replace(char::is_control, " ")), ..self }
    }
}

impl Desk {
    /// Effects are no events, because a record keeps their order but not their times.
    pub(crate) async fn timeline(&self, case: &CaseFile) -> Result<Vec<Event>, Refused> {
        let record = &case.record;
        let decisions = self.decisions(case).await?;
        let messages = optional(self.store.messages_of(record.operation).await)?.unwrap_or_default();
        let event = Event::new;
        // An order takes the key like a run, and a sealed journal may have one.
        let has_order =
            Notes::of(record).order().is_some() || (case.is_stopped() && case.is_sealed("journal"));
        let by = if has_order { "a retry, the worker or an operator" } else { "a retry or the worker" };
        let is_ended_repeatable = record.state.ended_at().is_some()
            && record
                .point
                .as_ref()
                .and_then(|it| PointName::of(it).unheld())
                .is_some_and(|it| it.is_repeatable())
            && case.condition() == Condition::Free;
        let began = event(case.began_at(), "began");
        // A cancellation writes a record for work that has never begun.
        let mut events = vec![if case.is_cancelled() { Event { words: None, ..began } } else { began }];
        if record.claimed_at > case.began_at() {
            // The token grows with each owner and each decision.
            events.push(match record.token.saturating_sub(1 + decisions.len() as u64) {
                ..=1 if is_ended_repeatable => event(record.claimed_at, &format!("taken over by {by}"))
                    .worded("claimed again, by a retry or by the worker, which only ends it so that it can expire"),
                ..=1 => event(record.claimed_at, &format!("taken over by {by}")),
                times => event(record.claimed_at, &format!("taken over by {by}, the last of {times} times"))
                    .worded(&format!("taken over by {by}, which has happened {times} times in all")),
            });
        }
        match record.state.ended_at() {
            Some(ended_at) if case.is_cancelled() => {
                events.push(event(ended_at, "ended").worded("cancelled, and nothing was done"));
            }
            Some(ended_at) if case.is_failed_job() => {
                events.push(event(ended_at, "ended").worded("this try failed"));
            }
            Some(ended_at) => events.push(event(ended_at, "ended")),
            None if record.lease_until <= case.now => {
                let has_failed = Notes::of(record).failure().is_some();
                let (why, words) = if case.is_sealed("journal") || case.is_stopped() || has_order {
                    ("", "the lease ended")
                } else if has_failed {
                    (" after a run had failed", "the lease ended after a run had failed")
                } else {
                    (": the owner has gone", "the lease ended, and no process holds the lease")
                };
                events.push(event(record.lease_until, &format!("the lease was over{why}")).worded(words));
            }
            None => {}
        }
        let names = JobNames::read(self, messages.iter().map(|it| (&*it.topic, it.id)).collect()).await;
        for message in &messages {
            if let Some(job) = job_of_topic(&message.topic) {
                events.push(self.event_of_job(job, &names, message, case.now).await);
                continue;
            }
            let StoredMessage { topic, tries, .. } = message;
            let error = message.error.as_deref().unwrap_or_default();
            events.push(match (message.published_at, message.dead_at) {
                (Some(at), _) => event(at, &format!("the message {topic} was published")),
                (None, Some(at)) => Event {
                    letter: Some(message.id.to_string()),
                    is_bad: true,
                    ..event(at, &format!("the message {topic} became a dead letter: {error}"))
                },
                (None, None) if error.is_empty() => {
                    event(message.created_at, &format!("the message {topic} waits for a relay"))
                }
                (None, None) => event(
                    message.created_at,
                    &format!("the message {topic} waits after try {tries}: {error}"),
                ),
            });
        }
        let mut filter = LogFilter::default();
        filter.operation = Some(record.operation);
        let mut actions = self.list_actions(&filter).await?.0;
        if case.is_job() {
            let is_earlier =
                |it: &LogEntry| it.key.as_ref() == Some(&record.id) && it.operation != filter.operation;
            actions.extend(self.actions_on_jobs().await?.into_iter().filter(is_earlier));
        }
        let decisions = decisions.into_iter().map(|it| LogEntry::of_decision(record.id.clone(), it));
        let mut entries = decisions.chain(actions.into_iter().rev()).collect();
        log::remove_explained_notes(&mut entries);
        events.extend(entries.iter().map(Event::of));
        events.sort_by_key(|event| event.at);
        Ok(events)
    }

    async fn event_of_job(
        &self,
        job: &str,
        names: &JobNames,
        message: &StoredMessage,
        now: SystemTime,
    ) -> Event {
        let error = message.error.as_deref().unwrap_or_default();
        let state = JobState::of(message, now);
        let has_ended = state.has_failed()
            && self
                .job_lines(slice::from_ref(message), now, false)
                .await
                .is_ok_and(|it| it.iter().any(|line| line.has_ended));
        let text = match state {
            _ if has_ended => "has ended, although the last try of its message failed".to_owned(),
            JobState::Scheduled => "is scheduled for this time".to_owned(),
            JobState::Waiting => "waits for a relay".to_owned(),
            JobState::Failing if message.tries == 0 => format!("cannot start: {error}"),
            JobState::Failing => format!("waits after try {}: {error}", message.tries),
            JobState::Dead => format!("became a dead letter: {error}"),
            JobState::Done => "has ended".to_owned(),
        };
        let at = message.published_at.or(message.dead_at).unwrap_or(message.created_at);
        let name = names.of(&message.topic).unwrap_or(job);
        let is_bad = state == JobState::Dead && !has_ended;
        Event {
            job: Some(message.id.to_string()),
            is_bad,
            ..Event::new(at, &format!("the job {job} {text}")).worded(&format!("the job {name} {text}"))
        }
    }
}
