//! An application with the habits of real ones, on each front, and with or without idem.
//!
//! Its middleware has a timeout, keeps the tenant in a task-local, commits after a success, and renders an extension.

use std::{
    collections::BTreeSet,
    future::{Ready, ready},
    io,
    rc::Rc,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use actix_web::{
    HttpMessage as _, HttpRequest, HttpResponse,
    body::MessageBody as _,
    dev::{Service as _, ServiceRequest},
    test, web,
};
use axum::{
    Extension, Router,
    body::Body,
    extract::{FromRequestParts, Path, Request, State},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse as _, Response},
    routing::post,
};
use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    future::LocalBoxFuture,
    stream::{self, BoxStream},
};
use http::{StatusCode, request::Parts};
use idem::prelude::*;
use tokio::sync::Notify;
use tower::ServiceExt as _;

use crate::server::{Front, long_lease};

tokio::task_local!(static TENANT: &'static str);

#[derive(Default)]
pub(crate) struct Shop {
    /// Charges and rows. A second one of a name changes nothing, so the handler is safe to run again.
    pub(crate) books: Mutex<BTreeSet<String>>,
    pub(crate) runs: AtomicUsize,
    pub(crate) held: Notify,
    pub(crate) released: Notify,
    timed_out: Notify,
}

/// The rows that the middleware has still to commit.
#[derive(Clone, Default)]
struct Transaction(Arc<Mutex<Vec<String>>>);

#[derive(Clone)]
struct Declined;

/// The extractor that refuses a read-only token.
struct Owner;

enum Content {
    Whole(String),
    Stream(BoxStream<'static, io::Result<Bytes>>),
}

struct Outcome {
    status: u16,
    cache_control: &'static str,
    content: Content,
    is_declined: bool,
}

impl Shop {
    async fn pay(&self, input: &str, transaction: &Transaction) -> Outcome {
        let run = self.runs.fetch_add(1, SeqCst) + 1;
        let whole = |status, text: &str| Outcome {
            status,
            cache_control: "private",
            content: Content::Whole(text.to_owned()),
            is_declined: false,
        };
        match input {
            "extension" => return Outcome { is_declined: true, ..whole(200, "") },
            "password" if run == 1 => return whole(303, "confirm your password"),
            "307" | "308" => return whole(input.parse().unwrap(), "moved"),
            _ => {}
        }
        self.books.lock().unwrap().insert("charge".to_owned());
        if run == 1 && ["timeout", "held"].contains(&input) {
            if input == "timeout" { &self.timed_out } else { &self.held }.notify_one();
            self.released.notified().await;
        }
        let tenant = TENANT.try_with(|tenant| *tenant).unwrap_or("main");
        transaction.0.lock().unwrap().push(format!("row of {tenant}"));
        let paid = whole(201, "paid");
        let content = match input {
            "token" => {
                return Outcome { cache_control: "private, No-Store", ..whole(201, &format!("token {run}")) };
            }
            "large" => Content::Whole(format!("paid{}", " ".repeat(Policy::MAX_RESPONSE))),
            "broken" if run == 1 => Content::Stream(stream::iter([Err(io::Error::other("cut"))]).boxed()),
            "stream" => Content::Stream(stream::iter([Ok("line 1".into())]).chain(stream::pending()).boxed()),
            _ => return paid,
        };
        Outcome { content, ..paid }
    }

    /// The middleware. `read` returns the status of a response, and whether it is a decline.
    async fn around<R>(
        &self,
        path: &str,
        transaction: Transaction,
        inner: impl Future<Output = R>,
        read: fn(&R) -> (u16, bool),
    ) -> Result<R, u16> {
        let response = tokio::select! {
            response = TENANT.scope("acme", inner) => response,
            () = self.timed_out.notified() => return Err(408),
        };
        let rows = std::mem::take(&mut *transaction.0.lock().unwrap());
        match read(&response) {
            (_, true) => return Err(402),
            _ if path == "/refused" && self.runs.load(SeqCst) == 1 && !rows.is_empty() => return Err(500),
            (..300, _) => self.books.lock().unwrap().extend(rows),
            _ => {}
        }
        Ok(response)
    }
}

/// Takes a path and a token. Returns the status and the first chunk of the body, or the name of idem's problem.
pub(crate) type Application = Rc<dyn Fn(&'static str, &'static str) -> LocalBoxFuture<'static, String>>;

/// Without an engine, the handler is not wrapped.
pub(crate) async fn start(front: Front, engine: Option<Engine>, shop: Arc<Shop>) -> Application {
    match front {
        Front::Axum | Front::Layer => on_axum(front, engine, shop),
        Front::Actix => on_actix(engine, shop).await,
    }
}

fn told<E>(status: u16, chunk: Option<Result<Bytes, E>>) -> String {
    let Ok(chunk) = chunk.transpose() else { return format!("{status} broken") };
    let text = String::from_utf8(chunk.unwrap_or_default().into()).unwrap();
    let problem: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    let name = problem.get("type").and_then(|name| name.as_str()?.strip_prefix("urn:idem:problem:"));
    format!("{status} {}", name.unwrap_or(&text)).trim().to_owned()
}

impl<S: Sync> FromRequestParts<S> for Owner {
    type Rejection = StatusCode;

    #[expect(clippy::unused_async_trait_impl, reason = "as users write it")]
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        (parts.headers.get("token").unwrap() == "owner").then_some(Self).ok_or(StatusCode::FORBIDDEN)
    }
}

fn on_axum(front: Front, engine: Option<Engine>, shop: Arc<Shop>) -> Application {
    let pay = async |_: Owner,
                     State(shop): State<Arc<Shop>>,
                     Extension(transaction): Extension<Transaction>,
                     Path(input): Path<String>| {
        let Outcome { status, cache_control, content, is_declined } = shop.pay(&input, &transaction).await;
        let body = match content {
            Content::Whole(text) => Body::from(text),
            Content::Stream(chunks) => Body::from_stream(chunks),
        };
        let extension = is_declined.then_some(Extension(Declined));
        (StatusCode::from_u16(status).unwrap(), [("cache-control", cache_control)], extension, body)
    };
    let middleware = async |State(shop): State<Arc<Shop>>, mut request: Request, next: Next| {
        let (path, transaction) = (request.uri().path().to_owned(), Transaction::default());
        request.extensions_mut().insert(transaction.clone());
        let read = |it: &Response| (it.status().as_u16(), it.extensions().get::<Declined>().is_some());
        let response = shop.around(&path, transaction, next.run(request), read).await;
        response.unwrap_or_else(|status| StatusCode::from_u16(status).unwrap().into_response())
    };
    let route = match engine.map(|engine| long_lease(Idempotency::new(engine, |_| Scope::new("ann").ok()))) {
        None => post(pay),
        Some(idem) if front == Front::Layer => post(pay).route_layer(idem.layer().repeatable()),
        Some(idem) => post(idem.repeatable(pay)),
    };
    let router = Router::new().route("/{input}", route);
    let router = router.layer(from_fn_with_state(Arc::clone(&shop), middleware)).with_state(shop);
    Rc::new(move |path, token| {
        let request = Request::post(path).header("idempotency-key", "k").header("token", token);
        let responding = router.clone().oneshot(request.body(Body::empty()).unwrap());
        Box::pin(async {
            let (head, body) = responding.await.unwrap().into_parts();
            told(head.status.as_u16(), body.into_data_stream().next().await)
        })
    })
}

impl actix_web::FromRequest for Owner {
    type Error = actix_web::Error;
    type Future = Ready<actix_web::Result<Self>>;

    fn from_request(request: &HttpRequest, _: &mut actix_web::dev::Payload) -> Self::Future {
        let is_owner = request.headers().get("token").is_some_and(|token| token == "owner");
        ready(is_owner.then_some(Self).ok_or_else(|| actix_web::error::ErrorForbidden("")))
    }
}

async fn on_actix(engine: Option<Engine>, shop: Arc<Shop>) -> Application {
    use actix_web::{body::BoxBody, dev::ServiceResponse, error::InternalError, middleware};

    let pay = async |_: Owner,
                     shop: web::Data<Shop>,
                     transaction: web::ReqData<Transaction>,
                     input: web::Path<String>| {
        let Outcome { status, cache_control, content, is_declined } = shop.pay(&input, &transaction).await;
        let mut response = HttpResponse::build(status.try_into().unwrap());
        response.insert_header(("cache-control", cache_control));
        if is_declined {
            response.extensions_mut().insert(Declined);
        }
        match content {
            Content::Whole(text) => response.body(text),
            Content::Stream(chunks) => response.streaming(chunks),
        }
    };
    let around = async |request: ServiceRequest, next: middleware::Next<BoxBody>| {
        let shop = request.app_data::<web::Data<Shop>>().unwrap().clone();
        let (path, transaction) = (request.path().to_owned(), Transaction::default());
        request.extensions_mut().insert(transaction.clone());
        let read =
            |it: &ServiceResponse| (it.status().as_u16(), it.response().extensions().contains::<Declined>());
        let response =
            shop.around(&path, transaction, async { next.call(request).await.unwrap() }, read).await;
        response.map_err(|status| InternalError::new("", status.try_into().unwrap()).into())
    };
    let route = match engine.map(|engine| idem::actix::Idempotency::new(engine, |_| Scope::new("ann").ok())) {
        None => web::post().to(pay),
        Some(idem) => web::post().to(idem.settings(long_lease).repeatable(pay)),
    };
    let app = actix_web::App::new().app_data(web::Data::from(shop)).route("/{input}", route);
    let app = test::init_service(app.wrap(middleware::from_fn(around))).await;
    Rc::new(move |path, token| {
        let request = test::TestRequest::post().uri(path).insert_header(("idempotency-key", "k"));
        let responding = app.call(request.insert_header(("token", token)).to_request());
        Box::pin(async {
            let response =
                responding.await.map_or_else(|error| error.error_response(), |it| it.into_parts().1);
            let (status, body) = (response.status().as_u16(), response.into_body());
            let mut body = std::pin::pin!(body);
            told(status, std::future::poll_fn(|context| body.as_mut().poll_next(context)).await)
        })
    })
}
