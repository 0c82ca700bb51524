//! A service that puts a marker into every field of a record, a decision and a message.

use std::time::Duration;

use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, StoredResponse,
    admin::{Decided, Decision},
    engine::{Answer, EffectName},
    outbox::{MemoryPublisher, Message, Relay},
    store::StoredRequest,
};
use idem_test_kit::{OperationTx as _, TestStore};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    /// Its journal is stored in parts.
    Long,
    /// It fails before any effect, and keeps its request.
    Failed,
    Doubt,
    /// An operator answers it.
    Decided,
}

/// Each text is `marker` and the name of its field.
pub(crate) async fn order(
    store: &impl TestStore,
    id: KeyId,
    kind: Kind,
    marker: &'static str,
) -> Option<Answer> {
    let (shop, text) = (store.clone(), move |field: &str| format!("{marker} {field}"));
    let work = async move |mut op: Operation| -> Result<_, BoxError> {
        if kind == Kind::Failed {
            return Err(text("failure").into());
        }
        let charge = EffectName::new("charge").reference(text("reference"));
        let is_lost = matches!(kind, Kind::Doubt | Kind::Decided);
        let call =
            async |_| if is_lost { Err(std::io::Error::other(text("error")))? } else { Ok(text("result")) };
        op.effect(charge, Effect::at_most_once(), call).await?;
        for number in 0..if kind == Kind::Long { 40 } else { 0 } {
            op.record(format!("value {number}"), text("part").repeat(20)).await?;
        }
        let mut tx = shop.begin(op).await?;
        let message = Message::json("ordered", &text("payload"))?.header("note", text("message header"))?;
        tx.emit(message.ordered_by(text("order key"))?).await?;
        Ok(tx.complete(StoredResponse::json(201, &text("answer"))?.header("link", text("header"))).await?)
    };
    let engine = Engine::new(store.clone());
    let run = engine.prepare(id.clone(), Fingerprint::of("order").finish(), &Policy::default());
    let answer =
        run.store_request(StoredRequest::new(text("route"), text("request")).unwrap()).run(work).await;
    if kind == Kind::Decided && answer.is_err() {
        let (seen, decided) =
            (store.find(&id).await.unwrap().unwrap(), Decided::new(text("by"), text("reason")).unwrap());
        let decision = Decision::Complete(StoredResponse::new(201, text("decided answer")).unwrap());
        store.resolve(&seen, &decision, &decided, Policy::RETENTION).await.unwrap();
    }
    answer.ok()
}

/// Publishes all messages, and returns their ids in that order.
pub(crate) async fn publish(store: &impl TestStore) -> Vec<String> {
    let (broker, mut messages) = MemoryPublisher::bounded(100_000);
    let relay = Relay::new(store.clone(), broker).keep(Duration::from_hours(1));
    while relay.pass().await.unwrap().published > 0 {}
    std::iter::from_fn(|| messages.try_recv().ok()).map(|message| message.id().to_string()).collect()
}

/// Returns whether the event is new.
pub(crate) async fn deliver(store: &impl TestStore, event: &str) -> bool {
    let mut tx = store.pool().begin().await.unwrap();
    let is_new = store.once(&mut tx, "shipping", event).await;
    store.commit(tx).await.unwrap();
    is_new
}

/// The kind of the order with this number.
pub(crate) fn kind(number: usize) -> Kind {
    match number % 50 {
        7 => Kind::Long,
        8 | 20 => Kind::Failed,
        9 => Kind::Decided,
        _ => Kind::Plain,
    }
}
