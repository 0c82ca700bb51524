// Generated from the page of this name by ../pages.rs.

async fn log_in(mut op: Operation) -> Result<Reply, Problem> {
    // Sent again if it is not known to have arrived: a second code does no harm.
    op.effect("code", Effect::repeatable(), async |_| Ok(send("Your code is 123456").await?)).await?;
    Ok(op.complete(StoredResponse::json(202, "sent")?).await?.into())
}
