//! The guide's authentication for actix-web.

use std::{
    future::{Ready, ready},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use actix_web::{
    App, Error, FromRequest, HttpMessage as _, HttpRequest,
    body::MessageBody,
    dev::{Payload, ServiceRequest, ServiceResponse},
    error::{ErrorForbidden, ErrorUnauthorized},
    middleware::{Next, from_fn},
    test::{TestRequest, init_service, try_call_service},
    web,
};
use idem::{actix::Idempotency, memory::ManualClock, prelude::*, service::Service};
use serde::{Deserialize, Serialize};

struct User {
    id: i64,
    is_staff: bool,
}

impl FromRequest for User {
    type Error = Error;
    type Future = Ready<Result<Self, Error>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let role = request.headers().get("authorization").ok_or_else(|| ErrorUnauthorized("Log in"));
        ready(role.map(|role| Self { id: 7, is_staff: role == "staff" }))
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(i64);

async fn authenticate_staff(
    user: User,
    request: ServiceRequest,
    next: Next<impl MessageBody>,
) -> Result<ServiceResponse<impl MessageBody>, Error> {
    if !user.is_staff {
        return Err(ErrorForbidden("Only for staff"));
    }
    request.extensions_mut().insert(Account(user.id));
    next.call(request).await
}

/// The state counts the calls. The response to the first one is lost.
async fn refund(
    mut op: Operation,
    calls: web::Data<Arc<AtomicUsize>>,
    account: web::ReqData<Account>,
) -> Result<Reply, Problem> {
    let is_first = calls.fetch_add(1, Ordering::SeqCst) == 0;
    let call = async |_| if is_first { Err(Fault::unknown("timed out")) } else { Ok(()) };
    op.effect("refund", Effect::keyed(Duration::from_hours(6)), call).await?;
    Ok(op.complete(StoredResponse::json(201, &account.0)?).await?.into())
}

#[test]
fn the_worker_finishes_a_request_and_a_replay_needs_its_role() {
    actix_web::rt::System::new().block_on(async {
        let clock = ManualClock::new();
        let store = MemoryStore::with_clock(clock.clone());
        let engine = Engine::new(store.clone());
        let calls = Arc::new(AtomicUsize::new(0));
        let mut service = Service::without_outbox(&engine, &store, Arc::clone(&calls));
        let idem = Idempotency::for_account::<Account>(engine);

        let refunds = service.route_under("/staff", "POST /refunds", idem.resumable(refund));
        let staff = web::scope("/staff").wrap(from_fn(authenticate_staff)).service(refunds);
        let app = App::new().route("/health", web::get().to(async || "ok")).service(staff);

        let running = service.on_demand();
        let app = init_service(app).await;
        let status = async |request: TestRequest| match try_call_service(&app, request.to_request()).await {
            Ok(response) => response.status(),
            Err(error) => error.as_response_error().status_code(),
        };
        let anonymous =
            || TestRequest::post().uri("/staff/refunds").insert_header(("idempotency-key", "refund-1"));
        let by = |role| anonymous().insert_header(("authorization", role));

        assert_eq!(status(by("staff")).await, 503);
        clock.advance(Duration::from_mins(5));
        running.pass(Duration::from_mins(10)).await.unwrap();
        assert_eq!(calls.load(Ordering::SeqCst), 2);

        assert_eq!(status(by("staff")).await, 201);
        assert_eq!(status(by("customer")).await, 403);
        assert_eq!(status(anonymous()).await, 401);
        assert_eq!(status(TestRequest::get().uri("/health")).await, 200);
        assert_eq!(calls.load(Ordering::SeqCst), 2, "the worker has finished the request");
    });
}
