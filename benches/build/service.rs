//! The source of a service whose routes are like the README's `charge`, each with types of its own.
//!
//! Every third route also has a step, and every fourth queues a job. The plain twin makes the same calls and
//! statements, with its framework and sqlx alone. In a template, `NN` is the number of the route.

#[derive(Clone, Copy)]
pub(crate) enum Framework {
    Axum,
    Actix,
}

pub(crate) struct Service {
    pub(crate) framework: Framework,
    pub(crate) routes: usize,
    pub(crate) has_idem: bool,
}

/// The parts that differ between a service with idem and its twin.
struct Parts {
    head: &'static str,
    handler: &'static str,
    step: &'static str,
    emit: &'static str,
    job: &'static str,
    add_job: &'static str,
}

const HEAD: &str = r#"
#![allow(unused)]
use serde::{Deserialize, Serialize};
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Account(u64);
async fn send_mail(charge: &str) -> std::io::Result<()> { Ok(println!("{charge}")) }
"#;

const TYPES: &str = r#"
#[derive(Deserialize)]
struct OrderNN { item: String, centsNN: i64 }
#[derive(Serialize, Deserialize)]
struct ChargeNN { id: String, feeNN: i64 }
async fn charge_cardNN(order: &OrderNN, key: &str) -> std::io::Result<ChargeNN> {
    Ok(serde_json::from_str(&format!("{key} {}", order.centsNN))?)
}
"#;

const RECEIPT: &str = "#[derive(Serialize, Deserialize)] struct ReceiptNN { chargeNN: String }";

const WITH_IDEM: Parts = Parts {
    head: "use idem::prelude::*; type Store = SqliteStore;",
    handler: r#"
async fn routeNN(mut op: Operation, store: State<Store>, Json(order): Json<OrderNN>) -> Result<Reply, Problem> {
    EDIT STEP
    let keyed = Effect::keyed(std::time::Duration::from_hours(6));
    let charge = op.effect("charge", keyed, async |key| Ok(charge_cardNN(&order, &key.hex()).await?)).await?;
    let mut tx = store.begin(op).await?;
    sqlx::query("INSERT INTO ordersNN VALUES ($1, $2)").bind(&order.item).bind(&charge.id).execute(&mut *tx).await?;
    EMIT
    COMPLETE
}"#,
    step: r#"
    let held: u64 = store.step(&mut op, "reserve", async |tx| {
        Ok(sqlx::query("INSERT INTO holds VALUES ($1)").bind(&order.item).execute(&mut **tx).await?.rows_affected())
    }).await?;"#,
    emit: "tx.emit(JOBNN.message(&charge.id, ReceiptNN { chargeNN: charge.id.clone() })?).await?;",
    job: r#"
const JOBNN: JobName<ReceiptNN> = JobName::new("receiptNN");
async fn jobNN(mut op: Operation, _: Store, receipt: ReceiptNN) -> Result<(), BoxError> {
    Ok(op.effect("mail", Effect::repeatable(), async |_| Ok(send_mail(&receipt.chargeNN).await?)).await?)
}"#,
    add_job: "service.job(JOBNN, jobNN);",
};

const PLAIN: Parts = Parts {
    head: "
type Store = sqlx::SqlitePool;
type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Job = std::pin::Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>>;
struct Failure(BoxError);
impl<E: Into<BoxError>> From<E> for Failure { fn from(error: E) -> Self { Self(error.into()) } }",
    handler: r#"
async fn routeNN(store: State<Store>, Json(order): Json<OrderNN>) -> Result<Json<ChargeNN>, Failure> {
    EDIT STEP
    let charge = charge_cardNN(&order, "key").await?;
    let mut tx = store.begin().await?;
    sqlx::query("INSERT INTO ordersNN VALUES ($1, $2)").bind(&order.item).bind(&charge.id).execute(&mut *tx).await?;
    EMIT
    tx.commit().await?;
    Ok(Json(charge))
}"#,
    step: r#"
    let mut tx = store.begin().await?;
    let held = sqlx::query("INSERT INTO holds VALUES ($1)").bind(&order.item).execute(&mut *tx).await?.rows_affected();
    tx.commit().await?;"#,
    emit: r#"
    let receipt = serde_json::to_string(&ReceiptNN { chargeNN: charge.id.clone() })?;
    sqlx::query("INSERT INTO jobs VALUES ($1)").bind(receipt).execute(&mut *tx).await?;"#,
    job: r#"
async fn jobNN(store: Store) -> Result<(), BoxError> {
    let json: String = sqlx::query_scalar("SELECT input FROM jobs").fetch_one(&store).await?;
    Ok(send_mail(&serde_json::from_str::<ReceiptNN>(&json)?.chargeNN).await?)
}"#,
    add_job: "tokio::spawn(Box::pin(jobNN(store.clone())) as Job);",
};

