// The README's handler, with a deferred result and a write set.

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

async fn charge(
    mut op: Operation,
    State(store): State<PostgresStore>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let charge: String = op
        .effect("charge", KEYED.defer_result(), async |key| Ok(charge_card(&item, &key.hex()).await?))
        .await?;
    let writes = store
        .write_set(op)
        .execute(sqlx::query("INSERT INTO orders (item, charge) VALUES ($1, $2)").bind(&item).bind(&charge))
        .emit(Message::json("order.placed", &item)?);
    Ok(writes.complete((StatusCode::CREATED, Json(charge))).await?)
}
