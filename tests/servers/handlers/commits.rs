//! Handlers with fewer commits: the result goes with the answer, and the mark of a whole handler with the claim.

use axum::{
    Json, Router,
    body::Body,
    extract::{FromRequestParts, State},
    routing::post,
};
use http::{Request, StatusCode, request::Parts};
use idem::{
    Effect, Engine, Idempotency, Operation, PostgresStore, Scope, SqliteStore, StoredResponse,
    testing::{Provider, SqliteHarness, crash_test},
};
use tower::ServiceExt as _;

use crate::rig::{A_DAY, Answer, idem, number, postgres};

const ORDERS: &str = "CREATE TABLE orders (charge text)";

/// The body says how the handler goes.
async fn charge(
    mut op: Operation,
    State((store, bank)): State<(PostgresStore, Option<Provider>)>,
    Json(way): Json<String>,
) -> Answer {
    match &*way {
        "refuses" => return Ok(op.complete(StoredResponse::new(402, "")?).await?.into()),
        "panics" => panic!("before the effect"),
        "records" => drop(op.record("price", 5).await?),
        _ => {}
    }
    let effect = if way == "once" { Effect::at_most_once() } else { A_DAY };
    let call = async |key: idem::engine::ProviderKey| match bank {
        Some(bank) => Ok(bank.call(key.hex(), "5 EUR").await?),
        None => Ok("ch_1".to_owned()),
    };
    let charge: String = op.effect("charge", effect.defer_result(), call).await?;
    let (order, answer) =
        (sqlx::query("INSERT INTO orders VALUES ($1)").bind(&charge), StoredResponse::json(201, &charge)?);
    let completed = match &*way {
        "begins" => {
            let mut tx = store.begin(op).await?;
            order.execute(&mut *tx).await?;
            tx.complete(answer).await
        }
        "alone" => store.write_set(op).execute(order).execute("SELECT").complete(answer).await,
        "fails" => store.write_set(op).execute("DELETE FROM nowhere").complete(answer).await,
        "completes" => op.complete(answer).await,
        _ => store.write_set(op).execute(order).complete(answer).await,
    };
    Ok(completed?.into())
}

fn shop(idem: &Idempotency, store: &PostgresStore, bank: Option<Provider>) -> Router {
    Router::new().route("/", post(idem.resumable(charge))).with_state((store.clone(), bank))
}

fn request(key: &str, body: &str) -> Request<String> {
    Request::post("/")
        .header("idempotency-key", key)
        .header("content-type", "application/json")
        .body(body.to_owned())
        .unwrap()
}

/// The status, the record's number of writes, and its journal.
async fn send(app: &Router, store: &PostgresStore, key: &str, body: &str) -> (u16, i64, String) {
    let status = app.clone().oneshot(request(key, body).map(Body::from)).await.unwrap().status();
    let record = sqlx::query_as(
        "SELECT version, convert_from(coalesce(recovery_data, ''), 'UTF8') FROM idempotency_key WHERE key = $1",
    );
    let (writes, journal) = record.bind(key).fetch_one(store.pool()).await.unwrap();
    (status.as_u16(), writes, journal)
}

