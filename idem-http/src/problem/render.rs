//! Turns a rejection into a problem and a response.

use bytes::Bytes;
use http::{Response, header};
use metrics::counter;

use super::Problem;
use crate::{Rejection, problem::rejection::Style};

impl Rejection {
    /// Returns the problem document for the client.
    pub fn problem(&self) -> Problem {
        let (title, kind) = (self.name().replace('-', " "), format!("urn:idem:problem:{}", self.name()));
        let problem = Problem::new(self.status(), title).kind(kind).detail(self.detail());
        Problem { retry_after: self.wait(), rejection: Some(Box::new(self.clone())), ..problem }
    }

    /// Counts and logs the rejection, and returns its response, which has the rejection in its extensions.
    pub(crate) fn response<B: From<Bytes>>(self, style: &Style) -> Response<B> {
        self.log();
        self.unlogged_response(style)
    }

    /// Like [`response`](Self::response), for a cause that the engine has logged.
    pub(crate) fn unlogged_response<B: From<Bytes>>(self, style: &Style) -> Response<B> {
        self.styled(self.problem(), style)
    }

    /// Returns the response to a mismatch that may come from compression alone, since gzip includes a time
    /// stamp.
    pub(crate) fn compressed_mismatch<B: From<Bytes>>(style: &Style) -> Response<B> {
        let hint =
            "The body was compared in its Content-Encoding, so a retry needs the same compressed bytes.";
        let mismatch = Self::Mismatch;
        mismatch.log();
        mismatch.styled(mismatch.problem().detail(format!("{} {hint}", mismatch.detail())), style)
    }

    fn styled<B: From<Bytes>>(&self, mut problem: Problem, style: &Style) -> Response<B> {
        counter!("idem_rejections_total", "cause" => self.name()).increment(1);
        if let (Self::Mismatch, Some(status)) = (self, style.mismatch) {
            problem.status = status;
        }
        let mut response = problem.response();
        if let Some(link) = &style.described_by {
            response.headers_mut().insert(header::LINK, link.clone());
        }
        response
    }
}

#[cfg(feature = "axum")]
impl axum::response::IntoResponse for Rejection {
    fn into_response(self) -> axum::response::Response {
        self.response(&Style::default())
    }
}
