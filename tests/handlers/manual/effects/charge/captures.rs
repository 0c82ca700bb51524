//! The route that captures a hold, beside the job that releases it and a second capture.

use super::*;

async fn one_hold(store: &SqliteStore) {
    for sql in [HOLDS, "INSERT INTO holds VALUES ('h', 'auth 1', NULL)"] {
        sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    }
}

#[tokio::test]
async fn a_hold_is_captured_or_released_wherever_its_deadline_meets_a_failed_capture() {
    for declines in [false, true] {
        let mut statuses = BTreeSet::new();
        crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            let bank = trial.provider("bank");
            let bank = install(if declines { bank.declining() } else { bank });
            one_hold(&store).await;
            let app = app(trial, &store, |op, store| capture_hold(op, store, "h".to_owned()));
            trial.send_once(&app, &request("{}")).await;
            release_job(&Engine::new(store.clone()), store).run("h", "h".to_owned()).await?;
            let status = trial.send(&app, &request("{}")).await.status().as_u16();
            let expected = if status == 201 { (1, 0) } else { (0, 1) };
            assert_eq!((bank.ledger().len(), RELEASED.take().len()), expected);
            statuses.insert(status);
            Ok(())
        })
        .await;
        assert_eq!(Vec::from_iter(statuses), [if declines { 402 } else { 201 }, 409]);
    }
}

#[tokio::test]
async fn of_two_captures_at_once_only_one_calls_the_provider() {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    one_hold(&store).await;
    let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok());
    let app =
        Router::new().route("/", post(idem.resumable(move |op| capture_hold(op, store, "h".to_owned()))));
    CAPTURES.set(vec![ProviderError::TimedOut; 2]);
    let send = async |key: &str| {
        let mut request = request("{}");
        request.headers_mut().insert("idempotency-key", key.parse().unwrap());
        app.clone().oneshot(request).await.unwrap().status().as_u16()
    };
    let statuses = tokio::join!(send("desk-1"), send("desk-2"));
    assert!(matches!(statuses, (503, 409) | (409, 503)), "{statuses:?}");
    assert_eq!(CAPTURES.take().len(), 1);
}
