//! Asks a server of this library what has become of a key, and cancels the key.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderName, Method, Uri};
use idem_core::{KeyStatus, StoredResponse, error::Invalid};
use serde::Deserialize;

use super::{Client, Core, exchange::unknown};
use crate::{
    Doubt, Error, ErrorKind, Intent, Sent,
    answer::{message, stored},
    journal::Entry,
    retry::{self, Failed},
};

impl Client {
    /// Asks the server of an intent what has become of it, in one attempt. Nothing is written on either side.
    ///
    /// `path` is the route of the server's `Idempotency::status`, such as `/keys`. The request to that route
    /// has the headers of the recorded request and of [`each_attempt`](Self::each_attempt).
    ///
    /// If the intent is so old that the server may have forgotten its key, the statuses `Unknown` and
    /// `Cancelled` do not prove that nothing was done. This method then returns `KeyStatus::Expired` in their
    /// place.
    ///
    /// # Errors
    /// `Invalid` unless the path begins with `/`. `OtherAccount`, `Unanswered`, `Unsendable`, `Gone`, `Journal`.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn ask(&self, intent: &Intent, path: &str) -> Result<KeyStatus, Error> {
        self.0.check_account(&intent.entry)?;
        self.0.status(&intent.entry, Method::GET, path).await
    }

    /// Cancels an intent at its server if nothing was done for it, in one attempt.
    ///
    /// `path` is as for [`ask`](Self::ask), with the server's `Idempotency::cancel` under `DELETE`.
    ///
    /// | result | meaning |
    /// |---|---|
    /// | `Answered` with [`StoredResponse::cancelled`] | Nothing was done, and nothing will be. A new intent is safe. |
    /// | any other `Answered` | The operation had ended with this response. |
    /// | `Unknown` | It has begun, so send it again. Or it [needs a look-up](Intent::needs_look_up). |
    ///
    /// A response is in the journal before this returns it.
    ///
    /// # Errors
    /// As for [`ask`](Self::ask). The server may have cancelled the key despite the error, so call `cancel`
    /// again, or send the intent.
    ///
    /// # Cancel safety
    /// A dropped call may have cancelled the key. The next `cancel` or `send` returns that response.
    pub async fn cancel(&self, intent: Intent, path: &str) -> Result<Sent, Error> {
        let core = &self.0;
        core.check_account(&intent.entry)?;
        let entry = core.with_rules(core.entry(&intent.entry).await?);
        if let Some(answer) = entry.progress.answer.clone() {
            return core.answered(&entry, answer);
        }
        // A server that has forgotten the key would cancel it, and tell everybody that nothing was done.
        let method = if entry.is_too_old(core.journal.now()) { Method::GET } else { Method::DELETE };
        let answer = match core.status(&entry, method, path).await? {
            KeyStatus::Cancelled => StoredResponse::cancelled(),
            KeyStatus::Done(answer) => answer,
            KeyStatus::Expired => {
                let doubt =
                    if entry.is_too_old(core.journal.now()) { Doubt::TooOld } else { Doubt::DoneBefore };
                return Ok(unknown(entry.into(), doubt, None));
            }
            KeyStatus::Unknown | KeyStatus::Running | KeyStatus::InDoubt | _ => {
                return Ok(unknown(entry.into(), Doubt::Begun, None));
            }
        };
        // As in a replay, a stored 5xx or an answer that was not kept leaves the outcome open.
        let replay = message(&answer.clone().header("idempotent-replayed", "true"));
        if !retry::is_proven(&replay, &crate::Host::idem()) {
            return Ok(unknown(entry.into(), Doubt::Indeterminate(replay.status()), Some(answer)));
        }
        Ok(Sent::Answered(core.end(&entry, answer).await?))
    }
}

impl Core {
    async fn status(&self, intent: &Entry, method: Method, path: &str) -> Result<KeyStatus, Error> {
        let mut draft = self.reveal(intent).await?;
        let mut uri = draft.uri.into_parts();
        uri.path_and_query = path.parse().ok().filter(|_| path.starts_with('/'));
        draft.uri = Uri::from_parts(uri)
            .map_err(|_| Invalid::new("path", "one that begins with /, such as /keys"))?;
        (draft.method, draft.body) = (method, Bytes::new());
        // The others may choose the account.
        let is_of_body = |name: &&HeaderName| name.as_str().starts_with("content-");
        for name in draft.headers.keys().filter(is_of_body).cloned().collect::<Vec<_>>() {
            draft.headers.remove(name);
        }
        draft.headers.remove(http::header::ACCEPT_ENCODING);
        let answer = self.exchange(intent, &draft, false).await.map_err(|error| {
            let kind = if error.failed() == Failed::Unsendable {
                ErrorKind::Unsendable
            } else {
                ErrorKind::Unanswered
            };
            Error::new(kind, format!("{error}: {}", error.cause()))
        })?;
        let Some(status) = serde_json::from_slice(answer.body()).ok().and_then(Document::status) else {
            let text = format!("the server answered {}, without the status of the key", answer.status());
            let error = Error::new(ErrorKind::Unanswered, text);
            return Err(stored(&answer).into_iter().fold(error, Error::with_answer));
        };
        // Only now, since the server may have forgotten the key while the question was on its way.
        let is_too_old = self.with_rules(self.entry(intent).await?).is_too_old(self.journal.now());
        Ok(if is_too_old && matches!(status, KeyStatus::Unknown | KeyStatus::Cancelled) {
            KeyStatus::Expired
        } else {
            status
        })
    }
}

#[derive(Deserialize)]
struct Document {
    r#type: String,
    state: String,
    #[serde(default)]
    needs_retry: bool,
    response: Option<Answer>,
}

#[derive(Deserialize)]
struct Answer {
    status: u16,
    headers: Vec<(String, String)>,
    body: Option<String>,
    body_base64: Option<String>,
}

impl Document {
    fn status(self) -> Option<KeyStatus> {
        use KeyStatus::{Cancelled, Done, Expired, InDoubt, NeedsRetry, Running, Unknown};
        if self.r#type != "urn:idem:key-status" {
            return None;
        }
        let done = self.response.and_then(|Answer { status, headers, body, body_base64 }| {
            let body = body.map(Vec::from).or_else(|| BASE64_STANDARD.decode(body_base64?).ok())?;
            let answer = StoredResponse::new(status, body).ok()?;
            Some(Done(headers.into_iter().fold(answer, |answer, (name, value)| answer.header(name, value))))
        });
        [Unknown, if self.needs_retry { NeedsRetry } else { Running }, InDoubt, Cancelled, Expired]
            .into_iter()
            .chain(done)
            .find(|it| it.name() == self.state)
    }
}
