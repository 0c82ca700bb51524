//! Loops over rows that run a job for each, statements that fail, and what reconciliation has found.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::SeqCst},
};

use axum::{Router, http::HeaderMap, routing::post};
use idem::{
    Effect, Idempotency, Job, Operation, PostgresStore, Scope, SqliteStore, StoredResponse,
    engine::EffectName,
    testing::{Harness, PostgresHarness, Provider, SqliteHarness, Trial},
    worker::{Finding, Worker},
};

use crate::rig::{
    A_DAY, Checked, app, end, exhibit, memory, number, pay, postgres, rejected, request, tables,
};

fn payouts(trial: &Trial<impl Harness>, bank: &Provider) -> Job<(u32, u32), String> {
    let bank = bank.clone();
    Job::new(&trial.engine(), "payout", async move |mut op: Operation, (row, cents): (u32, u32)| {
        Ok(pay(&mut op, "pay", &bank, &format!("{cents} to {row}")).await?)
    })
}

#[tokio::test]
async fn a_key_that_is_not_taken_from_the_row_is_caught() {
    exhibit(memory, "…take its key from the row alone", async |trial, is_wrong| {
        let (bank, runs) = (trial.provider("bank"), AtomicU32::new(0));
        let job = payouts(trial, &bank);
        let all = async || {
            let day = if is_wrong { runs.fetch_add(1, SeqCst) } else { 0 };
            for row in 0..3 {
                job.run((row, day), (row, 5)).await?;
            }
            Ok::<_, idem::JobError>(())
        };
        trial.run(all).await?;
        assert_eq!(bank.ledger(), ["5 to 0", "5 to 1", "5 to 2"]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_row_that_leaves_the_query_or_changes_its_price_needs_the_worker() {
    for (later_rows, later_price) in [(1, 5), (2, 7)] {
        exhibit(memory, "…no retry can finish the operation…`Worker::job`", async |trial, is_wrong| {
            let (bank, query) = (trial.provider("bank"), trial.changing((2, 5), (later_rows, later_price)));
            let job = payouts(trial, &bank);
            if !is_wrong {
                trial.worker(Worker::new(&trial.harness().store()).job(&job));
            }
            let all = async || {
                let (rows, cents) = query();
                for row in 0..rows {
                    drop(job.run(row, (row, cents)).await);
                }
            };
            trial.run(all).await;
            let paid = |row| bank.ledger().iter().filter(|it| it.ends_with(row)).count();
            assert!(paid("0") == 1 && (paid("1") == 1 || (paid("1") == 0 && later_rows == 1)));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_row_may_come_due_again_under_its_next_number() {
    for earns in [false, true] {
        idem::testing::crash_test(memory().await, async |trial: &Trial<_>| -> Checked {
            let bank = if earns { trial.provider("bank") } else { trial.provider("bank").declining() };
            // The row counts a number once its job has ended.
            let (number, own) = (AtomicU32::new(0), bank.clone());
            let job = Job::new(&trial.engine(), "payout", async move |mut op: Operation, number: u32| {
                let call = async |key| match own.call(key, number).await {
                    Err(idem::testing::ProviderError::Declined) => Ok(false),
                    paid => Ok(paid.map(|_| true)?),
                };
                Ok(op.effect("pay", A_DAY, call).await?)
            });
            let due = async || {
                let seen = number.load(SeqCst);
                if job.run(seen, seen).await.is_ok() {
                    number.store(seen + 1, SeqCst);
                }
            };
            trial.run(due).await;
            assert_eq!(bank.ledger().len(), if earns { number.load(SeqCst) as usize } else { 0 });
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn the_story_names_what_the_worker_lacks() {
    rejected(
        memory().await,
        "without a fault…the worker's request lacks…`restore`",
        async |trial| -> Checked {
            let bank = trial.provider("bank");
            let idem = Idempotency::recommended(trial.engine(), |_| Scope::new(42).ok());
            let handler = idem.resumable(async move |mut op: Operation, _: axum::Extension<u8>| {
                pay(&mut op, "charge", &bank, "5").await?;
                end(op, 201).await
            });
            trial.worker(Worker::new(&trial.harness().store()).route("POST /", &handler, ()));
            trial
                .send(&Router::new().route("/", post(handler)).layer(axum::Extension(1_u8)), &request(""))
                .await;
            Ok(())
        },
    )
    .await;
}

macro_rules! books {
    ($op:ident, $store:ident, $bank:ident, $is_wrong:ident) => {{
        pay(&mut $op, "charge", &$bank, "5").await?;
        let mut tx = $store.begin($op).await?;
        match sqlx::query("INSERT INTO orders VALUES (1)").execute(&mut *tx).await {
            Err(_) if $is_wrong => return end(tx.rollback().await, 409).await,
            inserted => inserted?,
        };
        Ok(tx.complete(StoredResponse::new(201, "")?).await?.into())
    }};
}

#[tokio::test]
async fn a_refusal_after_a_failed_statement_is_caught() {
    let expected = "a write of the handler to `orders` failed…409";
    exhibit(
        async || SqliteHarness::start().await,
        expected,
        async |trial, is_wrong| {
            let (store, bank) = (trial.harness().sqlite(), trial.provider("bank"));
            sqlx::query("CREATE TABLE orders (id int)").execute(store.pool()).await?;
            let handler = move |mut op: Operation, (store, bank): (SqliteStore, Provider)| async move {
                books!(op, store, bank, is_wrong)
            };
            assert_eq!(
                trial.send(&app(trial, &(store.clone(), bank), handler), &request("")).await.status(),
                201
            );
            Ok(())
        },
    )
    .await;
    exhibit(postgres, expected, async |trial: &Trial<PostgresHarness>, is_wrong| {
        let (store, bank) = (tables(trial, "CREATE TABLE orders (id int)").await, trial.provider("bank"));
        let handler = move |mut op: Operation, (store, bank): (PostgresStore, Provider)| async move {
            books!(op, store, bank, is_wrong)
        };
        assert_eq!(
            trial.send(&app(trial, &(store.clone(), bank), handler), &request("")).await.status(),
            201
        );
        assert_eq!(number(&store, "SELECT count(*) FROM orders").await, 1);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn the_story_of_a_wrong_reconciliation_has_its_finding() {
    let expected = "…bank did \"5\" twice: reconciliation found that `wire` did not happen";
    let story = rejected(memory().await, expected, async |trial| -> Checked {
        let bank = trial.provider("bank").without_keys();
        let never = async |_| Ok(Finding::<String>::DidNotHappen);
        trial.worker(Worker::new(&trial.harness().store()).reconcile(EffectName::new("wire"), never));
        let app = app(trial, &bank, |mut op: Operation, bank: Provider| async move {
            op.effect("wire", Effect::at_most_once(), async |key| Ok(bank.call(key, "5").await?)).await?;
            end(op, 201).await
        });
        trial.send(&app, &request("")).await;
        Ok(())
    });
    assert!(story.await.contains("    reconciliation has found that `wire` did not happen\n"));
}

#[tokio::test]
async fn a_short_scope_does_not_hide_the_clients_key() {
    exhibit(memory, "without a fault; bank got the client's own key", async |trial, is_wrong| {
        let bank = Arc::new(trial.provider(if is_wrong { "bank" } else { "bank_a" }));
        let handler = async move |mut op: Operation, headers: HeaderMap| {
            let key = headers["idempotency-key"].to_str().unwrap();
            op.effect("charge", A_DAY, async |_| Ok(bank.call(key, "5").await?)).await?;
            end(op, 201).await
        };
        let idem = Idempotency::new(trial.engine(), |_| Scope::new("a").ok()).store_requests();
        trial.send(&Router::new().route("/", post(idem.resumable(handler))), &request("")).await;
        Ok(())
    })
    .await;
}
