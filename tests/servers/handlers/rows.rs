//! The gallery: mistakes with rows and transactions.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::{Request, State},
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::post,
};
use http::StatusCode;
use idem::{
    Operation, PostgresStore, Problem, StoredResponse,
    outbox::Message,
    testing::{Harness as _, SqliteHarness},
};
use sqlx::PgTransaction;
use tokio::sync::Mutex;

use crate::rig::{
    Answer, app, charge, end, exhibit, idem, number, pay, pays_once, postgres, request, tables,
};

const ORDERS: &str = "CREATE TABLE orders (item text)";
const INSERT: &str = "INSERT INTO orders VALUES ('a book')";
const COUNT: &str = "SELECT count(*) FROM orders";

#[tokio::test]
async fn a_write_past_the_transaction() {
    exhibit(
        postgres,
        "killed after a write to `orders` outside the operation's transactions; …orders…left: 2",
        async |trial, is_wrong| {
            let store = tables(trial, ORDERS).await;
            let app = app(trial, &store, move |op, store| async move {
                let mut tx = store.begin(op).await?;
                if is_wrong {
                    sqlx::query(INSERT).execute(store.pool()).await?;
                } else {
                    sqlx::query(INSERT).execute(&mut *tx).await?;
                }
                Ok(tx.complete(StoredResponse::new(201, "done")?).await?.into())
            });
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            assert_eq!(number(&store, COUNT).await, 1, "orders");
            Ok(())
        },
    )
    .await;
}

#[tokio::test]
async fn a_check_of_the_balance_before_its_debit() {
    const BALANCE: &str = "SELECT balance FROM wallet";
    let expected = "killed after the commit of the step `debit`; no retry can finish the operation: …`debit`";
    exhibit(postgres, expected, async |trial, is_wrong| {
        let store = tables(trial, "CREATE TABLE wallet AS SELECT 5::bigint AS balance").await;
        let app =
            app(trial, &(store.clone(), trial.provider("bank")), move |mut op, (store, bank)| async move {
                let enough = number(&store, BALANCE).await >= 5;
                let enough = if is_wrong { enough } else { op.record("enough", enough).await? };
                if !enough {
                    return end(op, 402).await;
                }
                let debit = store.step(&mut op, "debit", async |tx| {
                    sqlx::query("UPDATE wallet SET balance = balance - 5").execute(&mut **tx).await?;
                    Ok(())
                });
                debit.await?;
                charge(op, bank).await
            });
        pays_once(trial, &app).await?;
        assert_eq!(number(&store, BALANCE).await, 0);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_transaction_of_a_middleware() {
    type Shared = Arc<Mutex<Option<PgTransaction<'static>>>>;

    async fn transaction(State(store): State<PostgresStore>, mut request: Request, next: Next) -> Response {
        let shared: Shared = Arc::new(Mutex::new(store.pool().begin().await.ok()));
        request.extensions_mut().insert(Arc::clone(&shared));
        let response = next.run(request).await;
        if let Some(tx) = shared.lock().await.take().filter(|_| response.status().is_success()) {
            tx.commit().await.unwrap();
        }
        response
    }

    exhibit(postgres, "the client hung up after the claim; …orders…left: 0", async |trial, is_wrong| {
        let order = move |op: Operation,
                          State(store): State<PostgresStore>,
                          Extension(shared): Extension<Shared>| async move {
            let mut shared = shared.lock().await;
            if is_wrong {
                sqlx::query(INSERT).execute(&mut **shared.as_mut().unwrap()).await?;
                return end(op, 201).await;
            }
            let mut tx = store.begin_in(shared.take().unwrap(), op).await?;
            sqlx::query(INSERT).execute(&mut *tx).await?;
            Answer::Ok(tx.complete(StoredResponse::new(201, "done")?).await?.into())
        };
        let store = tables(trial, ORDERS).await;
        let route = post(idem(trial).resumable(order)).layer(from_fn_with_state(store.clone(), transaction));
        let app: Router = Router::new().route("/", route).with_state(store.clone());
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
        assert_eq!(number(&store, COUNT).await, 1, "orders");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_operation_that_moves_into_a_task() {
    exhibit(
        postgres,
        "without a fault; no retry…`Operation` lives on elsewhere",
        async |trial, is_wrong| {
            let (store, bank) = (trial.harness().postgres(), trial.provider("bank"));
            let state = (store.clone(), bank.clone());
            let accept = move |op: Operation| async move {
                let (store, bank) = state;
                if is_wrong {
                    tokio::spawn(charge(op, bank));
                } else {
                    let mut tx = store.begin(op).await?;
                    tx.emit(Message::json("payout.accepted", "5 EUR")?).await?;
                    drop(tx.complete(StoredResponse::new(202, "")?).await?);
                }
                Ok::<_, Problem>(StatusCode::ACCEPTED)
            };
            let app: Router = Router::new().route("/", post(idem(trial).resumable(accept)));
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 202);
            let queued = number(&store, "SELECT count(*) FROM idempotency_key_outbox").await;
            assert_eq!(usize::try_from(queued)? + bank.ledger().len(), 1, "paid or queued");
            Ok(())
        },
    )
    .await;
}

#[tokio::test]
async fn a_refusal_after_the_charge_without_a_refund() {
    exhibit(postgres, "without a fault; no retry can finish…rolled back", async |trial, is_wrong| {
        let store =
            tables(trial, "CREATE TABLE orders (item text UNIQUE); INSERT INTO orders VALUES ('a book')")
                .await;
        let bank = trial.provider("bank");
        let app = app(trial, &(store, bank.clone()), move |mut op, (store, bank)| async move {
            let sold = Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Sold");
            pay(&mut op, "charge", &bank, "5 EUR").await?;
            if is_wrong {
                let mut tx = store.begin(op).await?;
                sqlx::query(INSERT).execute(&mut *tx).await.map_err(|_| sold)?;
                return Ok(tx.complete(StoredResponse::new(201, "done")?).await?.into());
            }
            let is_ordered = store.step(&mut op, "order", async |tx| {
                let insert = sqlx::query("INSERT INTO orders VALUES ('a book') ON CONFLICT DO NOTHING");
                Ok(insert.execute(&mut **tx).await?.rows_affected() == 1)
            });
            if is_ordered.await? {
                return end(op, 201).await;
            }
            pay(&mut op, "refund", &bank, "-5 EUR").await?;
            Err(sold)
        });
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 422);
        assert_eq!(bank.ledger(), ["5 EUR", "-5 EUR"], "refused, and not refunded");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_refund_that_is_decided_in_the_final_transaction() {
    let story = "…no retry can finish the operation: `refund`…decide in a step";
    // It passes as long as the seat stays taken.
    exhibit(SqliteHarness::start, story, async |trial, comes_free| {
        let state = (trial.harness().sqlite(), trial.provider("bank"), trial.changing(true, !comes_free));
        let app = app(trial, &state, async |mut op, (store, bank, is_taken)| {
            pay(&mut op, "charge", &bank, "charge").await?;
            let tx = store.begin(op).await?;
            if !is_taken() {
                return Ok(tx.complete(StoredResponse::new(201, "booked")?).await?.into());
            }
            let mut op = tx.rollback().await;
            pay(&mut op, "refund", &bank, "refund").await?;
            end(op, 409).await
        });
        let has_seat = trial.send(&app, &request("{}")).await.status() == 201;
        assert_eq!(state.1.ledger().join(", "), if has_seat { "charge" } else { "charge, refund" });
        Ok(())
    })
    .await;
}
