// Generated from the page of this name by ../pages.rs.

async fn pay_all(mut op: Operation, Json(payouts): Json<BTreeMap<String, u64>>) -> Result<Reply, Problem> {
    let list = payouts.iter().map(|(payee, &cents)| {
        let name = EffectName::from(format!("pay {payee}")).input(&(payee, cents));
        (name.reference(format!("{cents} cents")), (payee, cents))
    });
    let keyed = Effect::keyed(Duration::from_hours(6));
    let paid = op
        .effects(list, keyed, 8, async |(payee, cents), key| Ok(pay_out(payee, cents, &key.hex()).await?))
        .await?;
    let answer: BTreeMap<_, _> = payouts.keys().zip(paid).collect();
    Ok(op.complete(StoredResponse::json(201, &answer)?).await?.into())
}
