const PAYOUT: JobName<i64, String> = JobName::new("payout");

async fn accept(op: Operation, State(store): State<SqliteStore>, Json(cents): Json<i64>) -> Result<Reply, Problem> {
    let mut tx = store.begin(op).await?;
    let id = Uuid::new_v4().to_string();
    sqlx::query("INSERT INTO payouts (id, cents) VALUES ($1, $2)").bind(&id).bind(cents).execute(&mut *tx).await?;
    tx.emit(PAYOUT.message(&id, cents)?).await?; // the key and the input, as for `run`
    Ok(tx.complete((StatusCode::ACCEPTED, Json(id))).await?)
}
