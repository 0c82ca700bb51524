async fn reserve(op: &mut Operation, store: &PostgresStore, item: String) -> Result<i64, Error> {
    store.step(op, "reserved", async |tx| {
        let insert = sqlx::query_scalar("INSERT INTO reservation (item) VALUES ($1) RETURNING id");
        Ok(insert.bind(&item).fetch_one(&mut **tx).await?)
    }).await
}

async fn debit(op: &mut Operation, store: &PostgresStore, account: i64, cents: i64) -> Result<(), Error> {
    store.step(op, "debit", async |tx| {
        let update = sqlx::query("UPDATE balances SET cents = cents - $2 WHERE account = $1 AND cents >= $2");
        if update.bind(account).bind(cents).execute(&mut **tx).await?.rows_affected() == 0 {
            return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The balance is too low").into());
        }
        Ok(())
    }).await
}
