// Generated from the page of this name by ../pages.rs.

async fn accept_payout(
    op: Operation,
    State(store): State<PostgresStore>,
    Json(cents): Json<i64>,
) -> Result<Reply, Problem> {
    let mut tx = store.begin(op).await?;
    let insert = sqlx::query_scalar("INSERT INTO payout (cents) VALUES ($1) RETURNING id");
    let id: i64 = insert.bind(cents).fetch_one(&mut *tx).await?;
    tx.emit(Message::json("payout.requested", &(id, cents))?).await?;
    let answer = StoredResponse::json(202, &id)?.header("location", format!("/payouts/{id}"));
    Ok(tx.complete(answer).await?.into())
}

async fn run_payout(
    engine: &Engine,
    store: PostgresStore,
    message_id: &str,
    payload: &[u8],
) -> Result<bool, BoxError> {
    let (id, cents): (i64, i64) = serde_json::from_slice(payload)?;
    let key = KeyId::new(Scope::new("payout jobs")?, Key::digest(message_id));
    let same = Fingerprint::of("payout jobs").body(payload).finish();
    // As long as the message may be delivered again.
    let policy = Policy::default().retention(Duration::from_hours(14 * 24));
    let work = async move |mut op: Operation| {
        let keyed = Effect::keyed(Duration::from_hours(6));
        let receipt: String = op.effect("pay", keyed, async |key| Ok(pay(cents, &key.hex()).await?)).await?;
        let mut tx = store.begin(op).await?;
        let update = sqlx::query("UPDATE payout SET receipt = $1 WHERE id = $2");
        update.bind(&receipt).bind(id).execute(&mut *tx).await?;
        Ok::<_, BoxError>(tx.complete(StoredResponse::json(200, &receipt)?).await?)
    };
    let answer = engine.run(key, same, &policy, work).await?;
    Ok(matches!(answer, Answer::Executed(_) | Answer::Replayed(_)))
}
