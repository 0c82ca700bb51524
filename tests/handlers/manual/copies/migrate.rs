// Generated from the page of this name by ../pages.rs.

async fn charge(
    op: Operation,
    State(store): State<PostgresStore>,
    Json(order): Json<String>,
) -> Result<Reply, Problem> {
    // Delete these lines, and your table, one retention after the change.
    let old = sqlx::query_as("SELECT status, body FROM my_idempotency_key WHERE account = $1 AND key = $2");
    let old = old.bind(op.id().scope().as_str()).bind(op.id().key().as_str());
    if let Some((status, body)) = old.fetch_optional(store.pool()).await? {
        let (status, body): (i32, Vec<u8>) = (status, body);
        let answer = StoredResponse::new(u16::try_from(status)?, body)?;
        let answer = answer.header("content-type", "application/json");
        return Ok(op.complete(answer).await?.into());
    }
    Ok(op.complete(StoredResponse::json(201, &order)?).await?.into()) // your handler
}
