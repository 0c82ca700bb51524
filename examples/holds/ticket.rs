//! Holds a seat, authorises the card and captures the amount, in one request.

use std::time::Duration;

use axum::{Json, http::StatusCode};
use idem::{Effect, Fault, Operation, Problem, Reply, SqliteStore, engine::ProviderKey, error::ErrorKind};

use super::{
    answer::approved,
    provider::{authorize, cancel, capture, now, release},
};

pub(crate) const SHOWS: &str = "CREATE TABLE shows (id int PRIMARY KEY, free int)";

pub(crate) async fn buy_a_ticket(mut op: Operation, store: SqliteStore, show: i64) -> Result<Reply, Problem> {
    let add = |seats: i64| {
        sqlx::query("UPDATE shows SET free = free + $2 WHERE id = $1 AND free + $2 >= 0")
            .bind(show)
            .bind(seats)
    };
    let deadline = store
        .step(&mut op, "hold", async |tx| {
            if add(-1).execute(&mut **tx).await?.rows_affected() == 0 {
                return Err(Problem::new(StatusCode::CONFLICT, "Sold out").into());
            }
            Ok(now() + Duration::from_mins(15))
        })
        .await?;

    let keyed = Effect::keyed(Duration::from_hours(6));
    let call = async |key: ProviderKey| {
        if now() > deadline {
            return Err(Fault::not_done("the hold is over"));
        }
        approved(authorize(&key.hex()).await?, &key)
    };
    let authorization = match op.effect("authorize", keyed, call).await {
        Ok(authorization) => Ok(authorization),
        Err(error) if now() > deadline && error.kind() == ErrorKind::EffectNotDone => Ok(None),
        Err(error) if now() > deadline && error.kind() == ErrorKind::EffectUnknown => {
            op.void("authorize", async |key| Ok(cancel(&key.hex()).await?)).await.map(|()| None)
        }
        Err(error) => return Err(error.into()),
    };
    if let Ok(Some(id)) = &authorization {
        let call = async |key: ProviderKey| Ok(approved(capture(id, &key.hex()).await?, &key)?.is_some());
        if op.effect("capture", keyed, call).await? {
            return Ok(op.complete((StatusCode::CREATED, Json("The seat is yours"))).await?);
        }
    }
    // `authorization` holds an error if the void has failed. Release the seat before returning that error, so that
    // the seat comes free while the provider is still down.
    store.step(&mut op, "release", async |tx| Ok(add(1).execute(&mut **tx).await.map(drop)?)).await?;
    if let Some(id) = authorization? {
        op.effect("release card", Effect::repeatable(), async |_| Ok(release(&id).await?)).await?;
    }
    Ok(op.complete((StatusCode::PAYMENT_REQUIRED, Json("The card was not charged"))).await?)
}
