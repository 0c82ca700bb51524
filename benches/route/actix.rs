//! The same routes on actix-web, whose services stay on one thread.

use actix_web::{App, HttpMessage as _, HttpResponse, Route, rt::System, test, web};
use idem::{Engine, MemoryStore, Operation, Problem, Reply, Scope, StoredResponse, actix::Idempotency};
use tokio::{task::spawn_blocking, time::Instant};

use crate::{JSON, Member, Way};

pub(crate) type Routing = fn(&Idempotency) -> Route;

pub(crate) const WAYS: [Way<Routing>; 5] = [
    Way { name: "bare", route: |_| web::post().to(charge), keys: u64::MAX },
    Way { name: "at_most_once", route: |idem| web::post().to(idem.at_most_once(charge)), keys: u64::MAX },
    Way { name: "repeatable", route: |idem| web::post().to(idem.repeatable(charge)), keys: u64::MAX },
    Way { name: "resumable", route: |idem| web::post().to(idem.resumable(complete)), keys: u64::MAX },
    Way { name: "a replay", route: |idem| web::post().to(idem.at_most_once(charge)), keys: 1 },
];

async fn charge(order: String) -> HttpResponse {
    HttpResponse::Created().body(order)
}

async fn complete(op: Operation, order: String) -> actix_web::Result<HttpResponse> {
    let response = StoredResponse::new(201, order).map_err(Problem::from)?;
    Ok(Reply::from(op.complete(response).await.map_err(Problem::from)?).into())
}

/// Requests per second, one after the other.
pub(crate) async fn rate(way: &Way<fn(&Idempotency) -> Route>, body: web::Bytes, requests: u32) -> f64 {
    let Way { route, keys, .. } = *way;
    let measure = move || {
        System::new().block_on(async {
            let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("the bench").ok());
            let idem = idem.settings(idem::Idempotency::never_finished);
            let app = test::init_service(App::new().route("/", route(&idem))).await;
            let began = Instant::now();
            for number in 0..u64::from(requests) {
                let request = test::TestRequest::post().insert_header(("idempotency-key", number % keys));
                let request = request.insert_header(JSON).set_payload(body.clone()).to_request();
                request.extensions_mut().insert(Member(7));
                let answer = test::call_service(&app, request).await;
                assert_eq!(answer.status(), 201);
                assert_eq!(test::read_body(answer).await, body);
            }
            f64::from(requests) / began.elapsed().as_secs_f64()
        })
    };
    spawn_blocking(measure).await.expect("a round")
}
