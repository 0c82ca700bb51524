//! The service of `idem-http/src/actix.md` compiles before and after its changes.

#![expect(dead_code, reason = "it is only compiled")]

use actix_web::{App, HttpResponse, HttpServer, error::ErrorInternalServerError, web};
use diesel::sql_types::Text;
use diesel_async::{AsyncPgConnection, RunQueryDsl as _};
use stacks::drivers::diesel as adapter;

type Pool = diesel_async::pooled_connection::deadpool::Pool<AsyncPgConnection>;

fn random_key() -> String {
    format!("{:?}", std::time::SystemTime::now())
}

async fn charge_card(_item: &str, key: &str) -> std::io::Result<String> {
    Ok(format!("ch_{key}"))
}

async fn insert_order(conn: &mut AsyncPgConnection, item: &str, charge: &str) -> diesel::QueryResult<usize> {
    let insert = diesel::sql_query("INSERT INTO orders (item, charge) VALUES ($1, $2)");
    insert.bind::<Text, _>(item).bind::<Text, _>(charge).execute(conn).await
}

#[expect(unused_variables, reason = "only the store needs the URL")]
mod before {
    use super::*;
    include!(concat!(env!("OUT_DIR"), "/before.rs"));
}

mod after {
    use super::*;
    include!(concat!(env!("OUT_DIR"), "/after.rs"));
}
