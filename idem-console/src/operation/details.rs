//! Everything that a person can see of one operation.

use idem_core::{admin::Doubt, store::State};
use serde::Serialize;

use crate::{
    CaseFile, Desk, Refused, Summary,
    desk::{call_state::CallState, case::both_forms},
    operation::timeline::Event,
    shape_of, utc,
};

/// Everything that a person can see of one operation. The names of the fields in JSON are stable.
#[derive(Clone, Debug, Serialize)]
pub struct Details {
    /// The operation without its secrets.
    #[serde(flatten)]
    pub summary: Summary,
    /// The effects and steps, in the order of their start.
    pub effects: Vec<Effect>,
    /// What happened, in the order of time. Each event begins with its time in UTC.
    pub events: Vec<(String, String)>,
    /// Other records of the same request: the client may have generated a new key for a retry.
    pub same_request: Vec<Summary>,
    /// The secrets, if they were asked for.
    pub revealed: Option<Secrets>,
}

/// An effect or a step of an operation.
#[derive(Clone, Serialize)]
pub struct Effect {
    /// The name.
    pub name: String,
    /// The result, or only its shape. `None` if the effect may have happened.
    pub result: Option<String>,
    /// The key that the handler was given, for an effect that may have happened: as hex digits and as a UUID.
    pub provider_key: Option<(String, String)>,
}

/// What is shown only on request.
#[derive(Clone, Serialize)]
pub struct Secrets {
    /// The scope of the key.
    pub account: String,
    /// The client's key.
    pub key: String,
    /// The stored request, if there is one.
    pub request: Option<String>,
    /// The body of the response.
    pub answer: Option<String>,
}

impl Desk {
    /// Collects what a person can see of an operation. With `reveal`, results and secrets are readable.
    ///
    /// # Errors
    /// `Store`.
    pub async fn details(&self, case: &CaseFile, reveal: bool) -> Result<Details, Refused> {
        let (events, twins) = (self.timeline(case).await?, self.twins(case).await.unwrap_or_default());
        Ok(Details::of(case, reveal, &events, &twins))
    }
}

impl Details {
    pub(crate) fn of(case: &CaseFile, reveal: bool, events: &[Event], twins: &[CaseFile]) -> Self {
        let doubt = Doubt::of(&case.record).ok().filter(|_| case.decide_from() <= case.now);
        let effects = case.effects().into_iter().zip(case.calls()).map(|(effect, (name, state))| Effect {
            provider_key: match &doubt {
                _ if state == CallState::VoidOwed => Some(both_forms(&case.record.provider_key(&name))),
                Some(doubt) if state.is_open() => Some(both_forms(&doubt.provider_key(&name))),
                Some(_) | None => None,
            },
            result: effect.result.map(|result| if reveal { result } else { shape_of(&result) }),
            name,
        });
        Self {
            summary: case.summary(),
            effects: effects.collect(),
            events: events.iter().map(|event| (utc(&event.at), event.text.clone())).collect(),
            same_request: twins.iter().map(CaseFile::summary).collect(),
            revealed: reveal.then(|| Secrets::of(case)),
        }
    }
}

impl Secrets {
    fn of(case: &CaseFile) -> Self {
        let record = &case.record;
        let text = |body: &[u8]| String::from_utf8_lossy(body).replace(char::is_control, " ");
        let content =
            |field, body: &[u8]| if case.is_sealed(field) { "(sealed)".to_owned() } else { text(body) };
        Self {
            account: text(record.id.scope().as_str().as_bytes()),
            key: record.id.key().as_str().to_owned(),
            request: record.request.as_ref().map(|request| content("request", request.data())),
            answer: match &record.state {
                State::Completed { response, .. } => Some(content("answer", response.body())),
                State::InProgress | State::Failed { .. } => None,
            },
        }
    }
}

/// Hides the result and the key.
impl std::fmt::Debug for Effect {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Effect")
            .field("name", &self.name)
            .field("is_done", &self.result.is_some())
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}
