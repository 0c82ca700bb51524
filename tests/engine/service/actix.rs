//! The same service under actix-web.

use actix_web::{
    App, HttpMessage as _, HttpResponse,
    dev::HttpServiceFactory,
    test::{TestRequest, call_service, init_service},
    web::{self, Data, ReqData, ServiceConfig},
};
use idem::{actix::Idempotency, prelude::*};
use tokio::task::LocalSet;

use crate::{
    club::{Account, Club},
    log,
};

#[derive(Clone)]
struct Region;

async fn join(
    op: Operation,
    club: Data<Club>,
    who: ReqData<Account>,
    _: ReqData<Region>,
    fee: Data<u32>,
) -> Result<Reply, Problem> {
    club.charge_and_book(op, format!("{} {}", who.into_inner().0, **fee)).await
}

fn fee(config: &mut ServiceConfig) {
    config.app_data(Data::new(500_u32));
}

fn idem(club: &Club) -> Idempotency {
    Idempotency::for_account::<Account>(club.engine.clone())
        .restore(|_, all| _ = all.insert(Region))
        .worker_data(fee)
}

async fn status(routes: impl HttpServiceFactory + 'static, line: &str, account: &str) -> u16 {
    let (method, path) = line.split_once(' ').unwrap();
    let request = TestRequest::with_uri(path).method(method.parse().unwrap());
    let request = request.insert_header(("idempotency-key", "k1")).to_request();
    request.extensions_mut().insert(Account(account.to_owned()));
    request.extensions_mut().insert(Region);
    let app = init_service(App::new().configure(fee).service(routes)).await;
    LocalSet::new().run_until(call_service(&app, request)).await.status().as_u16()
}

#[tokio::test]
async fn the_worker_finishes_a_request_with_its_state_account_and_data() {
    for (prefix, route, request) in [
        ("", "POST /join", "POST /join"),
        ("/v1", "PUT /members/{id}", "PUT /v1/members/7"),
        ("/v1", "POST /", "POST /v1/"),
        ("/join", "POST", "POST /join"),
    ] {
        let club = Club::open().await;
        let mut service = club.service();
        let route = service.route_under(prefix, route, idem(&club).resumable(join));
        let running = service.start();
        club.lose_next_reply();
        assert_eq!(status(web::scope(prefix).service(route.clone()), request, "ann").await, 503, "{request}");
        assert_eq!(club.booked_by_worker().await, ["ann 500"]);
        assert_eq!(status(web::scope(prefix).service(route), request, "ann").await, 201);
        assert_eq!(club.calls(), [2]);
        assert_eq!(running.stop(std::time::Duration::MAX).await, 0);
    }
}

#[tokio::test]
async fn a_missing_start_prefix_or_account_fails_before_the_claim() {
    let club = Club::open().await;
    let mut service = club.service();
    let route = service.route("POST /join", idem(&club).resumable(join));
    assert_eq!(status(route.clone(), "POST /join", "ann").await, 500);
    log::assert_has("call `Service::start` before you serve");

    service.start();
    assert_eq!(status(web::scope("/v1").service(route.clone()), "POST /v1/join", "ann").await, 500);
    log::assert_has("give its prefix to `Service::route_under`");
    assert_eq!(status(route, "POST /join", "").await, 500);
    log::assert_has("let the type hold only an id that is not empty");
    assert!(!club.has_claim("ann").await && club.calls().is_empty());
}

#[tokio::test]
async fn a_500_after_a_charge_is_in_doubt_unless_errors_are_final() {
    async fn pay(club: Data<Club>) -> HttpResponse {
        club.charge_without_key();
        HttpResponse::InternalServerError().finish()
    }
    for (is_final, in_doubt, of_retry) in [(false, 1, 409), (true, 0, 500)] {
        let club = Club::open().await;
        let mut service = club.service();
        let handler = idem(&club).at_most_once(pay);
        let handler = if is_final { handler.errors_are_final() } else { handler };
        let route = service.route("POST /pay", handler);
        let _running = service.on_demand();
        assert_eq!(status(route.clone(), "POST /pay", "ann").await, 500);
        assert_eq!(club.in_doubt().await, in_doubt);
        assert_eq!(status(route, "POST /pay", "ann").await, of_retry);
        assert_eq!(club.calls(), [1]);
    }
}

#[tokio::test]
async fn routes_of_other_methods_may_match_the_same_path() {
    let club = Club::open().await;
    let mut service = club.service();
    let post = service.route("POST /members/new", idem(&club).resumable(join));
    let put = service.route("PUT /members/new", idem(&club).at_most_once(async || "changed"));
    service.start();
    for (method, expected) in [("GET", 200), ("POST", 201), ("PUT", 200), ("DELETE", 405)] {
        let routes = web::scope("").route("/members/{id}", web::get().to(async || "a member"));
        let routes = routes.service(post.clone()).service(put.clone());
        assert_eq!(status(routes, &format!("{method} /members/new"), method).await, expected, "{method}");
    }
}
