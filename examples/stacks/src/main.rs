//! One shop on six stacks. See README.md.

mod services {
    pub mod actix_diesel;
    #[cfg(feature = "libpq")]
    pub mod axum_diesel_sync;
    pub mod axum_sea_orm;
    pub mod axum_sqlx08;
    pub mod axum_stripe;
    pub mod tonic_postgres;
}
mod shop;
mod tracer;

use idem::{BoxError, Engine, PostgresStore};
use services::{actix_diesel, axum_sea_orm, axum_sqlx08, axum_stripe, tonic_postgres};
use tokio::net::TcpListener;

const USAGE: &str = "usage: stacks actix-diesel|axum-sea-orm|axum-sqlx08|axum-stripe|tonic-postgres POSTGRES_URL \
    [PROVIDER]; the feature `libpq` adds axum-diesel-sync";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let (stack, url) = arguments.next().zip(arguments.next()).ok_or(USAGE)?;
    tracer::init()?;
    let store = PostgresStore::connect(&url).await?;
    store.migrate().await?;
    store.check().await?;
    let orders = "CREATE TABLE IF NOT EXISTS orders (id bigserial PRIMARY KEY, item text, charge text)";
    sqlx::raw_sql(orders).execute(&sqlx::PgPool::connect(&url).await?).await?;

    let shop = shop::Shop { engine: Engine::new(store.clone()), store, provider: arguments.next() };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    match stack.as_str() {
        "actix-diesel" => actix_diesel::serve(shop, &url, listener).await,
        #[cfg(feature = "libpq")]
        "axum-diesel-sync" => services::axum_diesel_sync::serve(shop, &url, listener).await,
        "axum-sea-orm" => axum_sea_orm::serve(shop, &url, listener).await,
        "axum-sqlx08" => axum_sqlx08::serve(shop, &url, listener).await,
        "axum-stripe" => axum_stripe::serve(shop, listener).await,
        "tonic-postgres" => tonic_postgres::serve(shop, &url, listener).await,
        _ => Err(USAGE.into()),
    }
}
