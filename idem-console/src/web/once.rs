//! Gives a form that is sent again, by a double click or a reload, the result of its first time.
//!
//! Another process does not know that result. It finds that the records have changed, and writes nothing.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError},
};

use axum::{
    body::{Body, Bytes, to_bytes},
    http::{StatusCode, Uri, response::Parts},
    response::{IntoResponse as _, Response},
};
use tokio::sync::OnceCell;
use uuid::Uuid;

/// How many forms are remembered.
const KEPT: usize = 200;

/// A person's name, and the id of a form.
type Sender = (String, Uuid);
type Outcome = Arc<OnceCell<(Parts, Bytes)>>;

/// The last forms that were confirmed, the oldest first.
#[derive(Default)]
pub(super) struct Forms(Mutex<VecDeque<(Sender, Outcome)>>);

/// Returns the query for the address of a form that writes.
pub(super) fn new_form() -> String {
    format!("?form={}", Uuid::new_v4().simple())
}

/// Reads the id that [`new_form`] has made.
pub(super) fn form_of(address: &Uri) -> Option<Uuid> {
    Uuid::try_parse(address.query()?.strip_prefix("form=")?).ok()
}

impl Forms {
    /// A refusal is not kept, so that the form can be corrected.
    pub(super) async fn once(
        &self,
        sender: Sender,
        work: impl Future<Output = Response> + Send + 'static,
    ) -> Response {
        let outcome = self.outcome_of(sender);
        let first = async {
            let (parts, body) = work.await.into_parts();
            if parts.status.is_client_error() || parts.status.is_server_error() {
                return Err(Response::from_parts(parts, body));
            }
            Ok((parts, to_bytes(body, usize::MAX).await.map_err(|_| failure())?))
        };
        // A second click ends the first request, which must not end its writes.
        #[expect(
            clippy::disallowed_methods,
            reason = "one for each confirmed form, and it ends with its writes"
        )]
        let task = tokio::spawn(async move {
            match outcome.get_or_try_init(|| first).await {
                Ok((parts, body)) => Response::from_parts(parts.clone(), Body::from(body.clone())),
                Err(refusal) => refusal,
            }
        });
        task.await.unwrap_or_else(|_| failure())
    }

    fn outcome_of(&self, sender: Sender) -> Outcome {
        let mut forms = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, outcome)) = forms.iter().find(|(known, _)| *known == sender) {
            return Arc::clone(outcome);
        }
        if forms.len() >= KEPT {
            forms.pop_front();
        }
        let outcome = Outcome::default();
        forms.push_back((sender, Arc::clone(&outcome)));
        outcome
    }
}

fn failure() -> Response {
    (StatusCode::INTERNAL_SERVER_ERROR, "The console has failed. Its log page shows what was done.")
        .into_response()
}
