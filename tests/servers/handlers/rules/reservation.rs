//! Rule 8: its handler on both stores, and the three wrong forms of that handler.

use axum::{
    Extension, Json, Router,
    extract::{Path, State},
};
use http::{Request, StatusCode};
use idem::{
    prelude::*,
    testing::{Harness as _, PostgresHarness, Provider, Quirk, SqliteHarness, Trial, crash_test},
};
use tower::ServiceExt as _;

use super::{
    calls::{Bank, CHARGE, KEYED, Outcome, classify},
    certain,
};
use crate::rig::{Answer, app, end, rejected, request};

const ORDERS: &str = "
    CREATE TABLE orders (id text PRIMARY KEY, account bigint, cents bigint, state text, charge text);
    INSERT INTO orders VALUES ('ORD-5501', 42, 5000, 'unpaid', NULL)";

const RESERVE: &str = "UPDATE orders SET state = 'reserved'
    WHERE id = $1 AND account = $2 AND state = 'unpaid' RETURNING cents";
const BOOK: &str = "UPDATE orders SET state = 'paid', charge = $2 WHERE id = $1";
const RELEASE: &str = "UPDATE orders SET state = 'unpaid' WHERE id = $1";

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(i64);

fn payment(key: &str) -> Request<String> {
    Request::post("/orders/ORD-5501/payment").header("idempotency-key", key).body(String::new()).unwrap()
}

mod on_sqlite {
    use super::*;

    type Store = SqliteStore;
    type Rig = SqliteHarness;

    async fn harness() -> Rig {
        SqliteHarness::start().await
    }

    fn store_of(trial: &Trial<Rig>) -> Store {
        trial.harness().sqlite()
    }

    include!("reservation/pay.rs");
}

mod on_postgres {
    use super::*;
    use crate::rig::postgres as harness;

    type Store = PostgresStore;
    type Rig = PostgresHarness;

    fn store_of(trial: &Trial<Rig>) -> Store {
        trial.harness().postgres()
    }

    include!("reservation/pay.rs");
}

/// The crash test of a wrong handler has to fail with this failure. `change` is run before the request.
async fn fails<F>(
    failure: &str,
    change: &'static str,
    provider: fn(Provider) -> Provider,
    handler: fn(Operation, SqliteStore, Bank) -> F,
) where
    F: Future<Output = Answer> + Send + 'static,
{
    rejected(SqliteHarness::start().await, failure, async |trial| {
        let store = trial.harness().sqlite();
        for sql in [ORDERS, change] {
            sqlx::raw_sql(sql).execute(store.pool()).await?;
        }
        let state = (store, Bank(provider(trial.provider("bank"))));
        let app = app(trial, &state, move |op, (store, bank)| handler(op, store, bank));
        trial.send(&app, &request("{}")).await;
        Ok(())
    })
    .await;
}

async fn charge(op: &mut Operation, bank: &Bank) -> Result<Outcome, idem::Error> {
    op.effect(CHARGE, KEYED, async |key| classify(bank.charge(key.hex(), 5000).await, &key)).await
}

async fn reserve(op: &mut Operation, store: &SqliteStore) -> Result<u64, idem::Error> {
    let reserve = sqlx::query(RESERVE).bind("ORD-5501").bind(42);
    store.step(op, "reserve", async |tx| Ok(reserve.execute(&mut **tx).await?.rows_affected())).await
}

#[tokio::test]
async fn a_check_after_the_charge_leaves_the_charge_unbooked() {
    const MARK_PAID: &str = "UPDATE orders SET state = 'paid' WHERE id = $1 AND state = 'unpaid'";
    async fn pay(mut op: Operation, store: SqliteStore, bank: Bank) -> Answer {
        let (order, cents) = ("ORD-5501".to_owned(), 5000);
        let call = async |key: ProviderKey| classify(bank.charge(key.hex(), cents).await, &key);
        op.effect(CHARGE, KEYED, call).await?;
        let mut tx = store.begin(op).await?;
        if sqlx::query(MARK_PAID).bind(&order).execute(&mut *tx).await?.rows_affected() == 0 {
            return Err(Problem::new(StatusCode::CONFLICT, "The order is already paid"));
        }
        Ok(tx.complete((StatusCode::CREATED, Json(order))).await?)
    }
    let story = "without a fault; no retry can finish…rolled back";
    fails(story, "UPDATE orders SET state = 'paid'", |bank| bank, pay).await;
}

#[tokio::test]
async fn a_check_before_the_step_meets_its_own_reservation() {
    const IS_UNPAID: &str = "SELECT 1 FROM orders WHERE id = $1 AND state = 'unpaid'";
    async fn pay(mut op: Operation, store: SqliteStore, bank: Bank) -> Answer {
        let order = "ORD-5501".to_owned();
        if sqlx::query(IS_UNPAID).bind(&order).fetch_optional(store.pool()).await?.is_none() {
            return Err(Problem::new(StatusCode::CONFLICT, "The order cannot be paid now"));
        }
        reserve(&mut op, &store).await?;
        charge(&mut op, &bank).await?;
        end(op, 201).await
    }
    fails("…no retry can finish…skipped", "SELECT 1", |bank| bank, pay).await;
}

#[tokio::test]
async fn an_early_return_rolls_the_release_back() {
    async fn pay(mut op: Operation, store: SqliteStore, bank: Bank) -> Answer {
        let order = "ORD-5501".to_owned();
        reserve(&mut op, &store).await?;
        let outcome = charge(&mut op, &bank).await?;
        let mut tx = store.begin(op).await?;
        if matches!(outcome, Outcome::Declined) {
            sqlx::query(RELEASE).bind(&order).execute(&mut *tx).await?;
            return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The card was declined"));
        }
        Ok(tx.complete((StatusCode::CREATED, Json(order))).await?)
    }
    fails("without a fault; no retry can finish…rolled back", "SELECT 1", Provider::declining, pay).await;
}
