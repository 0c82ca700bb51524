//! The requests of clients, of a job's caller and of the broker, and what they make of the answers.

use std::sync::Arc;

use axum::{
    body::{Body, to_bytes},
    http::{Method, Request},
};
use idem::{
    Idempotency, JobError, KeyStatus, StoredResponse,
    engine::{Answer, RunError},
    error::ErrorKind,
    store::StoredRequest,
};
use serde_json::Value;
use tower::ServiceExt as _;

use crate::{
    facts::{Key, Outside, Told},
    features::Feature as F,
    handler::Order,
    judge::Symptom,
    service::{JOB, Service, VERSION, path, policy},
    showing::SHOWN,
    story::Entry,
};

/// A request that is under way. If it is dropped, its client has got no answer.
pub(crate) struct Sent {
    outside: Outside,
    key: Key,
    /// Its number among the requests of its key, if no other one was under way.
    alone: Option<usize>,
    had_relied: bool,
    answer: Option<(Told, String)>,
}

impl Sent {
    pub(crate) fn new(outside: &Outside, key: Key) -> Self {
        let mut facts = outside.facts();
        let now = facts.now;
        let history = facts.of(key);
        if history.sent == 0 {
            history.first_sent = now;
        }
        (history.sent, history.in_flight, history.last_wanted) =
            (history.sent + 1, history.in_flight + 1, now);
        history.is_refused = false;
        let alone = (history.in_flight == 1).then_some(history.sent);
        let had_relied = std::mem::take(&mut history.relies_on_not_done) || history.sent == 1;
        Self { outside: outside.clone(), key, alone, had_relied, answer: None }
    }

    pub(crate) async fn to(mut self, service: Arc<Service>) {
        self.answer = Some(send(&service, Order { key: self.key, cents: self.key.cents() }).await);
    }
}

async fn send(service: &Service, order: Order) -> (Told, String) {
    let key = order.key;
    match service.app.story.purchases[key.purchase].entry {
        Entry::Route | Entry::WholeHandler => {
            let (status, body) = http(service, key, Method::POST, &path(key.purchase), order.body()).await;
            read(status, &body)
        }
        Entry::Job => job(service, order).await,
        entry @ (Entry::Prepared | Entry::Consumer) => run(service, order, entry).await,
    }
}

/// Sends another amount under a key that has done something.
pub(crate) async fn change(service: &Service, key: Key) {
    let (told, words) = send(service, Order { key, cents: key.cents() + 100 }).await;
    let mut facts = service.app.host.outside.facts();
    facts.note(format!("{key}: the client gets {words}"));
    // Only a tombstone has no fingerprint to compare.
    let is_replayed = told == Told::Acknowledged && !words.contains("expired");
    if matches!(told, Told::Final(_)) || is_replayed {
        facts.wrong(key, Symptom::OtherData, "answers a request for another amount");
    }
}

impl Drop for Sent {
    fn drop(&mut self) {
        let (told, words) = self.answer.take().unwrap_or((Told::Open, "no answer".to_owned()));
        let mut facts = self.outside.facts();
        facts.note(format!("{}: the client gets {words}", self.key));
        if words.to_lowercase().ends_with("corrupt") {
            facts.meet(self.key, F::MissingKeys);
        }
        let history = facts.of(self.key);
        history.in_flight -= 1;
        // An answer says nothing about another request of the key that overlaps it.
        history.relies_on_not_done = self.alone == Some(history.sent)
            && (told == Told::NotDone || told == Told::Refused && self.had_relied);
        history.told.push(told);
    }
}

async fn http(service: &Service, key: Key, method: Method, path: &str, body: String) -> (u16, String) {
    let id = service.app.story.id(key);
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("idempotency-key", id.key().as_str())
        .header("account", id.scope().as_str())
        .header(VERSION, "2");
    let response = service.router.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    (status, String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap())
}

/// Follows docs/reference/problems.md.
fn read(status: u16, body: &str) -> (Told, String) {
    if let Some((status, body)) = body.strip_prefix("code ").and_then(|rest| rest.split_once(": ")) {
        return read(status.parse().unwrap(), body);
    }
    let problem: Value = serde_json::from_str(body).unwrap_or_default();
    let name = problem["type"].as_str().and_then(|it| it.strip_prefix("urn:idem:problem:"));
    let told = match (name, status) {
        (Some("not-done" | "effect-not-done"), _) => Told::NotDone,
        (Some("cancelled"), _) => Told::Cancelled,
        (Some("expired"), _) => Told::Expired,
        (Some("store-unavailable" | "corrupt"), _) | (None, 404) => Told::Refused,
        (None, 200 | 303 | 409) if body == SHOWN => Told::Shown,
        (None, 201 | 402) => Told::Final(body.to_owned()),
        (None, 200) => Told::Final(serde_json::from_str(body).unwrap()),
        _ => Told::Open,
    };
    (told, format!("{status} {}", name.unwrap_or(body)).trim_end().to_owned())
}

