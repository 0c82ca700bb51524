use axum::http::{HeaderMap, Request, StatusCode};
use axum::{Json, Router, extract::Path, routing::get, routing::post};
use idem::BoxError;
use idem::testing::{self, Harness, ProviderError, Quirk, SqliteHarness, Trial, crash_test};
use payments::{App, TABLES, deadline::CANCEL, provider::Provider, wire};
use serde_json::{Value, json};

/// Serves the fake provider over HTTP, so that the mapping of statuses is tested too.
async fn serve(trial: &Trial<SqliteHarness>, bank: testing::Provider) -> Result<Provider, BoxError> {
    let ledger = bank.clone();
    let cancellations = trial.provider("cancellations").without_keys().allow_repeats();
    let created = |id, status| json!({ "id": id, "status": status });
    let find = async move |Path((_, key)): Path<(String, String)>| {
        Json(Value::from_iter(ledger.find(key).map(|id| created(id, "succeeded"))))
    };
    let create = async move |headers: HeaderMap, body: String| {
        let key = headers["idempotency-key"].to_str().unwrap();
        match bank.call(key, body).await {
            Ok(id) => Ok(Json(created(id, "succeeded"))),
            Err(ProviderError::Pending) => Ok(Json(created(bank.find(key).unwrap(), "requires_action"))),
            Err(ProviderError::Declined) => Err(StatusCode::PAYMENT_REQUIRED),
            Err(ProviderError::Rejected) => Err(StatusCode::BAD_REQUEST),
            Err(ProviderError::Refused) => Err(StatusCode::TOO_MANY_REQUESTS),
            Err(_) => Err(StatusCode::INTERNAL_SERVER_ERROR),
        }
    };
    let cancel = async move |Path(id): Path<String>| match cancellations.call(&id, "cancel").await {
        Ok(_) if id == "ch_paid" => Ok(Json(json!({ "id": id, "status": "succeeded" }))),
        Ok(_) => Ok(Json(json!({ "id": id, "status": "canceled" }))),
        Err(_) => Err(StatusCode::INTERNAL_SERVER_ERROR),
    };
    let router = Router::new().route("/{what}", post(create)).route("/{what}/{key}", get(find));
    let router = router.route("/charges/{id}/cancel", post(cancel));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(Provider { http: reqwest::Client::new(), url, webhook_secret: String::new() })
}

/// Sends one request through the trial. Returns its status, and the cents that are paid and not refunded.
async fn send(
    trial: &Trial<SqliteHarness>,
    bank: &testing::Provider,
    (path, body): (&str, Value),
) -> Result<(u16, i64), BoxError> {
    let store = trial.harness().sqlite();
    let payment = "INSERT INTO payments VALUES ('ch_0', 'a', 500, 0, 'paid', 'o0')";
    for sql in [TABLES, "INSERT INTO accounts VALUES ('a', 't')", payment] {
        sqlx::raw_sql(sql).execute(store.pool()).await?;
    }
    let app = App { store: store.clone(), provider: serve(trial, bank.clone()).await? };
    let (router, service) = wire(trial.engine(), app);
    trial.start(service);
    let request = Request::post(path).header("authorization", "Bearer t").header("idempotency-key", "k1");
    let request = request.header("content-type", "application/json").body(body.to_string())?;
    let status = trial.send(&router, &request).await.status().as_u16();
    let left = sqlx::query_scalar("SELECT sum(cents - refunded) FROM payments WHERE state = 'paid'");
    Ok((status, left.fetch_one(store.pool()).await?))
}

#[tokio::test]
async fn a_payment_is_charged_and_booked_once() {
    for (quirk, expected, charges) in [
        (None, (201, 700), 1),
        (Some(Quirk::RejectsRepeats), (201, 700), 1),
        (Some(Quirk::ReplaysErrors), (201, 700), 1),
        (Some(Quirk::Pending), (202, 500), 1),
        (Some(Quirk::Rejects), (402, 500), 0),
    ] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let bank = quirk.into_iter().fold(trial.provider("bank"), testing::Provider::with);
            let request = ("/payments", json!({ "order": "o1", "card": "visa", "cents": 200 }));
            assert_eq!((send(trial, &bank, request).await?, bank.ledger().len()), (expected, charges));
            // A declined order is free for another card.
            let orders = sqlx::query_as("SELECT count(*), count(payment) FROM orders");
            let orders: (u8, u8) = orders.fetch_one(trial.harness().sqlite().pool()).await?;
            assert_eq!([orders.0, orders.1].map(usize::from), [charges; 2]);

            // Only a pending payment has a deadline, at which its order comes free.
            if quirk == Some(Quirk::Pending) {
                assert_eq!(trial.run_queued().await, ["cancel payment"]);
                let orders = sqlx::query("SELECT 1 FROM orders");
                assert!(orders.fetch_all(trial.harness().sqlite().pool()).await?.is_empty());
            }
            assert!(trial.run_queued().await.is_empty());
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_refund_is_made_once_or_released() {
    for (declines, expected) in [(false, (201, 300)), (true, (402, 500))] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let bank = trial.provider("bank").without_keys();
            let bank = if declines { bank.declining() } else { bank };
            assert_eq!(send(trial, &bank, ("/payments/ch_0/refunds", json!(200))).await?, expected);
            assert_eq!(bank.ledger().len(), usize::from(!declines));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn an_abandoned_payment_is_cancelled_and_frees_its_order() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = trial.harness().sqlite();
        let payment = "INSERT INTO payments VALUES ('ch_0', 'a', 500, 0, 'pending', 'o0')";
        for sql in [TABLES, payment, "INSERT INTO orders VALUES ('a', 'o0', 'ch_0')"] {
            sqlx::raw_sql(sql).execute(store.pool()).await?;
        }
        let app = App { store: store.clone(), provider: serve(trial, trial.provider("bank")).await? };
        let (_router, service) = wire(trial.engine(), app);
        let running = trial.start(service);
        trial.run(|| running.job(CANCEL).run("ch_0", "ch_0".to_owned())).await?;

        let rows = sqlx::query_as("SELECT state, (SELECT count(*) FROM orders) FROM payments");
        let (state, orders): (String, u8) = rows.fetch_one(store.pool()).await?;
        assert_eq!(
            (&*state, orders, trial.provider("cancellations").ledger().is_empty()),
            ("failed", 0, false)
        );
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_payment_whose_webhook_is_lost_is_booked_at_its_deadline() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = trial.harness().sqlite();
        let payment = "INSERT INTO payments VALUES ('ch_paid', 'a', 500, 0, 'pending', 'o0')";
        for sql in [TABLES, payment, "INSERT INTO orders VALUES ('a', 'o0', 'ch_paid')"] {
            sqlx::raw_sql(sql).execute(store.pool()).await?;
        }
        let app = App { store: store.clone(), provider: serve(trial, trial.provider("bank")).await? };
        let (_router, service) = wire(trial.engine(), app);
        let running = trial.start(service);
        trial.run(|| running.job(CANCEL).run("ch_paid", "ch_paid".to_owned())).await?;

        let booked = sqlx::query_as("SELECT state, topic FROM payments, idempotency_key_outbox");
        let booked: Vec<(String, String)> = booked.fetch_all(store.pool()).await?;
        assert_eq!(booked, [("paid".into(), "payment.paid".into())]);
        Ok(())
    })
    .await;
}
