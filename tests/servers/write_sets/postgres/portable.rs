//! What holds for write sets on both stores.

use std::time::Duration;

use axum::{Router, routing::post};
use futures_util::{FutureExt as _, future::join_all};
use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, Idempotency, Job, KeyId, Operation, Policy, Problem, Reply,
    Scope, StoredResponse,
    encryption::Keyring,
    error::ErrorKind::{ClaimLost, Invalid, RolledBack},
    outbox::{Cursor, Message, OutboxStore as _, Relay},
    testing::crash_test,
};
use idem_test_kit::name_of;
use sqlx::{Database, Encode, Type, encode::IsNull};

use super::{Harness, Store, harness, store_of};
use idem_test_support::Running;

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
const ORDER: &str = "INSERT INTO orders VALUES ($1)";
const ORDERS: &str = "SELECT item FROM orders ORDER BY item";
const TOPICS: &str = "SELECT topic FROM idempotency_key_outbox ORDER BY topic";
const COMPLETED: &str = "SELECT key FROM idempotency_key WHERE status = 'completed' ORDER BY key";

async fn shop(harness: &Harness) -> Store {
    let store = store_of(harness);
    let tables = "CREATE TABLE orders (item text);
        CREATE TABLE stock (id int, books int CHECK (books >= 0)); INSERT INTO stock VALUES (1, 9), (2, 0)";
    sqlx::raw_sql(tables).execute(store.pool()).await.unwrap();
    store
}

async fn texts(store: &Store, sql: &'static str) -> Vec<String> {
    sqlx::query_scalar(sql).fetch_all(store.pool()).await.unwrap()
}

fn response() -> StoredResponse {
    StoredResponse::new(201, "confidential").unwrap()
}

#[tokio::test]
async fn one_that_fails_or_has_lost_its_key_commits_nothing_and_its_neighbours_do() {
    let harness = harness().await;
    let store = shop(&harness).await;
    let take = "UPDATE stock SET books = books - 1 WHERE id = 1";
    let mut members = Vec::new();
    for (key, sql, end) in [
        ("first", take, Ok(())),
        ("overtaken", take, Err(ClaimLost)),
        ("violates", "UPDATE stock SET books = books - 1 WHERE id = 2", Err(RolledBack)),
        ("none", "DELETE FROM stock WHERE id = 3", Err(RolledBack)),
        ("two", "DELETE FROM stock", Err(RolledBack)),
        ("commits", "DELETE FROM stock WHERE id = 2; COMMIT", Err(RolledBack)),
        ("last", take, Ok(())),
    ] {
        let (running, op) = Running::start(store.clone(), key).await;
        let writes = store.write_set(op).execute(sqlx::query(ORDER).bind(key)).execute_one(sql);
        let writes = writes.emit(Message::json(key, "").unwrap());
        members.push(async move {
            assert_eq!(running.end(writes.complete(response()).await).await, end, "{key}");
        });
    }
    let takeover = sqlx::query("UPDATE idempotency_key SET token = 2 WHERE key = 'overtaken'");
    takeover.execute(store.pool()).await.unwrap();
    join_all(members).await;
    for sql in [ORDERS, TOPICS, COMPLETED] {
        assert_eq!(texts(&store, sql).await, ["first", "last"], "{sql}");
    }
    assert_eq!(texts(&store, "SELECT CAST(books AS text) FROM stock ORDER BY id").await, ["7", "0"]);
}

#[tokio::test]
async fn a_success_after_a_dropped_write_set_ends_nothing() {
    let harness = harness().await;
    let store = shop(&harness).await;
    let own = store.clone();
    let forgetful = async move |op: Operation| {
        drop(own.write_set(op).execute(sqlx::query(ORDER).bind("book")));
        Ok::<_, BoxError>(response())
    };
    let id = KeyId::new(Scope::new(1).unwrap(), "k".parse().unwrap());
    let engine = Engine::new(store.clone());
    assert!(engine.run(id, Fingerprint::of("test").finish(), &Policy::default(), forgetful).await.is_err());
    assert_eq!(texts(&store, COMPLETED).await, [""; 0]);
}

#[tokio::test]
async fn no_refusal_hides_a_charge_whose_write_set_or_step_has_not_committed() {
    let harness = harness().await;
    let store = shop(&harness).await;
    let engine = Engine::new(store.clone());
    for way in ["dropped", "over an open call", "step", "step and refund", "step before the charge"] {
        let (own, refusal) = (store.clone(), StoredResponse::new(409, "no").unwrap());
        let work = async move |mut op: Operation| {
            own.step(&mut op, "reserve", async |_| Ok(())).await?;
            let call =
                async |_| if way == "over an open call" { Err(Fault::unknown("late")) } else { Ok(()) };
            if way != "step before the charge" {
                drop(op.effect("charge", KEYED, call).await);
            }
            match way {
                "dropped" => drop(own.write_set(op).execute(sqlx::query(ORDER).bind("book"))),
                "over an open call" => drop(own.write_set(op).complete(refusal.clone()).await?),
                _ => {
                    own.step(&mut op, "book", async |_| Err::<(), _>("sold out".into())).await.unwrap_err();
                    if way == "step and refund" {
                        op.effect("refund", KEYED, async |_| Ok(())).await?;
                    }
                }
            }
            Ok::<_, BoxError>(refusal)
        };
        let id = KeyId::new(Scope::new(1).unwrap(), way.parse().unwrap());
        drop(engine.run(id, Fingerprint::of("test").finish(), &Policy::default(), work).await);
    }
    assert_eq!(texts(&store, COMPLETED).await, ["step and refund", "step before the charge"]);
}

