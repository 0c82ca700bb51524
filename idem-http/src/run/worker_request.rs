//! A worker's request on its way through the application, and what the wrapper does with it.
//!
//! The way only serves to find the handler and its extensions. The wrapper hands the call over to the worker,
//! which makes it outside all layers, so that none of them can cancel it or replace its result.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode, request::Parts};
use http_body::Body;
use idem_core::{
    BoxError, Operation, Scope,
    engine::{Ending, Reported, is_try_again},
};
use metrics::counter;
use tokio::sync::oneshot;

use super::{Call, Failed};
use crate::{
    Idempotency, Rejection,
    response::{body::ResponseBody, judge::Judge},
    stored::rebuilt::Rebuilt,
};

pub(super) const LAYERED_TWICE: &str = "two idempotency layers cover this request; remove one of them";
const NO_ROUTE: &str = "the worker ran nothing, because it has no wrapped handler for this request: the route was \
    renamed, is not wrapped in this release, belongs to another service, or was nested after `finisher_of`";

/// A layer may fail for a moment, but a handler that is not wrapped may charge at each try.
const MISSES: u32 = 3;

/// Calls the handler, and judges its response. `None` if its service has returned an error.
pub(crate) type HandlerCall =
    Box<dyn FnOnce(Operation) -> BoxFuture<'static, Option<Result<Reported, BoxError>>> + Send>;

/// The extension of a request whose handler gets the framework's own head, which cannot be replaced.
#[derive(Clone)]
pub(crate) struct FixedHead;

pub(crate) struct Visit {
    pub(crate) rebuilt: Rebuilt,
    pub(crate) scope: Scope,
    pub(crate) hand_over: Mutex<Option<oneshot::Sender<HandlerCall>>>,
}

impl Idempotency {
    /// Hands the call over to the worker, and returns its response for the layers.
    pub(super) async fn receive<B, C, E>(
        &self,
        visit: Arc<Visit>,
        mut parts: Parts,
        call: Call<B, C, E>,
    ) -> Result<Response<ResponseBody<C>>, E>
    where
        E: Send + 'static,
        B: From<Bytes> + Send + 'static,
        C: Body<Data = Bytes> + Send + Unpin + 'static,
        C::Error: Into<BoxError> + Send,
    {
        let style = &self.settings.style;
        let Some(hand_over) = visit.hand_over.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return Ok(Rejection::Misconfigured(LAYERED_TWICE.into()).response(style));
        };
        let change =
            visit.rebuilt.undo_changes(&mut parts).filter(|_| parts.extensions.get::<FixedHead>().is_some());
        let change = change.map(|what| {
            format!("the worker ran nothing, because a middleware has changed {what}; give the worker the application without it")
        });
        let objection =
            change.or_else(|| visit.rebuilt.difference(&self.settings, &parts, &visit.scope).map(Into::into));
        let judge = Judge::of(self, &parts.method);
        let doubts = self.settings.doubt_unseen;
        let (answer, answered) = oneshot::channel();
        let handler_call = async move |operation: Operation| {
            if doubts {
                operation.doubt_unseen();
            }
            if let Some(cause) = objection {
                operation.block(&cause).await;
                return Some(Err(cause.into()));
            }
            let response =
                match call(Some(operation), Request::from_parts(parts, visit.rebuilt.body.clone().into()))
                    .await
                {
                    Ok(response) => response,
                    Err(Failed::NotStarted(error)) => return Some(Err(error.into())),
                    Err(Failed::Blocked(rejection)) => return Some(Err(rejection.to_string().into())),
                    Err(Failed::Service(error)) => {
                        drop(answer.send(Err(error)));
                        return None;
                    }
                };
            let (reported, response) = judge.ending(response).await;
            let reported = without_client(reported, &response);
            drop(answer.send(Ok(response)));
            Some(reported)
        };
        drop(hand_over.send(Box::new(|operation| Box::pin(handler_call(operation)))));
        answered.await.unwrap_or_else(|_| Ok(Rejection::OutcomeUnknown.unlogged(style)))
    }
}

/// A stored request has no credentials, and its extensions come from `restore`. So these refusals end nothing.
pub(crate) fn without_client<B>(
    mut reported: Reported,
    response: &Response<B>,
) -> Result<Reported, BoxError> {
    let is_own = response.extensions().get::<Rejection>().is_some();
    if matches!(reported.ending, Ending::NotDone | Ending::NotStarted) && !is_own {
        let status = response.status().as_u16();
        return Err(format!(
            "an extractor answered {status} to the worker; add an extension that it reads with `restore`, and a \
             header with `store_header`"
        )
        .into());
    }
    if matches!(&reported.ending, Ending::Answer(answer) if matches!(answer.status(), 401 | 403)) {
        reported.ending = Ending::Unfinished;
    }
    Ok(reported)
}

/// Notes that something other than the operation's handler has responded, or has failed to. Returns the cause.
pub(crate) async fn missed(mut operation: Operation, answered: Result<StatusCode, BoxError>) -> String {
    counter!("idem_miswired_total").increment(1);
    let status = answered.as_ref().map_or(500, StatusCode::as_u16);
    if matches!(status, 404 | 405) {
        // Another process may have the route.
        operation.block(NO_ROUTE).await;
        return NO_ROUTE.to_owned();
    }
    let cause = match answered {
        Ok(_) if status < 400 => {
            format!("a layer, or a handler that is not wrapped and may have run, answered {status}")
        }
        Ok(_) => format!(
            "a layer, an extractor or a handler that is not wrapped answered {status} to the worker's request, \
             which has only the stored headers; give the worker the application without its authentication and \
             this layer, and add their extensions with `restore`"
        ),
        Err(error) => error.to_string(),
    };
    // Then the client's retry does not do it again either. After an effect, only the worker can be stopped.
    if status < 300 && !operation.has_effects() && operation.at_most_once().await.is_ok() {
        return cause;
    }
    operation.stop_worker_after(if status < 400 { 1 } else { MISSES }, &cause).await;
    if !is_try_again(status) {
        operation.block(&cause).await;
    }
    cause
}
