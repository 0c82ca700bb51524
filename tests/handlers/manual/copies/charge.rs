// Generated from the page of this name by ../pages.rs.

enum ChargeError {
    Declined,
    NotSent(io::Error),
    Unknown(io::Error),
}

async fn charge(mut op: Operation, Json(order): Json<String>) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge: Option<String> = op
        .effect("charge", keyed, async |key| match charge_card(&order, &key.hex()).await {
            Ok(id) => Ok(Some(id)),
            Err(ChargeError::Declined) => Ok(None), // a definite answer is a result
            Err(ChargeError::NotSent(error)) => Err(Fault::not_done(error)), // the next request calls again
            Err(ChargeError::Unknown(error)) => Err(error.into()), // the card may have been charged
        })
        .await?;
    let answer = match charge {
        Some(id) => StoredResponse::json(201, &id)?,
        None => StoredResponse::json(402, "The card was declined.")?,
    };
    Ok(op.complete(answer).await?.into())
}

async fn buy(mut op: Operation, Json(item): Json<String>) -> Result<Reply, Problem> {
    let cents = op.record("price", price_of(&item).await?).await?;
    let name = EffectName::new("charge").input(&cents).reference(format!("{item}, {cents} cents"));
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge: String =
        op.effect(name, keyed, async |key| Ok(charge_cents(cents, &key.hex()).await?)).await?;
    Ok(op.complete(StoredResponse::json(201, &charge)?).await?.into())
}

async fn buy_a_seat(mut op: Operation) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge: String = op.effect("charge", keyed, async |key| Ok(call("charge", &key.hex()).await?)).await?;
    // Once the refund has begun, a retry must finish it, even if a seat has come free.
    if op.record("sold out", is_sold_out().await?).await? {
        let _refund: String =
            op.effect("refund", keyed, async |key| Ok(call("refund", &key.hex()).await?)).await?;
        let answer = StoredResponse::json(409, "Sold out. Your card was refunded.")?;
        return Ok(op.complete(answer).await?.into());
    }
    Ok(op.complete(StoredResponse::json(201, &charge)?).await?.into())
}