async fn job(service: &Service, order: Order) -> (Told, String) {
    let id = service.app.story.id(order.key);
    service.app.host.outside.facts().of(order.key).is_called_directly = true;
    let (told, words) = match service.job.run(id.key().as_str(), order.body()).await {
        Ok(what) => return (Told::Final(what.clone()), format!("the result \"{what}\"")),
        Err(JobError::Cancelled) => (Told::Cancelled, "cancelled"),
        Err(JobError::Expired) => (Told::Expired, "expired"),
        Err(JobError::OtherInput) => (Told::Open, "other input"),
        Err(JobError::InDoubt) => (Told::Open, "in doubt"),
        Err(JobError::Retry(_)) => (Told::Open, "retry"),
        Err(_) => (Told::Open, "invalid"),
    };
    (told, format!("the error \"{words}\""))
}

async fn run(service: &Service, order: Order, entry: Entry) -> (Told, String) {
    let (app, key) = (Arc::clone(&service.app), order.key);
    let same = order.fingerprints();
    let request = (entry == Entry::Prepared).then(|| StoredRequest::new(JOB, order.body()).unwrap());
    let id = app.story.id(key);
    let mut prepared = service.engine.prepare(id.clone(), same, &policy()).store_request(request);
    if app.story.on.has(F::EqualRequests) {
        prepared = prepared.wait(Idempotency::WAIT);
    }
    let answer = prepared.run(move |op| app.handle(op, order)).await.map(|answer| match answer {
        Answer::Cancelled => Answer::Replayed(StoredResponse::cancelled()),
        Answer::Expired => Answer::Replayed(StoredResponse::expired()),
        Answer::ExpiredUnfinished if entry != Entry::Consumer => Answer::Replayed(StoredResponse::expired()),
        answer => answer,
    });
    match answer {
        Ok(Answer::Executed(answer) | Answer::Replayed(answer)) => {
            let (told, words) = read(answer.status(), &String::from_utf8_lossy(answer.body()));
            match entry {
                Entry::Consumer => (Told::Acknowledged, format!("an acknowledgement, after {words}")),
                _ => (told, words),
            }
        }
        Ok(Answer::InProgress { .. }) => (Told::Open, "\"in progress\"".to_owned()),
        Ok(Answer::InDoubt { .. }) => (Told::Open, "\"in doubt\"".to_owned()),
        // docs/guides/stored-data.md
        Ok(Answer::ExpiredUnfinished) => (Told::Expired, "\"expired unfinished\"".to_owned()),
        Ok(other) => (Told::Open, format!("{other:?}")),
        Err(RunError::Panicked) => (Told::Open, "a panic".to_owned()),
        Err(RunError::Work(error)) => {
            // The error is about one effect, and not about earlier ones: docs/guides/worker.md.
            let is_not_done = error.kind() == ErrorKind::EffectNotDone
                && entry == Entry::Prepared
                && service.engine.status(&id).await.is_ok_and(|status| status == KeyStatus::Unknown);
            (if is_not_done { Told::NotDone } else { Told::Open }, format!("the error {:?}", error.kind()))
        }
        Err(RunError::Engine(error)) => {
            let is_refused = matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Corrupt);
            (if is_refused { Told::Refused } else { Told::Open }, format!("the error {:?}", error.kind()))
        }
    }
}

/// Asks with `GET`, or cancels with `DELETE`. Returns the state, unless the answer is an error.
pub(crate) async fn ask(service: &Service, key: Key, method: Method) -> Option<String> {
    if service.app.story.purchases[key.purchase].entry == Entry::Job {
        return ask_about_job(service, key, method).await;
    }
    let (status, body) = http(service, key, method, "/keys", String::new()).await;
    let document: Value = serde_json::from_str(&body).unwrap();
    let mut facts = service.app.host.outside.facts();
    let Some(state) = document["state"].as_str() else {
        facts.note(format!("{key}: the client gets {}", read(status, &body).1));
        return None;
    };
    let state = if document["needs_retry"] == true { "needs_retry" } else { state };
    facts.note(format!("{key}: the client gets the state \"{state}\""));
    let response = &document["response"];
    let told = match state {
        "cancelled" => Told::Cancelled,
        "expired" => Told::Expired,
        "done" => read(response["status"].as_u64()?.try_into().ok()?, response["body"].as_str()?).0,
        _ => return Some(state.to_owned()),
    };
    facts.of(key).told.push(told);
    Some(state.to_owned())
}

/// No HTTP request reaches the scope of a job.
async fn ask_about_job(service: &Service, key: Key, method: Method) -> Option<String> {
    let id = service.app.story.id(key);
    let status = if method == Method::GET {
        service.engine.status(&id).await
    } else {
        service.job.cancel(id.key().as_str()).await
    };
    let (state, told) = match status.ok()? {
        KeyStatus::Unknown => ("unknown", None),
        KeyStatus::NeedsRetry => ("needs_retry", None),
        KeyStatus::Running => ("running", None),
        KeyStatus::InDoubt => ("in_doubt", None),
        KeyStatus::Cancelled => ("cancelled", Some(Told::Cancelled)),
        KeyStatus::Expired => ("expired", Some(Told::Expired)),
        KeyStatus::Done(response) => {
            ("done", Some(read(response.status(), &String::from_utf8_lossy(response.body())).0))
        }
        other => panic!("{other:?}"),
    };
    let mut facts = service.app.host.outside.facts();
    facts.note(format!("{key}: the caller gets the state \"{state}\""));
    facts.of(key).told.extend(told);
    Some(state.to_owned())
}
