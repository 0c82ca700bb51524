#[derive(Clone)]
struct App {
    store: Store,
    bank: Bank,
}

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// Claims up to 1,000 due rows, pays them, and queues its next part until no row is due. `CLAIM` is in
/// `../batch_of_rows.rs`, for each store. `bank.pay` returns `None` only for a definite refusal.
///
/// Its key and its input are a date, and the number of the part.
const PAY_DUE: JobName<(String, u32)> = JobName::new("pay due");

const BOOK: &str = "UPDATE payouts SET state = $2, transfer = $3 WHERE id = $1";

async fn pay_due(mut op: Operation, app: App, (date, part): (String, u32)) -> Result<(), BoxError> {
    let claim = sqlx::query_as::<_, (String, String, i64)>(CLAIM);
    let rows = app.store.step(&mut op, "claim", async |tx| Ok(claim.fetch_all(&mut **tx).await?)).await?;

    let list = rows.iter().map(|row| (EffectName::from(format!("pay {}", row.0)).reference(&row.0), row));
    let pay = async |(_, payee, cents): &(String, String, i64), key| app.bank.pay(payee, *cents, &key).await;
    let transfers = op.effects(list, KEYED, 8, pay).await?;

    let mut tx = app.store.begin(op).await?;
    for ((id, ..), transfer) in rows.iter().zip(transfers) {
        let state = if transfer.is_some() { "paid" } else { "refused" };
        sqlx::query(BOOK).bind(id).bind(state).bind(transfer).execute(&mut *tx).await?;
    }
    if !rows.is_empty() {
        let next = (date, part + 1);
        tx.emit(PAY_DUE.message(&next, next.clone())?).await?;
    }
    Ok(tx.finish(()).await?)
}
