//! Handlers with a single call, whose records resemble others.

use std::time::Duration;

use axum::{extract::State, http::header::CONTENT_TYPE, response::IntoResponse};
use idem::{Effect, Operation, Problem, Reply, StoredResponse};

use crate::{
    backend::Backend,
    shop::{Shop, Trouble},
};

const A_DAY: Effect = Effect::keyed(Duration::from_hours(24));

/// In the data of 0.1.11, the claim of a key that begins with `first` has carried the start record of its call.
pub(crate) const REQUESTS: [(&str, Trouble); 10] = [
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

/// An event stream is never kept.
pub(crate) async fn export<S: Backend>(State(shop): State<Shop<S>>) -> impl IntoResponse {
    shop.note_call("export");
    ([(CONTENT_TYPE, "text/event-stream")], "data: exported\n\n")
}
