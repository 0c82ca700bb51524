//! Handlers with a single call, whose records resemble others.

use std::time::Duration;

use axum::{Extension, extract::State, http::header::CONTENT_TYPE, response::IntoResponse};
use idem::{Effect, Fault, Operation, Problem, Reply, StoredResponse, engine::EffectName};

use crate::{
    backend::Backend,
    shop::{Member, Shop, Trouble},
};

const A_DAY: Effect = Effect::keyed(Duration::from_hours(24));

/// In the data of 0.1.11, the claim of a key that begins with `first` has carried the start record of its call.
pub(crate) const REQUESTS: [(&str, Trouble); 15] = [
    ("firstcharge-claimed", Trouble::Crash("start")),
    ("firstcharge-in-charge", Trouble::Crash("charge")),
    ("firstmail-claimed", Trouble::Crash("start")),
    ("firstmail-in-doubt", Trouble::Crash("mail")),
    ("settled-completed", Trouble::None),
    ("settled-open", Trouble::Crash("settled")),
    ("settled-timed-out", Trouble::Timeout("settled")),
    ("settled-finished", Trouble::Crash("end")),
    ("settled-finished-and-failed", Trouble::Timeout("end")),
    ("export-not-kept", Trouble::None),
    ("member-in-charge", Trouble::Crash("charge")),
    ("sealedmember-in-charge", Trouble::Crash("charge")),
    ("slow-in-doubt", Trouble::Crash("mail")),
    ("rent-tried", Trouble::None),
    ("rent-given-up", Trouble::Crash("refund")),
];

pub(crate) async fn charge<S: Backend>(op: Operation, State(shop): State<Shop<S>>) -> Result<Reply, Problem> {
    call(op, &shop, "charge", A_DAY).await
}

pub(crate) async fn mail<S: Backend>(op: Operation, State(shop): State<Shop<S>>) -> Result<Reply, Problem> {
    call(op, &shop, "mail", Effect::at_most_once()).await
}

/// Its effect has the name that idem gives to recovery points of its own.
pub(crate) async fn settle<S: Backend>(op: Operation, State(shop): State<Shop<S>>) -> Result<Reply, Problem> {
    call(op, &shop, "settled", A_DAY).await
}

async fn call<S: Backend>(
    mut op: Operation,
    shop: &Shop<S>,
    name: &'static str,
    effect: Effect,
) -> Result<Reply, Problem> {
    shop.reach("start").await.unwrap();
    let result: String = op.effect(name, effect, |key| shop.call(name, key)).await?;
    shop.reach("end").await.map_err(|_| std::io::Error::other("out of order"))?;
    Ok(op.complete(StoredResponse::json(201, &result)?).await?.into())
}

/// Its stored request has version 2, with the member of `store_extension`.
pub(crate) async fn member<S: Backend>(
    mut op: Operation,
    State(shop): State<Shop<S>>,
    Extension(member): Extension<Member>,
) -> Result<Reply, Problem> {
    let charge: String = op.effect("charge", A_DAY, |key| shop.call("charge", key)).await?;
    Ok(op.complete(StoredResponse::json(201, &(member, charge))?).await?.into())
}

/// Its call is always refused. That leaves the note `tried`, and at its age the mark of giving up.
pub(crate) async fn rent<S: Backend>(
    mut op: Operation,
    State(shop): State<Shop<S>>,
) -> Result<Reply, Problem> {
    let minutes = if op.id().key().as_str().ends_with("tried") { 5 } else { 0 };
    op.effect("charge", A_DAY, |key| shop.call("charge", key)).await?;
    let name = EffectName::new("create").give_up_after(Duration::from_mins(minutes), &"no server".to_owned());
    let created = op.effect(name, A_DAY, async |_| Err(Fault::not_done("refused"))).await?;
    let refund = op.effect("refund", A_DAY, |key| shop.call("refund", key)).await?;
    Ok(op.complete(StoredResponse::json(410, &(created, refund))?).await?.into())
}

/// An event stream is never kept.
pub(crate) async fn export<S: Backend>(State(shop): State<Shop<S>>) -> impl IntoResponse {
    shop.note_call("export");
    ([(CONTENT_TYPE, "text/event-stream")], "data: exported\n\n")
}
