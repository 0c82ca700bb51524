//! Keeps an authorisation until a later request captures it, or until a delayed job releases it.

use std::time::{Duration, SystemTime};

use axum::{Json, http::StatusCode};
use idem::{
    BoxError, Delayed, Effect, Error, JobName, Operation, Problem, Reply, SqliteStore, engine::ProviderKey,
};
use uuid::Uuid;

use super::{
    answer::approved,
    provider::{capture, release},
};

pub(crate) const HOLDS: &str = "CREATE TABLE holds (id text PRIMARY KEY, auth text, taken_by text)";
pub(crate) const RELEASE: JobName<String, (), Delayed> =
    JobName::new("release hold").longest_delay(Duration::from_hours(15 * 24));

/// Ends the request, after its effect `authorize` has returned `auth`.
#[expect(clippy::disallowed_methods, reason = "the shop sets its own deadlines")]
pub(crate) async fn keep_hold(op: Operation, store: &SqliteStore, auth: &str) -> Result<Reply, Problem> {
    let mut tx = store.begin(op).await?;
    let id = Uuid::new_v4().to_string();
    sqlx::query("INSERT INTO holds VALUES ($1, $2, NULL)").bind(&id).bind(auth).execute(&mut *tx).await?;
    // This has to come before the authorisation expires at your provider.
    let deadline = SystemTime::now() + Duration::from_hours(6 * 24);
    tx.emit(RELEASE.message_at(&id, id.clone(), deadline)?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(id))).await?)
}

/// Returns the authorisation to the capture or to the release, whichever comes first.
async fn take_hold(
    op: &mut Operation,
    store: &SqliteStore,
    id: &str,
    by: &str,
) -> Result<Option<String>, Error> {
    let take = sqlx::query_scalar(
        "UPDATE holds SET taken_by = $2 WHERE id = $1 AND taken_by IS NULL RETURNING auth",
    );
    store.step(op, "take hold", async |tx| Ok(take.bind(id).bind(by).fetch_optional(&mut **tx).await?)).await
}

/// The work of the job: `service.job(RELEASE, release_hold)`.
pub(crate) async fn release_hold(mut op: Operation, store: SqliteStore, id: String) -> Result<(), BoxError> {
    if let Some(auth) = take_hold(&mut op, &store, &id, "release").await? {
        op.effect("release card", Effect::repeatable(), async |_| Ok(release(&auth).await?)).await?;
    }
    Ok(())
}

/// The route that is called when the car comes back. A real service stores the account with each hold, and
/// first checks that this hold belongs to the caller.
pub(crate) async fn capture_hold(
    mut op: Operation,
    store: SqliteStore,
    id: String,
) -> Result<Reply, Problem> {
    let Some(auth) = take_hold(&mut op, &store, &id, "capture").await? else {
        return Ok(op.complete((StatusCode::CONFLICT, Json("The hold is over"))).await?);
    };
    let keyed = Effect::keyed(Duration::from_hours(6));
    let call = async |key: ProviderKey| Ok(approved(capture(&auth, &key.hex()).await?, &key)?.is_some());
    if op.effect("capture", keyed, call).await? {
        return Ok(op.complete((StatusCode::CREATED, Json("The rental is paid"))).await?);
    }
    op.effect("release card", Effect::repeatable(), async |_| Ok(release(&auth).await?)).await?;
    Ok(op.complete((StatusCode::PAYMENT_REQUIRED, Json("The card was not charged"))).await?)
}
