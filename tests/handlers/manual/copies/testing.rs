// Generated from the page of this name by ../pages.rs.

async fn buy_a_book(trial: &Trial<SqliteHarness>) -> Result<(), BoxError> {
    let (store, bank) = (trial.harness().sqlite(), trial.provider("bank"));
    sqlx::query("CREATE TABLE orders (item text, charge text)").execute(store.pool()).await?;
    let app = shop(trial.engine(), store.clone(), bank.clone());
    let request = Request::post("/charges").header("idempotency-key", "order-42");
    let request = request.header("content-type", "application/json").body(r#""a book""#.to_owned())?;
    assert_eq!(trial.send(&app, &request).await.status(), 201);
    assert_eq!(bank.ledger(), ["a book"]);
    assert_eq!(sqlx::query("SELECT 1 FROM orders").fetch_all(store.pool()).await?.len(), 1);
    Ok(())
}

async fn deploy(trial: &Trial<impl Harness>, old: &Router, new: &Router, request: &Request<String>) {
    trial.send_once(old, request).await;
    assert_eq!(trial.send(new, request).await.status(), 201);
}
