//! Turns the engine's [`Answer`] into the client's response.

use bytes::Bytes;
use http::{Response, header};
use http_body::Body;
use idem_core::{
    StoredResponse,
    engine::{Answer, CurrentRun, RunError},
};

use super::{Failed, repeatable::Retry};
use crate::{
    Rejection,
    idempotency::Settings,
    problem::rejection::pause_after_runs,
    response::{body::ResponseBody, replay},
};

/// What has become of a request that has a key.
pub(super) struct Outcome<C, E> {
    pub(super) answer: Result<Answer, RunError<Failed<E>>>,
    /// The handler's own response, if the handler has run and returned.
    pub(super) returned: Option<Response<ResponseBody<C>>>,
    /// The run of that response.
    pub(super) run: Option<CurrentRun>,
    pub(super) retry: Option<Retry>,
    /// Whether the request's body is compressed, which may explain a mismatch.
    pub(super) is_compressed: bool,
}

impl<C: Body<Data = Bytes>, E> Outcome<C, E> {
    /// # Errors
    /// The service's own error.
    pub(super) fn into_response(self, settings: &Settings) -> Result<Response<ResponseBody<C>>, E> {
        let Self { answer, returned, run, retry, is_compressed } = self;
        let style = &settings.style;
        let response = match answer {
            Ok(Answer::Executed(stored)) => {
                replay::executed(&stored, returned.map(|response| response.into_parts().0), settings)
            }
            Ok(Answer::Replayed(stored)) => replayed(&stored, retry),
            Ok(Answer::Cancelled) => replay::replayed(&StoredResponse::cancelled()),
            Ok(Answer::Expired | Answer::ExpiredUnfinished) => replay::replayed(&StoredResponse::expired()),
            Ok(Answer::NotKept) => {
                returned.ok_or(Rejection::OutcomeUnknown).map(|it| replay::with_replay_header(it, "false"))
            }
            Ok(Answer::Unfinished) => returned.ok_or(Rejection::OutcomeUnknown),
            // The lease is lost, or the store is away.
            Ok(Answer::InProgress { .. }) | Err(RunError::Engine(_))
                if settings.wrapper.runs_in_request_task() && returned.is_some() =>
            {
                returned.ok_or(Rejection::OutcomeUnknown)
            }
            Ok(Answer::InProgress { retry_after }) => Err(Rejection::InProgress { retry_after }),
            Ok(Answer::InDoubt { since }) => Err(Rejection::InDoubt { since }),
            Ok(Answer::Mismatch) if is_compressed => Ok(Rejection::compressed_mismatch(style)),
            Ok(Answer::Mismatch) => Err(Rejection::Mismatch),
            Err(RunError::Work(Failed::Service(error))) => return Err(error),
            Err(RunError::Work(Failed::NotStarted(error)) | RunError::Engine(error)) => {
                Ok(Rejection::of(&error).unlogged_response(style))
            }
            Err(RunError::Work(Failed::Blocked(rejection))) => Ok(rejection.unlogged_response(style)),
            Err(RunError::Panicked) => Err(Rejection::HandlerPanicked),
        };
        Ok(match response {
            Ok(response) => with_pause_of(run, response),
            Err(rejection) => rejection.response(style),
        })
    }
}

/// Returns the replay. A success takes the `retry` along to the wrapper of its handler.
fn replayed<B: From<Bytes>>(stored: &StoredResponse, retry: Option<Retry>) -> Result<Response<B>, Rejection> {
    let mut response = replay::replayed(stored)?;
    if let Some(retry) = retry.filter(|_| stored.status() < 400) {
        response.extensions_mut().insert(retry);
    }
    Ok(response)
}

/// While a call to a provider keeps failing, a longer `Retry-After` gives the worker time to reconcile it.
fn with_pause_of<B>(run: Option<CurrentRun>, mut response: Response<B>) -> Response<B> {
    if let Some(pause) = run.and_then(|run| run.runs_without_finding()).map(pause_after_runs)
        && let Some(wait) = response.headers_mut().get_mut(header::RETRY_AFTER)
        && wait.to_str().is_ok_and(|wait| wait.parse().is_ok_and(|wait: u64| wait < pause.as_secs()))
    {
        *wait = pause.as_secs().into();
    }
    response
}
