//! One attempt: sends the recorded request with its key once.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use idem_core::BoxError;
use tokio::time::timeout;

use super::Core;
use crate::{
    Draft, Error, ErrorKind, FreshConnection, SendError, answer::is_cut, journal::Entry, retry::Failed,
};

/// The number of an attempt, from 1, without attempts that certainly did nothing. If the number is above 1, a server may expect
/// to have a record of the request.
const ATTEMPT: HeaderName = HeaderName::from_static("idempotency-attempt");

/// How many redirects one attempt follows.
const REDIRECTS: usize = 4;

impl Core {
    /// The request of the intent, as it is sent.
    pub(super) async fn reveal(&self, intent: &Entry) -> Result<Draft, Error> {
        let Some(codec) = &self.codec else { return Ok(intent.draft.clone()) };
        codec.reveal(intent.draft.clone()).await.map_err(codec_failed)
    }

    /// Sends this request once with the key of the intent, within the time limit of an attempt.
    pub(super) async fn exchange(
        &self,
        intent: &Entry,
        draft: &Draft,
        is_fresh: bool,
    ) -> Result<Response<Bytes>, SendError> {
        let exchange = async {
            let mut uri = self.moved(draft.uri.clone());
            for _ in 0..REDIRECTS {
                let answer = self.sender.send(self.request(intent, draft, uri.clone(), is_fresh)?).await?;
                match onward(&uri, &draft.method, &answer) {
                    Some(next) => uri = next,
                    None => return Ok(answer),
                }
            }
            self.sender.send(self.request(intent, draft, uri, is_fresh)?).await
        };
        let too_late = |_| SendError::new(Failed::Broken, "no complete response in time");
        let answer = timeout(self.retry.attempt_within, exchange).await.map_err(too_late).flatten()?;
        if draft.method != Method::HEAD && is_cut(&answer) {
            return Err(SendError::new(Failed::Broken, "the response ends before its body does"));
        }
        Ok(answer)
    }

    fn request(
        &self,
        intent: &Entry,
        draft: &Draft,
        uri: Uri,
        is_fresh: bool,
    ) -> Result<Request<Bytes>, SendError> {
        let mut request = Request::new(draft.body.clone());
        *request.method_mut() = draft.method.clone();
        *request.uri_mut() = uri;
        *request.headers_mut() = draft.headers.clone();
        (self.each_attempt)(&mut request).map_err(|error| SendError::new(Failed::Unsendable, error))?;
        let headers = request.headers_mut();
        let (name, key) = if intent.key_header.1.is_empty() {
            self.host_of(&draft.uri).written(&intent.key)
        } else {
            intent.key_header.clone()
        };
        if headers.contains_key(&name) {
            let error = "`each_attempt` sets a key: add the key to the request that is recorded";
            return Err(SendError::new(Failed::Unsendable, error));
        }
        headers.insert(name, key);
        if self.host_of(&draft.uri).attempt_header {
            headers.insert(ATTEMPT, intent.progress.attempts.into());
        }
        if is_fresh {
            request.extensions_mut().insert(FreshConnection);
        }
        Ok(request)
    }
}

/// The target of a redirect, if the same request may go there with its key: 307 and 308 on the same server.
///
/// **Source:** RFC 9110, sections 15.4.8 and 15.4.9.
fn onward(from: &Uri, method: &Method, answer: &Response<Bytes>) -> Option<Uri> {
    let repeats = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&answer.status());
    let place = answer.headers().get(header::LOCATION).map(HeaderValue::to_str)?.ok()?;
    let place =
        place.split('#').next().filter(|place| repeats && !place.is_empty() && *method != Method::CONNECT)?;
    let to: Uri = if place.starts_with('/') && !place.starts_with("//") {
        let origin = Uri::builder().scheme(from.scheme()?.clone()).authority(from.authority()?.clone());
        origin.path_and_query(place).build().ok()?
    } else {
        place.parse().ok()?
    };
    is_same_origin(from, &to).then_some(to)
}

/// Whether both have the same scheme, host and port.
pub(super) fn is_same_origin(one: &Uri, other: &Uri) -> bool {
    let port =
        |uri: &Uri| uri.port_u16().or(if uri.scheme_str() == Some("https") { Some(443) } else { Some(80) });
    let host = |uri: &Uri| uri.host().map(str::to_ascii_lowercase);
    one.scheme() == other.scheme() && host(one) == host(other) && port(one) == port(other)
}

pub(super) fn codec_failed(error: BoxError) -> Error {
    Error::new(ErrorKind::Journal, "the codec failed; call again when it works").with_source(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_goes_where_it_was_meant_to_go_and_nowhere_else() {
        let from: Uri = "https://api.example/v1/charges".parse().expect("an address");
        let to = |status: u16, place: &str| {
            let answer = Response::builder().status(status).header("location", place).body(Bytes::new());
            onward(&from, &Method::POST, &answer.expect("an answer")).map(|uri| uri.to_string())
        };
        let moved = Some("https://api.example/v2?a=b".to_owned());
        assert_eq!(to(307, "/v2?a=b"), moved);
        assert_eq!(to(308, "https://api.example/v2?a=b#c"), moved);
        assert_eq!(to(308, "https://API.example:443/v2").as_deref(), Some("https://API.example:443/v2"));
        for status in [300, 301, 302, 303, 304] {
            assert_eq!(to(status, "/v2"), None, "{status}");
        }
        for place in [
            "https://evil.example/v1",
            "//evil.example/v1",
            "http://api.example/v1",
            "https://api.example:8443/",
            "",
            "v2",
            "https://api.example@evil.example/",
        ] {
            assert_eq!(to(308, place), None, "{place}");
        }
    }
}
