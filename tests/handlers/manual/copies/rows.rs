// Generated from the page of this name by ../pages.rs.

async fn order(
    op: Operation,
    State(store): State<PostgresStore>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let mut tx = store.begin(op).await?;
    let insert = sqlx::query_scalar("INSERT INTO orders (item) VALUES ($1) RETURNING id");
    let id: i64 = insert.bind(&item).fetch_one(&mut *tx).await?;
    tx.emit(Message::json("order.placed", &id)?.ordered_by(id.to_string())?).await?;
    Ok(tx.complete(StoredResponse::json(201, &id)?).await?.into())
}

async fn reserve(op: &mut Operation, store: &PostgresStore, item: String) -> Result<i64, Error> {
    let step = store.step(op, "reserved", async |tx| {
        let insert = sqlx::query_scalar("INSERT INTO reservation (item) VALUES ($1) RETURNING id");
        Ok(insert.bind(&item).fetch_one(&mut **tx).await?)
    });
    step.await
}