#[tokio::test]
async fn a_deferred_result_survives_every_crash() {
    for way in [r#""shares""#, r#""begins""#] {
        crash_test(postgres().await, async |trial| {
            let (store, bank) = (trial.harness().postgres(), trial.provider("bank"));
            sqlx::query(ORDERS).execute(store.pool()).await?;
            let app = shop(&idem(trial), &store, Some(bank.clone()));
            assert_eq!(trial.send(&app, &request("k", way)).await.status(), 201);
            assert_eq!((bank.ledger().len(), number(&store, "SELECT count(*) FROM orders").await), (1, 1));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn every_way_out_leaves_the_result_and_no_open_mark() {
    let harness = postgres().await;
    let store = harness.postgres();
    sqlx::query(ORDERS).execute(store.pool()).await.unwrap();
    let app = shop(
        &Idempotency::new(Engine::new(store.clone()), |_| Scope::new(1).ok()).store_requests(),
        &store,
        None,
    );
    for (way, status, writes, has_result) in [
        ("shares", 201, 3..=4, true), // four if a slow machine makes it go alone
        ("begins", 201, 3..=3, true),
        ("alone", 201, 3..=3, true),
        ("completes", 201, 4..=4, true),
        ("fails", 503, 5..=5, true), // with its error
        ("records", 201, 4..=5, true),
        ("once", 201, 5..=5, true), // with the checkpoint that syncs its claim
        ("refuses", 402, 2..=2, false),
        ("panics", 500, 2..=2, false),
    ] {
        let seen = send(&app, &store, way, &format!("{way:?}")).await;
        assert!(seen.0 == status && writes.contains(&seen.1), "{way}: {seen:?}");
        assert!(seen.2.contains("ch_1") == has_result && !seen.2.contains("open"), "{way}: {seen:?}");
    }
    assert_eq!(
        number(&store, "SELECT count(*) FROM idempotency_key WHERE repeat_until <> 'infinity'").await,
        0
    );
    assert_eq!(send(&app, &store, "corrected", "no JSON").await.0, 400);
    assert_eq!(send(&app, &store, "corrected", r#""shares""#).await.0, 201);
}

/// An extractor that waits if the key says so.
struct Login;

impl FromRequestParts<()> for Login {
    type Rejection = StatusCode;

    async fn from_request_parts(parts: &mut Parts, (): &()) -> Result<Self, StatusCode> {
        if parts.headers.get("idempotency-key").unwrap() == "waits" {
            tokio::task::yield_now().await;
        }
        Ok(Self)
    }
}

#[tokio::test]
async fn at_most_once_is_marked_with_its_claim_until_an_extractor_waits() {
    let harness = postgres().await;
    let store = harness.postgres();
    let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(1).ok()).store_requests();
    let app = Router::new().route("/", post(idem.at_most_once(async |_: Login, _: Json<u8>| "done")));
    let (_, writes, marked) = send(&app, &store, "first", "1").await;
    assert_eq!(writes, 3);
    assert_eq!(send(&app, &store, "second", "1").await, (200, 2, marked.clone()));
    assert_eq!(send(&app, &store, "corrected", "no JSON").await.0, 400);
    assert_eq!(send(&app, &store, "corrected", "1").await.0, 200);
    send(&app, &store, "waits", "1").await;
    assert_eq!(send(&app, &store, "later", "1").await, (200, 3, marked));
}

#[tokio::test]
async fn only_the_claim_of_a_resumable_handler_waits_for_no_disk() {
    let harness = SqliteHarness::new().await.unwrap();
    let store = SqliteStore::connect(harness.url()).await.unwrap();
    let watch = "CREATE TABLE claims (key TEXT, is_synced INT); CREATE TRIGGER claimed AFTER INSERT ON idempotency_key
        BEGIN INSERT INTO claims SELECT new.key, synchronous = 2 FROM pragma_synchronous; END";
    sqlx::raw_sql(watch).execute(store.pool()).await.unwrap();
    let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(1).ok()).store_requests();
    let resumable = async |_: Operation| "done";
    for (key, route) in [
        ("resumable", post(idem.resumable(resumable))),
        ("unseen", post(idem.clone().doubt_unseen().resumable(resumable))),
        ("layer", post(async || "done").layer(idem.layer().resumable())),
        ("once", post(idem.at_most_once(async || "done"))),
        ("repeatable", post(idem.repeatable(async || "done"))),
    ] {
        let response = Router::new().route("/", route).oneshot(request(key, "1").map(Body::from)).await;
        assert_eq!(response.unwrap().status(), 200, "{key}");
    }
    let unsynced = sqlx::query_scalar("SELECT key FROM claims WHERE NOT is_synced");
    let unsynced: Vec<String> = unsynced.fetch_all(store.pool()).await.unwrap();
    assert_eq!(unsynced, ["resumable"]);
}

#[tokio::test]
async fn on_sqlite_a_route_that_runs_at_most_once_keeps_its_own_commit() {
    let harness = SqliteHarness::new().await.unwrap();
    let store = SqliteStore::connect(harness.url()).await.unwrap();
    let watch = "CREATE TABLE claims (checkpoint INT); CREATE TRIGGER claimed AFTER INSERT ON idempotency_key
        BEGIN INSERT INTO claims VALUES (new.checkpoint); END";
    sqlx::raw_sql(watch).execute(store.pool()).await.unwrap();
    let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(1).ok()).store_requests();
    let once = Router::new().route("/", post(idem.at_most_once(async || "done")));
    let again = Router::new().route("/", post(idem.repeatable(async || "done")));
    // A route offers its start record from the second request on.
    for (app, key) in [(&once, "first"), (&once, "second"), (&again, "third")] {
        assert_eq!(app.clone().oneshot(request(key, "1").map(Body::from)).await.unwrap().status(), 200);
    }
    let claims = sqlx::query_scalar("SELECT checkpoint FROM claims ORDER BY rowid");
    let claims: Vec<u8> = claims.fetch_all(store.pool()).await.unwrap();
    assert_eq!(claims, [0, 0, 1]);
}
