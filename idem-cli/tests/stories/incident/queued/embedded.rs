//! Two processes of an application with the console, behind its login and a reverse proxy, and a browser.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    extract::Request,
    http::{StatusCode, header, request::Parts},
    middleware::{self, Next},
    response::{IntoResponse as _, Redirect, Response},
    routing::get,
};
use idem_console::{Console, Desk, Person};
use tokio::{net::TcpListener, task::JoinSet};

use super::*;

/// The proxy takes this from each path.
const PREFIX: &str = "/shop";
/// nginx takes no more headers from a server by default.
const HEADERS: usize = 4096;

#[derive(Clone)]
struct Admin(String);

async fn application(url: &str) -> Router {
    let desk = if url.starts_with("sqlite") {
        Desk::new(SqliteStore::connect(url).await.expect("a store"))
    } else {
        Desk::new(PostgresStore::connect(url).await.expect("a store"))
    };
    let person = |parts: &Parts| Some(Person::new(&parts.extensions.get::<Admin>()?.0).decides(true));
    let console =
        Console::new(desk.longest_call(Duration::ZERO), person).mounted_at(format!("{PREFIX}/admin/idem"));
    let check_login = async |mut request: Request, next: Next| {
        let cookie = request
            .headers()
            .get(header::COOKIE)
            .and_then(|it| it.to_str().ok()?.split("; ").find_map(|it| it.strip_prefix("admin=")));
        let Some(name) = cookie.map(ToOwned::to_owned) else {
            return (StatusCode::UNAUTHORIZED, "Log in").into_response();
        };
        request.extensions_mut().insert(Admin(name));
        next.run(request).await
    };
    let log_in = async || ([(header::SET_COOKIE, "admin=anna; Path=/")], Redirect::to("/shop/admin/idem"));
    Router::new()
        .nest("/admin/idem", console.router())
        .layer(middleware::from_fn(check_login))
        .route("/login", get(log_in))
}

/// Sends each request to the next server. It loses the response to the first confirmed decision.
fn proxy(servers: Vec<String>) -> Router {
    let (requests, decisions) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let client =
        reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().expect("a client");
    Router::new().fallback(async move |request: Request| {
        let (parts, body) = request.into_parts();
        let target = parts.uri.to_string();
        let Some(path) = target.strip_prefix(PREFIX) else { return StatusCode::NOT_FOUND.into_response() };
        assert!(["ORD-", "order", "acct_"].iter().all(|secret| !path.contains(secret)), "{path}");
        let server = &servers[requests.fetch_add(1, SeqCst) % servers.len()];
        let request = client.request(parts.method, format!("{server}{path}")).headers(parts.headers);
        let body = to_bytes(body, usize::MAX).await.expect("a body");
        let response = request.body(body).send().await.expect("a response");
        if path.contains("/doubts/decide?form=") && decisions.fetch_add(1, SeqCst) == 0 {
            let broken = futures_util::stream::iter([Err::<Bytes, _>(std::io::Error::other("lost"))]);
            return (StatusCode::BAD_GATEWAY, Body::from_stream(broken)).into_response();
        }
        let (status, headers) = (response.status(), response.headers().clone());
        assert!(
            headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum::<usize>()
                < HEADERS
        );
        let response: Response = (status, headers, response.bytes().await.expect("a body")).into_response();
        response
    })
}

async fn serve(router: Router, tasks: &mut JoinSet<()>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = format!("http://{}", listener.local_addr().expect("an address"));
    tasks.spawn(async { axum::serve(listener, router).await.expect("it serves") });
    address
}

pub(super) async fn click_through(it: &Incident) {
    let (mut tasks, mut servers) = (JoinSet::new(), Vec::new());
    for _ in 0..2 {
        servers.push(serve(application(&it.url).await, &mut tasks).await);
    }
    let address = serve(proxy(servers), &mut tasks).await + PREFIX;
    let mut browser = Command::new("python3");
    browser.args([
        "-Bu",
        "../tests/verification/browser",
        env!("CARGO_BIN_EXE_idem"),
        "--embedded",
        &address,
    ]);
    assert!(browser.env("DATABASE_URL", &it.url).status().await.expect("it runs").success());
}
