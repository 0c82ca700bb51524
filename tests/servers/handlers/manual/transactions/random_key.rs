// The README's handler, with the mistake whose failing test docs/guides/testing.md shows.

async fn wrong_charge(
    mut op: Operation,
    State(store): State<SqliteStore>,
    Json(item): Json<String>,
) -> Result<Reply<Json<String>>, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    // Wrong: each call sends a new UUID, and not the provider key.
    let call = async |_| Ok(charge_card(&item, &Uuid::new_v4().to_string()).await?);
    let charge = op.effect("charge", keyed, call).await?;

    let mut tx = store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1, $2)").bind(&item).bind(&charge).execute(&mut *tx).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}
