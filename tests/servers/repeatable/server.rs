//! A server for each way to wrap a handler, and its client.

use std::{net::TcpListener, sync::Arc, thread};

use actix_web::{HttpRequest, HttpResponse, HttpServer, web};
use axum::{
    Json, Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::IntoResponse,
    routing::{get, post},
};
use idem::{KeyStore, http::OperationSlot, prelude::*};
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use tokio::sync::oneshot;

use crate::{
    handler::{END, Till},
    keys::{Keys, LEASE},
};

pub(crate) const FRONTS: [Front; 3] = [Front::Axum, Front::Layer, Front::Actix];

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Front {
    Axum,
    Layer,
    Actix,
}

impl Front {
    pub(crate) fn account(self) -> String {
        format!("{self:?}")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wrapper {
    Repeatable,
    AtMostOnce,
    Resumable,
}

pub(crate) type Settings = fn(Idempotency) -> Idempotency;

/// The settings of most tests.
pub(crate) fn long_lease(idem: Idempotency) -> Idempotency {
    idem.policy(Policy::default().lease(LEASE))
}

/// For a process that stops at a write, which would otherwise be sent again.
pub(crate) fn patient(idem: Idempotency) -> Idempotency {
    idem.policy(Policy::default().lease(LEASE).settle_within(LEASE))
}

/// Serves `POST /pay` and `/keys` until it is dropped.
pub(crate) struct Server {
    pub(crate) client: Client,
    pub(crate) till: Till,
    pub(crate) engine: Engine,
    _stop: oneshot::Sender<()>,
}

impl Server {
    pub(crate) fn repeatable(keys: &Keys, front: Front) -> Self {
        Self::start(Arc::clone(&keys.store), front, Wrapper::Repeatable, long_lease)
    }

    pub(crate) fn start(store: impl KeyStore, front: Front, wrapper: Wrapper, settings: Settings) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = Client::new(front, listener.local_addr().unwrap().to_string());
        let engine = Engine::new(store);
        let till = Till::new();
        let (stop, stopped) = oneshot::channel();
        if front == Front::Actix {
            let idem = idem::actix::Idempotency::new(engine.clone(), |request| {
                Scope::new(request.headers().get("account")?.to_str().ok()?).ok()
            });
            serve_actix(listener, idem.settings(settings), wrapper, till.clone(), stopped);
        } else {
            let idem = Idempotency::new(engine.clone(), |request| {
                Scope::new(request.headers.get("account")?.to_str().ok()?).ok()
            });
            let router = router(&settings(idem), front, wrapper).with_state(till.clone());
            listener.set_nonblocking(true).unwrap();
            let serving = axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), router);
            tokio::spawn(serving.with_graceful_shutdown(async { _ = stopped.await }).into_future());
        }
        Self { client, till, engine, _stop: stop }
    }
}

pub(crate) async fn pay(State(till): State<Till>, headers: HeaderMap, _: Json<u32>) -> impl IntoResponse {
    let (status, body) = till.pay(headers.get(END).unwrap().to_str().unwrap()).await;
    (StatusCode::from_u16(status).unwrap(), [("set-cookie", "a=1"), ("custom", "1")], body)
}

pub(crate) async fn converted(
    op: Operation,
    State(till): State<Till>,
    headers: HeaderMap,
) -> Result<Reply, Problem> {
    till.converted(op, headers.get(END).map_or("", |end| end.to_str().unwrap())).await
}

fn router(idem: &Idempotency, front: Front, wrapper: Wrapper) -> Router<Till> {
    let in_layer =
        async |slot: OperationSlot, till: State<Till>, headers| converted(slot.take()?, till, headers).await;
    let route = match (front, wrapper) {
        (Front::Layer, Wrapper::Repeatable) => post(pay).route_layer(idem.layer().repeatable()),
        (Front::Layer, Wrapper::AtMostOnce) => post(pay).route_layer(idem.layer()),
        (Front::Layer, Wrapper::Resumable) => {
            post(in_layer).route_layer(idem.clone().store_requests().layer().resumable())
        }
        (_, Wrapper::Repeatable) => post(idem.repeatable(pay)),
        (_, Wrapper::AtMostOnce) => post(idem.at_most_once(pay)),
        (_, Wrapper::Resumable) => post(idem.clone().store_requests().resumable(converted)),
    };
    Router::new().route("/pay", route).route("/keys", get(idem.status()).delete(idem.cancel()))
}

