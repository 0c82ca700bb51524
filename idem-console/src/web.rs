//! The web console: pages for people whom the application has let in.

use std::{fmt, sync::Arc};

use axum::{
    Router,
    extract::{DefaultBodyLimit, NestedPath, OriginalUri, Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, Uri, header, request::Parts},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use tokio::time::timeout;
use uuid::Uuid;

use crate::{Desk, desk::PATIENCE, files::sheet::Sheet, text::flag::Audience};

mod done;
mod doubts;
mod file;
mod jobs;
mod letters;
mod log;
mod once;
mod operation;
mod operations;
mod overview;
mod page;
mod search;
mod shown;
mod stops;

/// The web console, to mount behind the login of your administrators.
///
/// ```
/// use axum::{Router, http::request::Parts};
/// use idem_console::{Console, Demo, Desk, Person};
///
/// /// Yours: what your login adds to a request.
/// #[derive(Clone)]
/// struct Admin { mail: String, on_call: bool }
///
/// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
/// let desk = Desk::new(Demo::start().await?);
/// let console = Console::new(desk, |parts: &Parts| {
///     let admin = parts.extensions.get::<Admin>()?;
///     Some(Person::new(&admin.mail).decides(admin.on_call))
/// });
/// let app: Router = Router::new().nest_service("/admin/idem", console.router()); // add the layer of your login
/// # Ok::<_, idem_core::BoxError>(()) })?;
/// # Ok::<_, idem_core::BoxError>(())
/// ```
///
/// Where the function returns `None`, every page is 403. A page is one request and works without JavaScript. Accounts, keys and contents are hidden.
/// Each write is confirmed on a page of its own, and is refused if it comes from another site.
///
/// A person may only look, unless you grant [`Person::decides`] or [`Person::reveals`]. The console reads the
/// store and writes decisions through the [`Desk`], which checks each decision first. Give the `Desk` a store
/// with its own connection pool, because a search can take seconds. [`Desk::longest_call`] is how long a call
/// may still be in flight, one minute by default.
///
/// Over plain HTTP, a form is accepted only if its `Origin` matches the `Host` header, so a reverse proxy must
/// forward that header. In nginx, set `proxy_set_header Host $http_host;`. If the proxy changes the path, call
/// [`mounted_at`](Self::mounted_at).
///
/// `idem console --help` describes how the first page groups incidents, and how much it reads.
#[derive(Clone)]
pub struct Console {
    desk: Desk,
    person: Arc<Recognise>,
    mounted_at: Option<String>,
    forms: Arc<once::Forms>,
}

/// Tells who sends a request. `None` may not use the console.
type Recognise = dyn Fn(&Parts) -> Option<Person> + Send + Sync;

/// A person who uses the console, and his privileges. By default he may only look.
#[derive(Clone, Debug)]
pub struct Person {
    name: String,
    decides: bool,
    reveals: bool,
}

impl Person {
    /// A person who may only look. The name goes into the log.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), decides: false, reveals: false }
    }

    /// Whether he may decide about operations and messages, and stop or retry operations.
    #[must_use]
    pub fn decides(self, decides: bool) -> Self {
        Self { decides, ..self }
    }

    /// Whether he may see accounts, keys, requests, results and responses. Each look goes to the log.
    #[must_use]
    pub fn reveals(self, reveals: bool) -> Self {
        Self { reveals, ..self }
    }
}

impl Console {
    /// A console for the people that `person` recognises.
    pub fn new(mut desk: Desk, person: impl Fn(&Parts) -> Option<Person> + Send + Sync + 'static) -> Self {
        desk.audience = Audience::Page;
        Self { desk, person: Arc::new(person), mounted_at: None, forms: Arc::default() }
    }

    /// Sets the path of the console as the browser sees it, such as `/shop/admin/idem`. Use it when a proxy removes a part of the path.
    #[must_use]
    pub fn mounted_at(self, path: impl Into<String>) -> Self {
        Self { mounted_at: Some(path.into().trim_end_matches('/').to_owned()), ..self }
    }

