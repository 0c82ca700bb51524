//! What the pages have in common: how they are rendered, refused and confirmed.

use askama::{
    Template,
    filters::{Html as Markup, Safe, escape},
};
use axum::{
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};

use idem_core::admin::Decided;

use super::Frame;
use crate::{
    Refused,
    refused::refused,
    text::escape::{escape_directions, replace_directions},
};

pub(super) type Page = Result<Response, Failure>;

/// A page that says why nothing was done.
pub(super) struct Failure {
    frame: Box<Frame>,
    refused: Refused,
    /// The operation whose form has failed, as its address names it.
    operation: Option<String>,
    /// Whether a failure of the store has come before any write.
    is_unwritten: bool,
}

impl Failure {
    pub(super) fn unwritten(self) -> Self {
        Self { is_unwritten: true, ..self }
    }

    /// Lets the page link to this operation, unless it is gone.
    pub(super) fn about(self, operation: &str) -> Self {
        let exists = !matches!(self.refused, Refused::NotFound(_));
        Self { operation: exists.then(|| encoded(operation)), ..self }
    }
}

pub(super) trait OrPage<T> {
    fn or_page(self, frame: &Frame) -> Result<T, Failure>;
}

impl<T, E: Into<Refused>> OrPage<T> for Result<T, E> {
    fn or_page(self, frame: &Frame) -> Result<T, Failure> {
        self.map_err(|error| Failure {
            frame: frame.clone().into(),
            refused: error.into(),
            operation: None,
            is_unwritten: false,
        })
    }
}

#[derive(Template)]
#[template(path = "notice.html")]
pub(super) struct Notice {
    pub(super) frame: Frame,
    pub(super) title: &'static str,
    pub(super) text: String,
}

/// A [`Notice`] about a file, with the form to give it again.
#[derive(Template)]
#[template(path = "unread.html")]
pub(super) struct Unread {
    pub(super) frame: Frame,
    pub(super) title: &'static str,
    pub(super) text: String,
}

/// A [`Notice`] about the form of one operation, with a link to it.
#[derive(Template)]
#[template(path = "undecided.html")]
struct Undecided {
    frame: Frame,
    title: &'static str,
    text: String,
    operation: String,
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Self { frame, refused, operation, is_unwritten } = self;
        let (status, title) = status_and_title(&refused);
        let text = match missing_method(&refused) {
            Some(method) => format!(
                "This needs the optional method {method}. The store does not implement it, or a wrapper does \
                 not forward it."
            ),
            None if is_unwritten && matches!(refused, Refused::Store(_)) => {
                format!("{refused}. Nothing was written.")
            }
            None => refused.to_string(),
        };
        let notice = match operation {
            Some(operation) => page(&Undecided { frame: *frame, title, text, operation }),
            None => page(&Notice { frame: *frame, title, text }),
        };
        (status, notice).into_response()
    }
}

/// The page behind the link of a card that is gone.
pub(super) fn incident_is_over(frame: Frame) -> Response {
    let text = "No operation has this state and cause any more, among those that were read.".to_owned();
    page(&Notice { frame, title: "This incident has no operations left", text })
}

pub(super) fn status_and_title(refused: &Refused) -> (StatusCode, &'static str) {
    match refused {
        Refused::Decision(_) => (StatusCode::CONFLICT, "Nothing was written"),
        Refused::NotFound(_) => (StatusCode::NOT_FOUND, "Not found"),
        Refused::Store(_) if missing_method(refused).is_some() => {
            (StatusCode::SERVICE_UNAVAILABLE, "Not available with this store")
        }
        Refused::Store(_) | Refused::Unknown(_) => (StatusCode::SERVICE_UNAVAILABLE, "The database failed"),
    }
}

/// Returns the optional method that the store lacks, if that is the cause.
fn missing_method(refused: &Refused) -> Option<&'static str> {
    let Refused::Store(error) = refused else { return None };
    idem_core::store::__private::is_unsupported(error).then(|| error.operation())
}

pub(super) fn page(template: &impl Template) -> Response {
    match template.render() {
        Ok(html) => Html(escape_directions(&html)).into_response(),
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
    /// The messages to choose from.
    pub(super) boxes: Vec<Tickbox>,
    pub(super) button: &'static str,
    /// The text in the field for the reason, unless a form before has asked for that.
    pub(super) why: Option<String>,
    /// What the person has typed into the form before, which gets it back.
    pub(super) typed: Fields,
}

/// A box that adds the field `ids` if it is ticked.
pub(super) struct Tickbox {
    pub(super) ids: String,
    pub(super) label: String,
    pub(super) is_ticked: bool,
    /// What it stands for, if that is more than its label says.
    pub(super) members: Vec<String>,
}

pub(super) type Fields = Vec<(String, String)>;

pub(super) fn field<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    fields.iter().find(|(it, _)| it == name).map(|(_, value)| value.as_str())
}

/// Escapes the value of a field. Its direction marks come back as they are, while the text of a page shows them.
pub(super) fn value(text: &str) -> Safe<String> {
    let Ok(escaped) = escape(text, Markup);
    Safe(replace_directions(&escaped.to_string(), |code| format!("&#{code};")))
}

/// A query that leaves out the empty values.
pub(super) fn query<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let filled = pairs.into_iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(filled).finish();
    if query.is_empty() { query } else { format!("?{query}") }
}

pub(super) fn encoded(value: &str) -> String {
    form_urlencoded::byte_serialize(value.as_bytes()).collect()
}

impl Frame {
    /// Signs an action with the reason of its form.
    pub(super) fn signed(&self, fields: &Fields) -> Result<Decided, Failure> {
        Decided::new(self.person.name.trim(), field(fields, "why").unwrap_or_default().trim()).or_page(self)
    }

    pub(super) fn may_decide(&self) -> Result<(), Failure> {
        if self.person.decides { Ok(()) } else { refused("You may only look.").or_page(self) }
    }
}
