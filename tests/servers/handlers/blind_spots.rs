//! Mistakes that none of idem's own writes would show.

use axum::{Router, extract::Path, routing::post};
use idem::{
    Operation, StoredResponse,
    testing::{Harness, Provider, ProviderError, SqliteHarness, Trial, crash_test},
};

use crate::rig::{
    A_DAY, Checked, app, end, exhibit, idem, memory, pay, pays_once, postgres, rejected, request,
};

/// The guard against a second order also skips its ledger line, if the process dies between the two commits.
macro_rules! books_twice {
    ($trial:ident, $store:expr, $is_wrong:ident) => {{
        const ORDER: &str = "INSERT INTO orders VALUES ('a book') ON CONFLICT DO NOTHING";
        const LINE: &str = "INSERT INTO lines VALUES (5)";
        let store = $store;
        sqlx::raw_sql("CREATE TABLE orders (item text UNIQUE); CREATE TABLE lines (euros int)")
            .execute(store.pool())
            .await?;
        let app = app($trial, &store, move |op, store| async move {
            if $is_wrong {
                if sqlx::query(ORDER).execute(store.pool()).await?.rows_affected() > 0 {
                    sqlx::query(LINE).execute(store.pool()).await?;
                }
                return end(op, 201).await;
            }
            // One transaction of the handler's own is correct too.
            let mut tx = store.pool().begin().await?;
            if sqlx::query(ORDER).execute(&mut *tx).await?.rows_affected() > 0 {
                sqlx::query(LINE).execute(&mut *tx).await?;
            }
            tx.commit().await?;
            end(op, 201).await
        });
        $trial.send(&app, &request("{}")).await;
        assert_eq!(sqlx::query("SELECT * FROM lines").fetch_all(store.pool()).await?.len(), 1, "the lines");
        Ok(())
    }};
}

const BETWEEN: &str = "killed after a write to `orders` outside the operation's transactions; …the lines";

#[tokio::test]
async fn two_commits_through_the_pool_of_sqlite() {
    exhibit(SqliteHarness::start, BETWEEN, async |trial, is_wrong| {
        books_twice!(trial, trial.harness().sqlite(), is_wrong)
    })
    .await;
}

#[tokio::test]
async fn two_commits_through_the_pool_of_postgres() {
    exhibit(postgres, BETWEEN, async |trial, is_wrong| {
        books_twice!(trial, trial.harness().postgres(), is_wrong)
    })
    .await;
}

#[tokio::test]
async fn the_rows_of_steps_and_of_the_response_add_one_trial_for_their_table() {
    let faults = async |statement: &'static str| {
        crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            sqlx::raw_sql("CREATE TABLE orders (item)").execute(store.pool()).await?;
            let app = app(trial, &store, move |mut op, store| async move {
                store
                    .step(&mut op, "draft", async |tx| {
                        Ok(sqlx::query(statement).execute(&mut **tx).await.map(drop)?)
                    })
                    .await?;
                let mut tx = store.begin(op).await?;
                sqlx::query(statement).execute(&mut *tx).await?;
                Ok(tx.complete(StoredResponse::new(201, "")?).await?.into())
            });
            trial.send(&app, &request("{}")).await;
            Ok(())
        })
        .await
    };
    assert_eq!(faults("INSERT INTO orders VALUES (1)").await, faults("SELECT 1").await + 1);
}

async fn pays_with(trial: &Trial<impl Harness>, bank: Provider, key: &'static str) -> Checked {
    let app = app(trial, &bank, move |mut op: Operation, bank| async move {
        let key = key.replace('@', op.id().key().as_str());
        op.effect("charge", A_DAY, async |_| Ok(bank.call(key, "5 EUR").await?)).await?;
        end(op, 201).await
    });
    pays_once(trial, &app).await
}

#[tokio::test]
async fn the_clients_key_goes_to_the_provider() {
    for key in ["@", "charge-@", "@:charge"] {
        let story = "without a fault; bank got the client's own key";
        rejected(memory().await, story, async |trial| pays_with(trial, trial.provider("bank"), key).await)
            .await;
        crash_test(memory().await, async |trial| {
            pays_with(trial, trial.provider("bank").for_one_account(), key).await
        })
        .await;
    }
    for key in ["42/@", "merchant-7-@"] {
        crash_test(memory().await, async |trial| pays_with(trial, trial.provider("bank"), key).await).await;
    }
}

#[tokio::test]
async fn the_id_of_an_order_may_be_both_keys() {
    crash_test(memory().await, async |trial| {
        let bank = trial.provider("bank");
        let pay = async move |mut op: Operation, Path(order): Path<String>| {
            op.effect("charge", A_DAY, async |_| Ok(bank.call(order, "5 EUR").await?)).await?;
            end(op, 201).await
        };
        let app: Router = Router::new().route("/orders/{id}", post(idem(trial).resumable(pay)));
        let mut request = request("{}");
        *request.uri_mut() = "/orders/order-42".parse()?;
        assert_eq!(trial.send(&app, &request).await.status(), 201);
        assert_eq!(trial.provider("bank").ledger(), ["5 EUR"]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_decline_goes_through_the_question_mark() {
    exhibit(memory, "without a fault; no retry can finish…declined the call", async |trial, is_wrong| {
        let app = app(trial, &trial.provider("bank").declining(), move |mut op, bank| async move {
            let call = async |key| match bank.call(key, "5 EUR").await {
                Err(ProviderError::Declined) if !is_wrong => Ok(None),
                paid => Ok(Some(paid?)),
            };
            let charge: Option<String> = op.effect("charge", A_DAY, call).await?;
            end(op, if charge.is_some() { 201 } else { 402 }).await
        });
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 402);
        assert_eq!(trial.provider("bank").ledger(), [""; 0]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_price_changes_between_two_runs() {
    exhibit(
        memory,
        "…bank got another input under the same key: \"5 EUR\", then \"7 EUR\"",
        async |trial, is_wrong| {
            let app = app(
                trial,
                &(trial.provider("bank"), trial.changing(5, 7)),
                move |mut op, (bank, price)| async move {
                    let euros = if is_wrong { price() } else { op.record("price", price()).await? };
                    pay(&mut op, "charge", &bank, &format!("{euros} EUR")).await?;
                    end(op, 201).await
                },
            );
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            assert_eq!(trial.provider("bank").ledger().len(), 1);
            Ok(())
        },
    )
    .await;
}
