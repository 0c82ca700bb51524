//! A sender for HTTP clients that are tower services.

use std::fmt;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use http_body_util::{BodyExt as _, Full, Limited};
use idem_core::BoxError;
use tower::{Service, ServiceExt as _};

use super::{LARGEST_ANSWER, SendError, Sender};
use crate::retry::Failed;

/// Sends requests with an HTTP client that is a tower service, such as hyper's.
///
/// The client must follow no redirects and make no retries. A response of more than 16 MiB counts as a broken
/// connection. With HTTP/2, turn on its keep-alive pings, because this sender cannot replace a silent
/// connection.
#[derive(Clone)]
pub struct Tower<S>(S);

impl<S> Tower<S> {
    /// A sender that calls clones of this service.
    pub fn new(service: S) -> Self {
        Self(service)
    }
}

#[async_trait]
impl<S, B> Sender for Tower<S>
where
    S: Service<Request<Full<Bytes>>, Response = Response<B>> + Clone + Send + Sync,
    S::Future: Send,
    S::Error: Into<BoxError>,
    B: Body + Send,
    B::Data: Send,
    B::Error: Into<BoxError>,
{
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let mut service = self.0.clone();
        // A service that is not ready was not called.
        let ready = service.ready().await.map_err(|error| SendError::new(Failed::NotSent, error))?;
        let answer = ready.call(request.map(Full::new)).await.map_err(broken)?;
        let (parts, body) = answer.into_parts();
        let body = Limited::new(body, LARGEST_ANSWER).collect().await.map_err(broken)?;
        Ok(Response::from_parts(parts, body.to_bytes()))
    }
}

fn broken(error: impl Into<BoxError>) -> SendError {
    SendError::new(Failed::Broken, error)
}

impl<S> fmt::Debug for Tower<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tower").finish_non_exhaustive()
    }
}
