// A point of sale, which voids a charge whose outcome is unknown. `cancel_payment` cancels the payment that was
// sent with this key. If it is too late for that, it returns the payment's id.

async fn pay_at_the_till(mut op: Operation) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let answer = match op.effect("charge", keyed, async |key| Ok(call("charge", &key.hex()).await?)).await {
        Err(error) if error.kind() == ErrorKind::EffectUnknown => {
            match op.void("charge", async |key| Ok(cancel_payment(&key.hex()).await?)).await? {
                Some(charge) => StoredResponse::json(201, &charge)?,
                None => StoredResponse::json(402, "The payment was cancelled. Please try again.")?,
            }
        }
        charge => StoredResponse::json(201, &charge?)?,
    };
    Ok(op.complete(answer).await?.into())
}