/// A `main` with its imports, and the line that adds a route in it.
struct Main {
    code: &'static str,
    add_route: &'static str,
}

const AXUM_WITH_IDEM: Main = Main {
    code: r#"
use axum::{Extension, Json, Router, extract::State};
#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let store = Store::connect("sqlite://shop.db").await?;
    store.migrate().await?;
    store.check().await?;
    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, store.clone());
    let idem = Idempotency::for_account::<Account>(engine);
    let mut router = Router::new();
    ROUTES JOBS
    service.start();
    let router = router.layer(Extension(Account(42))).with_state(store);
    Ok(axum::serve(tokio::net::TcpListener::bind("127.0.0.1:3000").await?, router).await?)
}"#,
    add_route: r#"router = router.merge(service.route("POST /NN", idem.resumable(routeNN)));"#,
};

const AXUM_PLAIN: Main = Main {
    code: r#"
use axum::{Extension, Json, Router, extract::State, response::{IntoResponse, Response}};
impl IntoResponse for Failure {
    fn into_response(self) -> Response { axum::http::StatusCode::SERVICE_UNAVAILABLE.into_response() }
}
#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let store = Store::connect("sqlite://shop.db").await?;
    let mut router = Router::new();
    ROUTES JOBS
    let router = router.layer(Extension(Account(42))).with_state(store);
    Ok(axum::serve(tokio::net::TcpListener::bind("127.0.0.1:3000").await?, router).await?)
}"#,
    add_route: r#"router = router.route("/NN", axum::routing::post(routeNN));"#,
};

const ACTIX_WITH_IDEM: Main = Main {
    code: r#"
use actix_web::{App, HttpServer, web::{Data as State, Json}};
#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let store = Store::connect("sqlite://shop.db").await?;
    store.migrate().await?;
    store.check().await?;
    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, store.clone());
    let idem = idem::actix::Idempotency::for_account::<Account>(engine);
    let mut routes = Vec::new();
    ROUTES JOBS
    service.start();
    let server = HttpServer::new(move || App::new().service(routes.clone()));
    Ok(server.bind("127.0.0.1:3000")?.run().await?)
}"#,
    add_route: r#"routes.push(service.route("POST /NN", idem.resumable(routeNN)));"#,
};

const ACTIX_PLAIN: Main = Main {
    code: r#"
use actix_web::{App, HttpServer, web::{self, Data as State, Json}};
impl From<Failure> for actix_web::Error {
    fn from(failure: Failure) -> Self { actix_web::error::ErrorServiceUnavailable(failure.0) }
}
#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let store = Store::connect("sqlite://shop.db").await?;
    JOBS
    let server = HttpServer::new(move || {
        let mut app = App::new().app_data(State::new(store.clone()));
        ROUTES
        app
    });
    Ok(server.bind("127.0.0.1:3000")?.run().await?)
}"#,
    add_route: r#"app = app.route("/NN", web::post().to(routeNN));"#,
};

impl Service {
    /// Returns its `main.rs`. Each `version` has another line in the first handler.
    pub(crate) fn source(&self, version: u32) -> String {
        let parts = if self.has_idem { WITH_IDEM } else { PLAIN };
        let main = match (self.framework, self.has_idem) {
            (Framework::Axum, true) => AXUM_WITH_IDEM,
            (Framework::Axum, false) => AXUM_PLAIN,
            (Framework::Actix, true) => ACTIX_WITH_IDEM,
            (Framework::Actix, false) => ACTIX_PLAIN,
        };
        let complete = match self.framework {
            Framework::Axum => "Ok(tx.complete((axum::http::StatusCode::CREATED, Json(charge))).await?)",
            Framework::Actix => "Ok(tx.complete(StoredResponse::json(201, &charge)?).await?.into())",
        };
        let edit = format!("std::hint::black_box(\"version {version}\");");
        let mut items = format!("{HEAD}{}", parts.head);
        let mut routes = String::new();
        let mut jobs = String::new();
        for route in 0..self.routes {
            let numbered = |template: &str| template.replace("NN", &route.to_string()) + "\n";
            let has_step = route % 3 == 2;
            let has_job = route % 4 == 3;
            let handler = parts.handler.replace("EDIT", if route == 0 { &edit } else { "" });
            let handler = handler.replace("STEP", if has_step { parts.step } else { "" });
            let handler = handler.replace("EMIT", if has_job { parts.emit } else { "" });
            let handler = handler.replace("COMPLETE", complete);
            items.extend([TYPES, &handler].map(numbered));
            routes += &numbered(main.add_route);
            if has_job {
                items.extend([RECEIPT, parts.job].map(numbered));
                jobs += &numbered(parts.add_job);
            }
        }
        items + &main.code.replace("ROUTES", &routes).replace("JOBS", &jobs)
    }
}
