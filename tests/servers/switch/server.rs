//! The process of one release.

use std::{env, io, time::Duration};

use axum::{
    Extension, Router,
    extract::{Request, State},
    middleware::map_request,
    routing::post,
};
use idem::prelude::*;
use idem_test_kit::{Dialect, TestStore, on_both};
use tokio::{io::AsyncReadExt as _, net::TcpListener};

use crate::{
    app::{self, Account, App, Due},
    bank::BankClient,
    process::{LISTENING, Release, SETTINGS, Settings},
    wiring::{self, RENEWAL},
};

on_both! {
    #[ignore = "the process that is killed"]
    serve
}

/// So long that the worker takes an operation only once the test has moved the time.
pub(super) const GRACE: Duration = Duration::from_hours(1);

/// The name of the test that is the server.
pub(super) fn test_name(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Sqlite => "server::serve::on_sqlite",
        Dialect::Postgres => "server::serve::on_postgres",
    }
}

async fn serve<S: TestStore>() {
    try_to_serve::<S>().await.unwrap();
}

async fn try_to_serve<S: TestStore>() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_max_level(tracing::Level::ERROR).with_writer(io::stderr).init();
    let (release, settings): (Release, Settings) = serde_json::from_str(&env::var(SETTINGS)?)?;
    let store = S::connect(&settings.database).await?;
    let app = App { engine: Engine::new(store.clone()), store, bank: BankClient::at(settings.bank), release };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{LISTENING}{}", listener.local_addr()?);
    let terminated = async { _ = tokio::io::stdin().read_u8().await };
    let with_times = |worker: Worker| worker.grace(GRACE).every(Duration::from_secs(1));

    if release == Release::ByHand {
        let (router, worker) = wiring::by_hand(&app);
        let router = with_controls(router, &app, &RENEWAL.job(&app.engine, app.clone(), app::renew));
        let worker = with_times(worker);
        let running = worker.spawn();
        axum::serve(listener, router).with_graceful_shutdown(terminated).await?;
        running.stop(Duration::from_secs(5)).await;
        app.engine.drain(Duration::from_secs(15)).await;
    } else {
        let (router, mut service) = wiring::service(&app);
        service.worker(with_times);
        let running = service.start();
        let router = with_controls(router, &app, running.job(RENEWAL));
        axum::serve(listener, router).with_graceful_shutdown(terminated).await?;
        running.stop(Duration::from_secs(20)).await;
    }
    Ok(())
}

/// Adds authentication, and the routes with which the test acts on a member's first renewal.
fn with_controls<S: TestStore>(router: Router, app: &App<S>, renewal: &Job<Due, ()>) -> Router {
    let controls = Router::new()
        .route("/cancel", post(cancel::<S>))
        .route("/queue", post(queue::<S>))
        .route("/run", post(run).with_state(renewal.clone()));
    router.merge(controls.with_state(app.clone())).layer(map_request(authenticate))
}

async fn authenticate(mut request: Request) -> Request {
    let member = request.headers().get("authorization").unwrap().to_str().unwrap().to_owned();
    request.extensions_mut().insert(Account(member));
    request
}

async fn cancel<S: TestStore>(
    State(app): State<App<S>>,
    Extension(Account(member)): Extension<Account>,
) -> &'static str {
    RENEWAL.cancel(&app.engine, (member, 1)).await.unwrap().name()
}

async fn queue<S: TestStore>(State(app): State<App<S>>, Extension(Account(member)): Extension<Account>) {
    let mut tx = app.store.pool().begin().await.unwrap();
    app.store.add(&mut tx, app::renewal((member, 1), Duration::ZERO).unwrap()).await;
    app.store.commit(tx).await.unwrap();
}

async fn run(State(renewal): State<Job<Due, ()>>, Extension(Account(member)): Extension<Account>) {
    renewal.run((member.clone(), 1), (member, 1)).await.unwrap();
}
