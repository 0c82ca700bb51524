// Generated from the page of this name by ../pages.rs.

async fn consume(engine: &Engine, id: &str, amount: String) -> Result<bool, BoxError> {
    let key = KeyId::new(Scope::new("queue payouts")?, Key::digest(id));
    let same = Fingerprint::of("queue payouts").body(amount.as_bytes()).finish();
    // As long as the broker may deliver a message again.
    let policy = Policy::default().retention(Duration::from_hours(14 * 24));
    let work = async move |mut op: Operation| {
        let keyed = Effect::keyed(Duration::from_hours(6));
        let paid: String = op.effect("payout", keyed, async |key| Ok(pay(&amount, &key.hex()).await?)).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::json(200, &paid)?).await?)
    };
    let answer = engine.run(key, same, &policy, work).await?;
    Ok(matches!(answer, Answer::Executed(_) | Answer::Replayed(_)))
}
