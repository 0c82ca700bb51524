//! Two processes take charges, and meanwhile add columns to the tables of their handlers.

use std::assert_matches;

use futures_util::{StreamExt as _, stream};
use idem_core::{
    BoxError, Effect, Engine, Fingerprint, Operation, Policy,
    engine::{Answer, Ending},
};
use idem_sqlite::SqliteStore;
use sqlx::AssertSqlSafe;

use super::{LIMIT, Shop, not_found};
use crate::rig::{HOUR, answer, id, inherited};

const CHARGES: u32 = 1000;
const CHARGES_PER_COLUMN: u32 = 40;

async fn charge(store: SqliteStore, mut op: Operation, key: String) -> Result<Ending, BoxError> {
    op.effect("charge", Effect::keyed(HOUR), async |_| Ok(())).await?;
    let step = store.step(&mut op, "reserve", async |tx| {
        let cart = sqlx::query("UPDATE carts SET note = '' RETURNING *").fetch_optional(&mut **tx).await?;
        let again = sqlx::query("SELECT * FROM carts").fetch_optional(&mut **tx).await?;
        Ok(cart.and(again).is_some())
    });
    let is_reserved = step.await?;
    let mut tx = store.begin(op).await?;
    let cart = sqlx::query("SELECT * FROM carts").fetch_optional(&mut *tx).await?;
    let order = sqlx::query("INSERT INTO orders (item) VALUES ($1) RETURNING *").bind(key);
    let order = order.fetch_optional(&mut *tx).await?;
    if !is_reserved || cart.and(order).is_none() {
        return Ok(not_found());
    }
    Ok(tx.complete(answer()).await?.into())
}

async fn serve(store: SqliteStore, process: &str) {
    let store = &store;
    let engine = &Engine::new(store.clone());
    let request = async |number: u32| {
        let key = format!("{process}_{number}");
        if number.is_multiple_of(CHARGES_PER_COLUMN) {
            let table = if number.is_multiple_of(2 * CHARGES_PER_COLUMN) { "carts" } else { "orders" };
            let mut migration = store.pool().begin_with("BEGIN IMMEDIATE").await.unwrap();
            let add = AssertSqlSafe(format!("ALTER TABLE {table} ADD COLUMN {key}"));
            sqlx::query(add).execute(&mut *migration).await.unwrap();
            store.commit(migration).await.unwrap();
        }
        let (id, store) = (id(&key), store.clone());
        let policy = Policy::default().settle_within(LIMIT);
        let ran = engine.run(id, Fingerprint::of("test").finish(), &policy, move |op| charge(store, op, key));
        let ran = ran.await;
        assert_matches!(&ran, Ok(Answer::Executed(response)) if response.status() == 201);
    };
    stream::iter(0..CHARGES).for_each_concurrent(8, request).await;
}

#[tokio::test]
#[ignore = "the other process of the test below"]
async fn other_process() {
    let options = inherited().await.pool().connect_options().as_ref().clone();
    let settings = idem_sqlite::Settings::new().lock_timeout(LIMIT).unwrap();
    serve(SqliteStore::with(options, settings).await.unwrap(), "other").await;
}

#[tokio::test]
async fn every_charge_has_one_order() {
    let Shop { rig, .. } = Shop::new().await;
    let mut other = rig.process("statements::migrations::other_process").spawn().unwrap();
    // The other process ends when its input is closed.
    let _input = other.stdin.take();
    serve(rig.another(LIMIT).await, "this").await;
    assert!(other.wait().await.unwrap().success());
    let columns =
        "(SELECT 1 FROM pragma_table_info('carts') UNION ALL SELECT 1 FROM pragma_table_info('orders'))";
    assert_eq!(rig.count(columns).await, 5 + 50);
    for rows in ["orders", "orders JOIN idempotency_key ON key = item AND status = 'completed'"] {
        assert_eq!(rig.count(rows).await, 2000, "{rows}");
    }
    assert_eq!(rig.count("(SELECT DISTINCT item FROM orders)").await, 2000);
}