struct Unencodable;

impl<D: Database> Type<D> for Unencodable
where
    str: Type<D>,
{
    fn type_info() -> D::TypeInfo {
        <str as Type<D>>::type_info()
    }
}

impl<D: Database> Encode<'_, D> for Unencodable {
    fn encode_by_ref(&self, _: &mut D::ArgumentBuffer) -> Result<IsNull, BoxError> {
        Err("it has no stored form".into())
    }
}

#[tokio::test]
async fn a_value_that_cannot_be_encoded_is_invalid() {
    let harness = harness().await;
    let store = shop(&harness).await;
    let (running, op) = Running::start(store.clone(), "k").await;
    let writes = store.write_set(op).execute(sqlx::query(ORDER).bind("book"));
    let writes = writes.execute(sqlx::query(ORDER).bind(Unencodable));
    assert_eq!(running.end(writes.complete(response()).await).await, Err(Invalid));
    assert_eq!(texts(&store, ORDERS).await, [""; 0]);
}

#[tokio::test]
async fn messages_get_the_ids_that_a_transaction_gives_them() {
    let harness = harness().await;
    let store = shop(&harness).await;
    let messages = ["placed", "paid", "placed"].map(|topic| Message::json(topic, "").unwrap());
    let (running, op) = Running::start(store.clone(), "k").await;
    let mut tx = store.begin(op).await.unwrap();
    let ids = tx.emit_all(messages.clone()).await.unwrap();
    let mut writes = store.write_set(tx.rollback().await);
    for message in messages {
        writes = writes.emit(message);
    }
    running.end(writes.complete(response()).await).await.unwrap();
    let stored = texts(&store, "SELECT CAST(id AS text) FROM idempotency_key_outbox ORDER BY seq").await;
    assert_eq!(stored, ids.iter().map(ToString::to_string).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_keyring_seals_the_response_and_the_messages() {
    for is_sealed in [false, true] {
        let harness = harness().await;
        let store = shop(&harness).await;
        let store = if is_sealed { store.__with_keyring(Keyring::new(&[7; 32]).unwrap()) } else { store };
        let (running, op) = Running::start(store.clone(), "k").await;
        let writes = store.write_set(op).emit(Message::json("placed", "confidential").unwrap());
        running.end(writes.complete(response()).await).await.unwrap();
        for sql in ["SELECT response_body FROM idempotency_key", "SELECT payload FROM idempotency_key_outbox"]
        {
            let bytes: Vec<u8> = sqlx::query_scalar(sql).fetch_one(store.pool()).await.unwrap();
            assert_eq!(String::from_utf8_lossy(&bytes).contains("confidential"), !is_sealed, "{sql}");
        }
    }
}

#[tokio::test]
async fn a_queued_job_wakes_the_relay_and_commits_its_result_with_its_row() {
    let harness = harness().await;
    let store = shop(&harness).await;
    let own = store.clone();
    let job = Job::new(&Engine::new(store.clone()), "ship", async move |op: Operation, item: String| {
        Ok(own.write_set(op).execute(sqlx::query(ORDER).bind(&item)).finish(item.len()).await?)
    });
    let mut cursor = Cursor::default();
    store.wait_for_jobs(&mut cursor).await;
    assert!(store.wait_for_jobs(&mut cursor).now_or_never().is_none());

    let (running, op) = Running::start(store.clone(), "k").await;
    let writes = store.write_set(op).emit(name_of(&job).message("parcel", "book".to_owned()).unwrap());
    running.end(writes.complete(response()).await).await.unwrap();
    tokio::time::timeout(Duration::from_mins(1), store.wait_for_jobs(&mut cursor)).await.unwrap();

    assert_eq!(Relay::without_publisher(store.clone()).job(&job).pass().await.unwrap().published, 1);
    assert_eq!(job.run("parcel", "book".to_owned()).await.unwrap(), 4);
    assert_eq!(texts(&store, ORDERS).await, ["book"]);
}

#[tokio::test]
async fn a_charge_survives_every_crash() {
    for effect in [KEYED, KEYED.defer_result()] {
        crash_test(harness().await, async |trial| {
            let store = shop(trial.harness()).await;
            let own = store.clone();
            let bank = trial.provider("bank");
            let charge = async move |mut op: Operation| -> Result<Reply, Problem> {
                let charge =
                    op.effect("charge", effect, async |key| Ok(bank.call(key, "5 EUR").await?)).await?;
                let writes = own.write_set(op).execute(sqlx::query(ORDER).bind(&charge));
                Ok(writes.emit(Message::json("placed", &charge)?).complete(response()).await?.into())
            };
            let idem = Idempotency::new(trial.engine(), |_| Scope::new(42).ok());
            let charge = idem.resumable(charge);
            trial.worker(idem::worker::Worker::new(&store).route("POST /", &charge, ()));
            let app = Router::new().route("/", post(charge));
            let request = http::Request::post("/").header("idempotency-key", "k").body(String::new())?;
            assert_eq!(trial.send(&app, &request).await.status(), 201);
            assert_eq!(trial.provider("bank").ledger(), ["5 EUR"]);
            assert_eq!(texts(&store, ORDERS).await.len(), 1);
            assert_eq!(texts(&store, TOPICS).await, ["placed"]);
            Ok(())
        })
        .await;
    }
}
