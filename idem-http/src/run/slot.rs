//! The request extension in which a layer puts the operation, and from which the handler takes it.

use std::{
    mem,
    sync::{Arc, Mutex, PoisonError},
};

use http::Extensions;
use idem_core::Operation;

use super::worker_request::WorkerRequest;
use crate::Rejection;

/// Takes the operation of a request, for a service inside a
/// [resumable layer](crate::IdempotencyLayer::resumable). Returns `None` if the request has no key.
///
/// An operation can be taken once. After the service has completed the operation, the client gets the
/// committed response.
///
/// # Errors
/// [`Rejection::Misconfigured`] if no resumable layer covers the request, and on a second call. Use
/// [`Rejection::problem`] as the response.
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_http::{self as http, Problem}}; }
/// use std::convert::Infallible;
/// use http::{Request, Response};
/// use http_body_util::Full;
/// use idem::{Problem, StoredResponse, http::take_operation};
///
/// type Body = Full<bytes::Bytes>;
///
/// async fn charge(request: &Request<Body>) -> Result<Response<Body>, Problem> {
///     if let Some(op) = take_operation(request.extensions())? {
///         let _committed = op.complete(StoredResponse::json(201, "charged")?).await?;
///     }
///     Ok(Response::default())
/// }
///
/// async fn serve(request: Request<Body>) -> Result<Response<Body>, Infallible> {
///     Ok(charge(&request).await.unwrap_or_else(|problem| problem.response()))
/// }
/// # let _service = tower::service_fn(serve);
/// ```
pub fn take_operation(extensions: &Extensions) -> Result<Option<Operation>, Rejection> {
    extensions.get::<Slot>().ok_or(Rejection::Misconfigured(NOT_LAYERED.into()))?.take()
}

pub(crate) const NOT_LAYERED: &str =
    "no resumable layer covers this method and route; put `idem.layer().resumable()` around the service";
const TAKEN_TWICE: &str = "the operation of this request was taken twice; take it only once";
const TAKEN_LATE: &str =
    "the request has been answered; take and use its operation before the service returns";

/// The extension that holds the operation, in every request that a layer covers.
///
/// An extension has to be `Clone`, but an operation must not be. So the operation is shared and can be taken
/// out once.
#[derive(Clone)]
pub(crate) struct Slot {
    content: Arc<Mutex<Content>>,
    /// This is set if the request comes from the worker, and `None` if a layer has made the slot.
    pub(crate) from_worker: Option<Arc<WorkerRequest>>,
}

/// The content of a slot. It is `None` if the request has no key, and a rejection if the service must not
/// have the operation.
type Content = Result<Option<Operation>, Rejection>;

impl Slot {
    pub(crate) fn of(content: Content, from_worker: Option<Arc<WorkerRequest>>) -> Self {
        Self { content: Arc::new(Mutex::new(content)), from_worker }
    }

    pub(crate) fn take(&self) -> Content {
        self.take_leaving(TAKEN_TWICE)
    }

    /// Returns whether the layer that has made this slot has found no key.
    pub(crate) fn has_no_key(&self) -> bool {
        matches!(*self.content.lock().unwrap_or_else(PoisonError::into_inner), Ok(None))
    }

    /// Takes back an operation that the service has left, so that no copy of the extensions keeps it alive.
    pub(crate) fn close(&self) -> Option<Operation> {
        self.take_leaving(TAKEN_LATE).ok().flatten()
    }

    /// Takes the operation. Later calls get a configuration error with the text `why`.
    fn take_leaving(&self, why: &'static str) -> Content {
        let mut content = self.content.lock().unwrap_or_else(PoisonError::into_inner);
        match &*content {
            Ok(Some(_)) => mem::replace(&mut *content, Err(Rejection::Misconfigured(why.into()))),
            Ok(None) => Ok(None),
            Err(why) => Err(why.clone()),
        }
    }
}