    /// The pages, to nest in your own router. With `nest_service`, their path may also end with a slash.
    pub fn router(self) -> Router {
        // A browser adds to the size of a file when it sends it as the text of a form.
        let large = DefaultBodyLimit::max(2 * Sheet::MAX);
        Router::new()
            .route("/", get(overview::overview))
            .route("/operations", get(operations::list).post(operations::filter))
            .route("/doubts", get(doubts::list).post(doubts::findings).layer(large))
            .route("/doubts.csv", get(file::download))
            .route("/doubts/file", post(file::preview).layer(large))
            .route("/doubts/decide", post(doubts::decide).layer(large))
            .route("/jobs", get(jobs::list))
            .route("/job/{id}", get(jobs::job).post(jobs::act))
            .route("/letter/{id}", get(letters::letter))
            .route("/find", post(search::find))
            .route("/found", get(search::results))
            .route("/operation/{id}", get(operation::operation).post(operation::submit))
            .route("/letters", get(letters::letters).post(letters::act))
            .route("/decisions", get(log::list).post(log::filter))
            .layer(middleware::from_fn_with_state(self, guard))
    }
}

impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Console").field("desk", &self.desk).finish_non_exhaustive()
    }
}

/// What every page works with and shows.
#[derive(Clone)]
struct Frame {
    desk: Desk,
    /// The path under which the console is mounted.
    base: String,
    /// The address of the first page.
    home: String,
    place: String,
    person: Person,
    /// Allows the style and the script of this page.
    nonce: String,
    /// The path of the entry of the navigation that is marked.
    here: &'static str,
    /// Whether the page answers a form. No browser keeps it then, so its links open in a new tab.
    is_of_form: bool,
}

/// Checks the person and the origin of a write.
async fn guard(
    State(console): State<Console>,
    OriginalUri(original): OriginalUri,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    let Some(person) = (console.person)(&parts) else {
        return (StatusCode::FORBIDDEN, "You may not use this console.").into_response();
    };
    if !parts.method.is_safe() && !is_own_page(&parts.headers) {
        let why = "This form came from another site. Nothing was done. If it came from this console, a proxy has \
                   changed the header Host. Pass it on, in nginx with `proxy_set_header Host $http_host;`.";
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    let form = once::form_of(&parts.uri).filter(|_| !parts.method.is_safe() && person.decides);
    let (sender, forms) = (form.map(|form| (person.name.clone(), form)), Arc::clone(&console.forms));
    let response = respond(console, person, original, Request::from_parts(parts, body), next);
    match sender {
        Some(sender) => forms.once(sender, response).await,
        None => response.await,
    }
}

/// Gives the page its frame, and adds the headers of every page.
async fn respond(console: Console, person: Person, original: Uri, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let inner = parts.uri.path().trim_end_matches('/');
    let base = original.path().trim_end_matches('/');
    let unwritten = if parts.method.is_safe() { "" } else { " Nothing was written." };
    let failed = |why: String| (StatusCode::SERVICE_UNAVAILABLE, why + unwritten).into_response();
    let place = match timeout(PATIENCE, console.desk.place()).await {
        Ok(Ok(place)) => place,
        Ok(Err(error)) => return failed(format!("{error}.")),
        Err(_) => return failed("The database does not answer.".to_owned()),
    };
    let here = match inner.split('/').nth(1) {
        Some("operations" | "operation" | "find" | "found") => "operations",
        Some("jobs" | "job" | "letters" | "letter") => "jobs",
        Some("decisions") => "decisions",
        Some(_) | None => "",
    };
    let base = console.mounted_at.unwrap_or_else(|| base.trim_suffix(inner).to_owned());
    // A router that is nested with a slash at its end has no page without it.
    let has_slash = parts.extensions.get::<NestedPath>().is_some_and(|it| it.as_str().ends_with('/'));
    let frame = Frame {
        desk: console.desk,
        home: if has_slash || base.is_empty() { format!("{base}/") } else { base.clone() },
        base,
        place,
        person,
        nonce: Uuid::new_v4().simple().to_string(),
        here,
        is_of_form: !parts.method.is_safe() && inner.starts_with("/doubts"),
    };
    let policy = format!(
        "default-src 'none'; style-src 'nonce-{0}'; script-src 'nonce-{0}'; connect-src 'self'; img-src data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
        frame.nonce
    );
    parts.extensions.insert(frame);
    let mut answer = next.run(Request::from_parts(parts, body)).await;
    let headers = answer.headers_mut();
    if let Ok(policy) = HeaderValue::try_from(policy) {
        headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    for (name, value) in [
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    answer
}

/// Whether a form was sent by a page of this console. Browsers add these headers, and no page can change them.
fn is_own_page(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    match (text("sec-fetch-site"), text("origin"), text("host")) {
        (Some(site), ..) => site == "same-origin",
        // Browsers leave the first header out over plain HTTP.
        (None, Some(origin), Some(host)) => {
            origin.split_once("://").is_some_and(|(_, origin)| origin == host)
        }
        (None, ..) => false,
    }
}
