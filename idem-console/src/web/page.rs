//! What the pages have in common: how they are rendered, refused and confirmed.

use askama::Template;
use axum::{
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};

use super::Frame;
use crate::Refused;

pub(super) type Page = Result<Response, Failure>;

/// A page that says why nothing was done.
pub(super) struct Failure(pub(super) Box<Frame>, pub(super) Refused);

pub(super) trait OrPage<T> {
    fn or_page(self, frame: &Frame) -> Result<T, Failure>;
}

impl<T, E: Into<Refused>> OrPage<T> for Result<T, E> {
    fn or_page(self, frame: &Frame) -> Result<T, Failure> {
        self.map_err(|error| Failure(frame.clone().into(), error.into()))
    }
}

#[derive(Template)]
#[template(path = "notice.html")]
struct Notice {
    frame: Frame,
    title: &'static str,
    text: String,
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self(frame, refused) = self;
        let (status, title) = match refused {
            Refused::Decision(_) => (StatusCode::CONFLICT, "Nothing was written"),
            Refused::NotFound(_) => (StatusCode::NOT_FOUND, "Not found"),
            Refused::Store(_) | Refused::Unknown(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "The database failed")
            }
        };
        (status, page(&Notice { frame: *frame, title, text: refused.to_string() })).into_response()
    }
}

pub(super) fn page(template: &impl Template) -> Response {
    match template.render() {
        Ok(html) => Html(html).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

#[derive(Template)]
#[template(path = "confirm.html")]
pub(super) struct Confirm {
    pub(super) frame: Frame,
    pub(super) question: String,
    pub(super) words: String,
    /// What else the person should check, such as the route and the reason.
    pub(super) facts: Vec<(&'static str, String)>,
    pub(super) fields: Vec<(String, String)>,
    pub(super) button: &'static str,
}

pub(super) type Fields = Vec<(String, String)>;

pub(super) fn field<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    fields.iter().find(|(it, _)| it == name).map(|(_, value)| value.as_str())
}
