//! The settings need the owner of the keys. Each handler needs the wrapper for its kind. A handler that promises a `Reply` must
//! commit one.

use axum::{Json, Router, http::StatusCode, routing::post};
use idem::{Engine, Idempotency, Operation, Problem, Reply, Scope, StoredResponse};

pub(crate) fn derives_a_scope_from_the_request(engine: Engine) -> Idempotency {
    #[cfg(misuse)]
    let shared = Idempotency::new(engine.clone()); //~ E0061
    Idempotency::new(engine, |_| Scope::new("the only tenant").ok())
}

pub(crate) fn derives_a_scope_not_text(engine: Engine) -> Idempotency {
    #[cfg(misuse)]
    let text = Idempotency::new(engine.clone(), |_| "the only tenant"); //~ E0308
    Idempotency::new(engine, |_| Scope::new("the only tenant").ok())
}

async fn refund(order: String) -> String {
    order
}

async fn charge(op: Operation, order: String) -> Result<Reply, Problem> {
    #[cfg(misuse)]
    return Ok("charged".into()); //~ E0277
    #[cfg(not(misuse))]
    Ok(op.complete(StoredResponse::new(201, order)?).await?.into())
}

async fn completes_with_its_own_body(op: Operation) -> Result<Reply<Json<u32>>, Problem> {
    #[cfg(misuse)]
    return Ok(op.complete(Json("seven")).await?); //~ E0277
    #[cfg(not(misuse))]
    Ok(op.complete((StatusCode::CREATED, Json(7))).await?)
}

async fn completes_with_a_response(op: Operation) -> Result<Reply, Problem> {
    #[cfg(misuse)]
    return Ok(op.complete((201, Json(7))).await?); //~ E0277
    #[cfg(not(misuse))]
    Ok(op.complete((StatusCode::CREATED, Json(7))).await?)
}

async fn completes_with_json(op: Operation) -> Result<Reply, Problem> {
    #[cfg(misuse)]
    return Ok(op.complete(serde_json::json!(7)).await?); //~ E0277
    #[cfg(not(misuse))]
    Ok(op.complete(Json(serde_json::json!(7))).await?)
}

async fn converts_only_a_stored_response(op: Operation) -> Result<Reply, Problem> {
    #[cfg(misuse)]
    return Ok(op.complete(StoredResponse::json(201, &7)?).await?); //~ E0308
    #[cfg(not(misuse))]
    Ok(op.complete(StoredResponse::json(201, &7)?).await?.into())
}

/// The future of such a handler is `Send` only if `complete` says so itself.
pub(crate) fn completes_with_a_literal(idem: &Idempotency) -> Router {
    const SOLD_OUT: (StatusCode, &str) = (StatusCode::GONE, "Sold out");
    async fn refuse(op: Operation, way: String) -> Result<Reply, Problem> {
        let (sqlite, postgres): (idem::SqliteStore, idem::PostgresStore) = stores();
        Ok(match way.len() {
            0 => op.complete(SOLD_OUT).await?,
            1 => sqlite.begin(op).await?.complete(SOLD_OUT).await?,
            2 => sqlite.write_set(op).complete(SOLD_OUT).await?,
            3 => postgres.begin(op).await?.complete(SOLD_OUT).await?,
            _ => postgres.write_set(op).complete(SOLD_OUT).await?,
        })
    }
    fn stores() -> (idem::SqliteStore, idem::PostgresStore) {
        panic!("compiled, never run")
    }
    Router::new().route("/", post(idem.resumable(refuse)))
}

pub(crate) fn wraps_each_handler_by_its_kind(idem: &Idempotency) -> Router {
    #[cfg(misuse)]
    let records_nothing = post::<_, _, ()>(idem.resumable(refund)); //~ E0277
    #[cfg(misuse)]
    let records = post::<_, _, ()>(idem.at_most_once(charge)); //~ E0277
    Router::new()
        .route("/refunds", post(idem.at_most_once(refund)))
        .route("/charges", post(idem.resumable(charge)))
}

pub(crate) fn puts_layers_around_the_wrapped_handler(idem: &Idempotency) -> Router {
    #[cfg(misuse)]
    let inside =
        post::<_, _, ()>(idem.at_most_once(axum::handler::Handler::layer(refund, axum::Extension(7)))); //~ E0277
    Router::new().route("/refunds", post(idem.at_most_once(refund)).layer(axum::Extension(7)))
}