fn serve_actix(
    listener: TcpListener,
    idem: idem::actix::Idempotency,
    wrapper: Wrapper,
    till: Till,
    stopped: oneshot::Receiver<()>,
) {
    fn end(request: &HttpRequest) -> &str {
        request.headers().get(END).unwrap().to_str().unwrap()
    }
    let pay = async |till: web::Data<Till>, request: HttpRequest, _: web::Json<u32>| {
        let (status, body) = till.pay(end(&request)).await;
        let mut response = HttpResponse::build(status.try_into().unwrap());
        response.insert_header(("set-cookie", "a=1")).insert_header(("custom", "1")).body(body)
    };
    let converted = async |op: Operation, till: web::Data<Till>, request: HttpRequest| {
        till.converted(op, end(&request)).await
    };
    let app = move || {
        let route = match wrapper {
            Wrapper::Repeatable => web::post().to(idem.repeatable(pay)),
            Wrapper::AtMostOnce => web::post().to(idem.at_most_once(pay)),
            Wrapper::Resumable => {
                web::post().to(idem.clone().settings(Idempotency::store_requests).resumable(converted))
            }
        };
        actix_web::App::new()
            .app_data(web::Data::new(till.clone()))
            .route("/pay", route)
            .route("/keys", web::get().to(idem.status()))
            .route("/keys", web::delete().to(idem.cancel()))
    };
    thread::spawn(move || {
        actix_web::rt::System::new().block_on(async {
            let server = HttpServer::new(app).workers(1).disable_signals();
            // A busy machine may be slow to send a request.
            let server = server.client_request_timeout(LEASE).listen(listener).unwrap();
            tokio::select! { _ = server.run() => {}, _ = stopped => {} }
        });
    });
}

#[derive(Clone)]
pub(crate) struct Client {
    front: Front,
    address: String,
    http: reqwest::Client,
}

impl Client {
    pub(crate) fn new(front: Front, address: String) -> Self {
        let http = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build().unwrap();
        Self { front, address, http }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns a payment without a key and without an account.
    pub(crate) fn bare(&self, end: &str) -> RequestBuilder {
        let request = self.http.post(format!("http://{}/pay", self.address));
        request.header("content-type", "application/json").header(END, end).body("900")
    }

    pub(crate) fn payment(&self, key: &str, end: &str) -> RequestBuilder {
        self.bare(end).header("account", self.front.account()).header("idempotency-key", key)
    }

    pub(crate) fn pay(&self, key: &str, end: &str) -> impl Future<Output = String> + use<> {
        send(self.payment(key, end))
    }

    /// Sends another request under the key.
    pub(crate) async fn pay_more(&self, key: &str) -> String {
        send(self.payment(key, "201").body("901")).await
    }

    pub(crate) async fn status(&self, key: &str) -> String {
        self.ask(Method::GET, key).await
    }

    pub(crate) async fn cancel(&self, key: &str) -> String {
        self.ask(Method::DELETE, key).await
    }

    async fn ask(&self, method: Method, key: &str) -> String {
        let request = self.http.request(method, format!("http://{}/keys", self.address));
        let request = request.header("account", self.front.account()).header("idempotency-key", key);
        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        let document: Value = serde_json::from_str(&response.text().await.unwrap()).unwrap();
        let state = document
            .get("needs_retry")
            .map_or(document.get("state").and_then(Value::as_str), |_| Some("needs_retry"));
        format!("{status} {}", state.unwrap())
    }
}

/// Returns the status, and then the name of idem's problem or the handler's body.
pub(crate) async fn send(request: RequestBuilder) -> String {
    let Ok(response) = request.send().await else { return "no response".to_owned() };
    let status = response.status().as_u16();
    let body = response.text().await.unwrap();
    let problem: Value = serde_json::from_str(&body).unwrap_or_default();
    let name =
        problem.get("type").and_then(Value::as_str).map(|name| name.trim_start_matches("urn:idem:problem:"));
    format!("{status} {}", name.unwrap_or(body.trim()))
}
