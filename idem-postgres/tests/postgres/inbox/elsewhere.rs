//! A consumer whose effect is outside the database. The event's id is the key of an operation.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem_core::{
    BoxError, Effect, Engine, Operation, Policy, StoredResponse,
    engine::{Answer, RunError},
};

use crate::rig::{Rig, id, print};

/// Pays through a bank that pays for each request. May crash before it acknowledges the delivery.
async fn consume(
    engine: &Engine,
    payouts: &Arc<AtomicUsize>,
    event: &str,
    crashes: bool,
) -> Result<Answer, RunError<BoxError>> {
    let payouts = Arc::clone(payouts);
    let pay = async move |mut op: Operation| {
        let keyed = Effect::keyed(Duration::from_hours(24));
        let call = async |_key| Ok(payouts.fetch_add(1, Ordering::SeqCst) + 1);
        let receipt: usize = op.effect("payout", keyed, call).await?;
        if crashes {
            return Err("after the bank was paid".into());
        }
        Ok::<_, BoxError>(op.complete(StoredResponse::json(200, &receipt)?).await?)
    };
    engine.run(id(event), print(1), &Policy::default(), pay).await
}

/// If a consumer calls the outside world, its effect happens as often as that of a request, with the event's
/// id as its key.
#[tokio::test]
async fn an_effect_elsewhere_happens_once_with_the_events_id_as_the_key() {
    let rig = Rig::new().await;
    let (engine, payouts) = (Engine::new(rig.store.clone()), Arc::default());
    let crashed = consume(&engine, &payouts, "paid-1", true).await;
    assert_matches!(crashed, Err(RunError::Work(_)));
    let first = consume(&engine, &payouts, "paid-1", false).await;
    assert_matches!(first, Ok(Answer::Executed(_)));
    let again = consume(&engine, &payouts, "paid-1", false).await;
    assert_matches!(again, Ok(Answer::Replayed(_)));
    assert_eq!(payouts.load(Ordering::SeqCst), 1);
}
