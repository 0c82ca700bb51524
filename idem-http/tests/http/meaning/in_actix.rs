//! The handlers of the table, for actix-web.

use std::future::{Ready, ready};

use actix_web::{
    App, FromRequest, HttpMessage as _, HttpRequest, HttpResponse, Route, dev::Payload, error, test, web,
};
use axum::{Extension, Router, body::Body, response::Response};
use bytes::Bytes;
use idem_core::{Effect, Operation, StoredResponse};
use idem_http::{Idempotency, Problem, Reply};

use super::{Act, Way};
use crate::bench::{Bench, charges};

impl FromRequest for Act {
    type Error = error::Error;
    type Future = Ready<error::Result<Self>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let act = request.extensions().get().copied().filter(|act| !matches!(act, Self::Refuse));
        ready(act.ok_or_else(|| error::ErrorUnprocessableEntity("refused")))
    }
}

async fn plain(act: Act) -> Result<HttpResponse, Problem> {
    match act {
        Act::Answer(code) => Ok(HttpResponse::build(code.try_into()?).body("answered")),
        Act::NotDone => Err(Problem::not_done()),
        _ => panic!("planned by the test"),
    }
}

async fn recording(op: Operation, act: Act) -> Result<HttpResponse, Problem> {
    if !matches!(act, Act::Complete | Act::CompleteThenAnswer(_) | Act::CompleteThenPanic) {
        return plain(act).await;
    }
    let committed = op.complete(StoredResponse::new(201, "stored")?).await?;
    match act {
        Act::Complete => Ok(Reply::from(committed).into()),
        Act::CompleteThenAnswer(code) => plain(Act::Answer(code)).await,
        _ => plain(act).await,
    }
}

async fn calling(mut op: Operation, act: Act) -> Result<HttpResponse, Problem> {
    op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?;
    plain(act).await
}

fn route(way: Way, idem: Idempotency) -> Route {
    let idem = Bench::new().actix().settings(|_| idem);
    match way {
        Way::AtMostOnce => web::to(idem.at_most_once(plain)),
        Way::ErrorsAreFinal => web::to(idem.at_most_once(plain).errors_are_final()),
        Way::Resumable => web::to(idem.resumable(recording)),
        Way::Calling => web::to(idem.resumable(calling)),
        Way::Layer | Way::ResumableLayer => unreachable!("actix-web has no tower layers"),
    }
}

/// Returns a router that only passes the table's requests on.
pub(super) fn wrap(way: Way, idem: Idempotency) -> Router {
    charges(async move |Extension(act): Extension<Act>, body: Bytes| {
        tokio::task::spawn_local(pass_on(way, idem, act, body)).await.expect("an answer")
    })
}

async fn pass_on(way: Way, idem: Idempotency, act: Act, body: Bytes) -> Response {
    let app = test::init_service(App::new().route("/", route(way, idem))).await;
    let request =
        test::TestRequest::post().insert_header(("idempotency-key", "k")).set_payload(body).to_request();
    request.extensions_mut().insert(act);
    let answer = test::call_service(&app, request).await;
    let head = Response::builder().status(answer.status().as_u16());
    let head =
        answer.headers().iter().fold(head, |head, (name, it)| head.header(name.as_str(), it.as_bytes()));
    head.body(Body::from(test::read_body(answer).await)).expect("an answer")
}
