//! The `main` and the health check that "Ready for production" quotes.

use std::{env, net::SocketAddr, time::Duration};

use axum::{
    Extension, Router,
    body::Body,
    extract::State,
    http::{Request, StatusCode},
    routing::get,
};
use idem::{
    prelude::*,
    service::Running,
    testing::{Harness as _, SqliteHarness},
};
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpSocket},
};
use tower::ServiceExt as _;

use super::{Charging, WITHIN, charge, process_of};

const PAGE: &str = include_str!("../../../docs/guides/operate.md");

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(u64);

fn wire(engine: Engine, store: SqliteStore) -> (Router, Service<SqliteStore>) {
    let mut service = Service::new(&engine, &store, store.clone());
    let handler = async |op, State(store): State<SqliteStore>| charge(op, &store).await;
    let idem = Idempotency::for_account::<Account>(engine);
    let router = service.route("POST /charges", idem.resumable(handler)).layer(Extension(Account(42)));
    (router.with_state(store), service)
}

fn health(running: Running) -> Router {
    let check = async |State(running): State<Running>| {
        if running.is_healthy() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
    };
    Router::new().route("/health", get(check)).with_state(running)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the process that gets the signal"]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let metrics: SocketAddr = env::var("METRICS_LISTEN")?.parse()?;
    PrometheusBuilder::new().with_http_listener(metrics).install()?;

    let store = SqliteStore::connect(&env::var("DATABASE_URL")?).await?;
    store.migrate().await?;
    store.check().await?;

    let (router, service) = wire(Engine::new(store.clone()), store);
    let running = service.start();
    let router = router.merge(health(running.clone()));

    let listener = TcpListener::bind(env::var("LISTEN")?).await?;
    println!("listening on {}", listener.local_addr()?);
    let server = axum::serve(listener, router);
    running.serve(Duration::from_secs(20), |stop| server.with_graceful_shutdown(stop)).await?;
    Ok(())
}

#[tokio::test]
async fn the_service_is_healthy_has_the_metrics_of_the_page_and_ends_at_sigterm() -> Result<(), BoxError> {
    // The exporter does not say which port it got. This socket reserves one, which Linux lets a listener share.
    let reserved = TcpSocket::new_v4()?;
    reserved.set_reuseaddr(true)?;
    reserved.bind("127.0.0.1:0".parse()?)?;
    let metrics = reserved.local_addr()?;
    let mut command = process_of("production::main")?;
    command.env("LISTEN", "127.0.0.1:0").env("METRICS_LISTEN", metrics.to_string());
    let (mut server, mut client) = Charging::with(command).await?;
    server.call.write_u8(7).await?;
    client.read_to_end(&mut Vec::new()).await?;

    let http = reqwest::Client::builder().no_proxy().build()?;
    let retry = http.post(format!("http://{}/charges", server.address)).header("idempotency-key", "k1");
    assert_eq!(retry.send().await?.status(), 201);
    assert_eq!(http.get(format!("http://{}/health", server.address)).send().await?.status(), 200);

    let scraped = http.get(format!("http://{metrics}/metrics")).send().await?.text().await?;
    let (_, section) = PAGE.split_once("## Logs and metrics\n").ok_or("no heading")?;
    let (_, block) = section.split_once("```text\n").ok_or("no output")?;
    for line in block.split_once("```").ok_or("no end")?.0.lines() {
        assert!(scraped.lines().any(|it| it == line), "{line} is not in {scraped}");
    }

    server.signal("TERM").await?;
    assert_eq!(server.orders_at_exit().await?, 1);
    Ok(())
}

#[tokio::test]
async fn the_health_check_fails_once_the_background_tasks_have_ended() -> Result<(), BoxError> {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite().clone();
    let running = wire(Engine::new(store.clone()), store).1.start();
    let router = health(running.clone());
    let request = || Request::get("/health").body(Body::empty());
    assert_eq!(router.clone().oneshot(request()?).await?.status(), 200);
    running.stop(WITHIN).await;
    assert_eq!(router.oneshot(request()?).await?.status(), 503);
    Ok(())
}
