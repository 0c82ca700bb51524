// Generated from the page of this name by ../pages.rs.

async fn charge(
    mut op: Operation,
    State(store): State<SqliteStore>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    // The call is recorded before it starts and after it returns. After a crash it is repeated with the same
    // provider key, for as long as the provider remembers keys.
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge: String =
        op.effect("charge", keyed, async |key| Ok(charge_card(&item, &key.hex()).await?)).await?;
    let mut tx = store.begin(op).await?; // your row and the answer are committed together
    sqlx::query("INSERT INTO orders (item, charge) VALUES ($1, $2)")
        .bind(&item).bind(&charge).execute(&mut *tx).await?;
    Ok(tx.complete(StoredResponse::json(201, &charge)?).await?.into())
}
