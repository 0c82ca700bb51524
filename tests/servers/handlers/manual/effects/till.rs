// "Voiding a call" in docs/guides/handlers.md. `cancel_charge` cancels the charge that was sent with this provider
// key. If it is too late for that, it returns the charge's id.

async fn pay_at_the_till(mut op: Operation) -> Result<Reply, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let charge = match op.effect("charge", keyed, async |key| charge_card(4000, key).await).await {
        Err(error) if error.kind() == ErrorKind::EffectUnknown => {
            op.void("charge", async |key| cancel_charge(key).await).await?
        }
        other => other?,
    };
    let response = match charge {
        Some(charge) => (StatusCode::CREATED, Json(charge)),
        None => (StatusCode::PAYMENT_REQUIRED, Json("Nothing was charged. Please pay again.".to_owned())),
    };
    Ok(op.complete(response).await?)
}
