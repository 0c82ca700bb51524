//! axum and SeaORM, with an OpenAPI document from utoipa-axum.

use axum::{
    Extension, Json, body::Body, extract::State, handler::Handler as _, http::StatusCode, routing::get,
};
use idem::{BoxError, Idempotency, Problem, Reply, http::OperationSlot, outbox::Message, service::Service};
use sea_orm::{ActiveModelTrait as _, Database, DatabaseConnection, NotSet, Set};
use stacks::drivers::sea_orm::SeaOrm;
use tokio::net::TcpListener;
use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouterExt as _},
    routes,
};

use crate::shop::{ACCOUNT, Account, Shop};

mod order {
    use sea_orm::entity::prelude::*;

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "orders")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub id: i64,
        pub item: String,
        pub charge: String,
    }

    #[derive(Debug, EnumIter, DeriveRelation)]
    pub enum Relation {}

    impl ActiveModelBehavior for ActiveModel {}
}

#[utoipa::path(
    post,
    path = "/charges",
    request_body(content = String, content_type = "application/json"),
    responses((status = 201, description = "The charge", body = String, content_type = "application/json")),
)]
#[axum::debug_handler]
async fn charge(
    op: OperationSlot,
    State((shop, db)): State<(Shop, DatabaseConnection)>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let mut op = op.take()?;
    let charge = shop.charge_card(&mut op).await?;
    let mut tx = shop.store.begin_with(SeaOrm::begin(&db), op).await?;
    order::ActiveModel { id: NotSet, item: Set(item), charge: Set(charge.clone()) }.insert(&tx.0).await?;
    tx.emit(Message::json("order.charged", &charge)?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}

pub async fn serve(shop: Shop, url: &str, listener: TcpListener) -> Result<(), BoxError> {
    let idem = Idempotency::for_account::<Account>(shop.engine.clone()).completable("POST /charges");
    let state = (shop.clone(), Database::connect(url).await?);
    // `Service::route` cannot take a layer. The worker gets this one handler, since a router could lead its
    // request to a handler that is not wrapped.
    let wrapped = charge.layer(idem.layer().resumable()).with_state(state.clone());
    let mut service = Service::new(&shop.engine, &shop.store, ());
    service.worker(|worker| worker.finish("POST /charges", idem.finisher::<Body, _>(wrapped)));
    // Another program publishes the events.
    service.without_relay().start();
    let charges = routes!(charge).layer(idem.layer().resumable());
    let (app, api) = OpenApiRouter::new().routes(charges).split_for_parts();
    let mut api = serde_json::to_value(api)?;
    idem.describe(&mut api, "post", "/charges")?;
    let app = app.route("/openapi.json", get(Json(api))).layer(Extension(ACCOUNT)).with_state(state);
    Ok(axum::serve(listener, app).await?)
}
