//! actix-web and diesel-async.

use actix_web::{
    App, HttpMessage as _, HttpServer,
    dev::Service as _,
    web::{Data, Json},
};
use diesel::ExpressionMethods as _;
use diesel_async::{
    AsyncPgConnection, RunQueryDsl as _,
    pooled_connection::{AsyncDieselConnectionManager, deadpool},
};
use idem::{
    BoxError, Operation, Problem, Reply, StoredResponse, actix::Idempotency, outbox::Message,
    service::Service,
};
use stacks::{drivers::diesel::Diesel, stop};
use tokio::net::TcpListener;

use crate::shop::{ACCOUNT, Account, Shop};

type Pool = deadpool::Pool<AsyncPgConnection>;

diesel::table! {
    orders { id -> BigInt, item -> Text, charge -> Text }
}

async fn charge(
    mut op: Operation,
    state: Data<(Shop, Pool)>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let (shop, pool) = state.get_ref();
    let charge = shop.charge_card(&mut op).await?;
    let mut tx = shop.store.begin_with(Diesel::begin(pool), op).await?;
    let order = (orders::item.eq(&item), orders::charge.eq(&charge));
    diesel::insert_into(orders::table).values(order).execute(&mut tx.0).await?;
    tx.emit(Message::json("order.charged", &charge)?).await?;
    Ok(tx.complete(StoredResponse::json(201, &charge)?).await?.into())
}

pub async fn serve(shop: Shop, url: &str, listener: TcpListener) -> Result<(), BoxError> {
    let pool = Pool::builder(AsyncDieselConnectionManager::new(url)).build()?;
    // Refuses a pool of another database before a request has charged.
    drop(shop.store.transaction_with(Diesel::begin(&pool)).await?);
    let mut service = Service::new(&shop.engine, &shop.store, (shop.clone(), pool));
    let idem = Idempotency::for_account::<Account>(shop.engine);
    let charges = service.route("POST /charges", idem.resumable(charge));
    // Another program publishes the events.
    let running = service.without_relay().start();
    let server = HttpServer::new(move || {
        App::new().service(charges.clone()).wrap_fn(|request, next| {
            request.extensions_mut().insert(ACCOUNT);
            next.call(request)
        })
    });
    let server = server.shutdown_signal(stop::terminated()?).listen(listener.into_std()?)?.run();
    Ok(stop::run(server, running).await?)
}
