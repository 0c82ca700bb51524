//! Log lines name a record by its digest and contain no secret.
//!
//! There is one test, in a process of its own, because log calls of other threads decide which lines a process keeps.

use std::{
    assert_matches, io,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, MemoryStore, Operation, Policy, Scope, StoredResponse,
    client::{Client, Draft, Key, SendError, Sender, SqliteJournal, retry::Failed},
    conformance::{Call, Faulty},
    error::StoreErrorKind,
    store::StoredRequest,
    worker::{Handler, Worker},
};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("no panic while logging").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn logs_name_records_by_digest_and_hold_no_secret() {
    let log = Log::default();
    let writer = log.clone();
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_writer(move || writer.clone())
        .with_ansi(false)
        .init();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("builds");
    runtime.block_on(decide_everything()).expect("it runs");
    runtime.block_on(wait_for_a_takeover()).expect("it runs");
    runtime.block_on(change_the_types_of_a_job()).expect("it runs");
    runtime.block_on(miswire_a_worker()).expect("it runs");
    runtime.block_on(ask_for_everything()).expect("it runs");
    runtime.block_on(redirect_after_forms()).expect("it runs");

    let log = String::from_utf8(log.0.lock().expect("no panic while logging").clone()).expect("text");
    assert_eq!(log.matches("a success is not kept").count(), 2, "once for each route");
    let waited = log.lines().find(|line| line.contains("outcome=\"in_progress\" outcome="));
    assert_eq!(waited, None, "a span has its outcome once");
    for line in [
        "idem{key=",
        "took over the operation from an earlier run",
        "the key was used for a different request",
        "the claim is lost; another owner may have the key",
        "panicked",
        "in doubt",
        "a call of the store failed",
        "rolled back after an effect or a step, which stays done",
        "after=\"charge\"",
        "for a route, use `Idempotency::for_account` and `Service::route`",
        "a stuck operation could not be settled",
        r#"route="POST /shows/{show}" worker_routes=["POST /shows/{id}"]"#,
        "this handler stores no requests",
        "is not read back from JSON unchanged",
        "so it waits for a release that reads it",
        "answered key=Key(",
        "no response yet",
        "stands for another request",
        "an intent was forgotten",
        "see `Client::too_old` intents=1",
    ] {
        assert!(log.contains(line), "no {line} in {log}");
    }
    // The span of a run contains the operation, the token and the outcome of the claim.
    assert!(log.contains("outcome=\"reissued\" operation=") && log.contains(" token=1}"), "{log}");
    assert_eq!(log.matches("its request was not stored").count(), 2, "once from each worker: {log}");
    assert!(!log.contains("secret"), "{log}");
}

/// Makes every decision that logs. All values that must not be logged contain secrets.
async fn decide_everything() -> Result<(), BoxError> {
    let clock = idem::memory::ManualClock::new();
    let store = MemoryStore::with_clock(clock.clone());
    let faulty = Faulty::new(Arc::new(store.clone()));
    let engine = Engine::new(faulty.clone());
    let lease = Duration::from_secs(30);
    let policy = Policy::default().lease(lease);
    let id =
        |key: &str| -> Result<KeyId, BoxError> { Ok(KeyId::new(Scope::new("scope-secret")?, key.parse()?)) };
    let same = || Fingerprint::of("test").body(b"request-secret").finish();
    let pay = async |op: Operation| {
        let answer = StoredResponse::new(201, "body-secret")?.header("x", "header-secret");
        Ok::<_, BoxError>(op.complete(answer).await?)
    };

    for kind in [StoreErrorKind::Unavailable, StoreErrorKind::Corrupt, StoreErrorKind::Invalid] {
        faulty.fail(Call::Claim, kind);
        assert!(engine.run(id("key-secret-1")?, same(), &policy, pay).await.is_err());
    }
    faulty.lose_reply(Call::Claim);
    faulty.lose_reply(Call::Complete);
    for _ in 0..2 {
        assert!(engine.run(id("key-secret-1")?, same(), &policy, pay).await.is_ok());
    }
    let other = Fingerprint::of("test").body(b"other-secret").finish();
    assert_matches!(
        engine.run(id("key-secret-1")?, other, &policy, pay).await,
        Ok(idem::engine::Answer::Mismatch)
    );

    let (winner, late) = (Engine::new(store.clone()), clock.clone());
    let (same_again, key) = (same(), id("key-secret-2")?);
    let work = async move |op: Operation| {
        late.advance(lease);
        let won = winner.run(key, same_again, &Policy::default().lease(lease), pay).await;
        assert_matches!(won, Ok(idem::engine::Answer::Executed(_)));
        pay(op).await
    };
    let loser = engine.run(id("key-secret-2")?, same(), &policy, work).await;
    assert_matches!(loser, Ok(idem::engine::Answer::InProgress { .. }));

    let unbooked = async |mut op: Operation| -> Result<StoredResponse, BoxError> {
        op.effect("charge", Effect::repeatable(), async |_| Ok("result-secret".to_owned())).await?;
        let refused = idem::error::StoreError::new(StoreErrorKind::Unavailable, "commit");
        Err(op.join_transaction().await?.failed(refused).into())
    };
    assert!(engine.run(id("key-secret-9")?, same(), &policy, unbooked).await.is_err());
    let worker = Worker::new(&store).grace(Duration::ZERO);
    for _ in 0..3 {
        worker.pass().await?;
    }

    let accepts = async |mut op: Operation| {
        let lost = async |_| Err::<(), _>(idem::Fault::unknown("timed out"));
        drop(op.effect("charge", Effect::at_most_once(), lost).await);
        op.complete(StoredResponse::new(202, "pending")?).await
    };
    assert!(engine.run(id("key-secret-8")?, same(), &policy, accepts).await.is_err());

    let crash = async |mut op: Operation| -> Result<StoredResponse, BoxError> {
        op.at_most_once().await?;
        panic!("a bug")
    };
    assert!(engine.run(id("key-secret-3")?, same(), &policy, crash).await.is_err());
    clock.advance(lease);
    assert_matches!(
        engine.run(id("key-secret-3")?, same(), &policy, pay).await,
        Ok(idem::engine::Answer::InDoubt { .. })
    );

    let broken = async |mut op: Operation| -> Result<StoredResponse, BoxError> {
        let _: u64 = op.effect("drafted", Effect::repeatable(), async |_| Ok(1)).await?;
        Err("planned by the test".into())
    };
    for route in ["charges", "refunds"] {
        let asked = StoredRequest::new(route, "order-secret")?;
        let prepared = engine.prepare(id(&format!("{route}-secret"))?, same(), &policy).store_request(asked);
        assert!(prepared.run(broken).await.is_err());
    }
    clock.advance(Worker::GRACE);
    let handler = Handler::new(&engine, policy, Ok, move |op, _| broken(op));
    let report = Worker::new(&store).finish("charges", handler).pass().await?;
    assert_eq!((report.settled, report.unsettled), (0, 1));
    Ok(())
}

async fn change_the_types_of_a_job() -> Result<(), BoxError> {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Old {}

    let store = MemoryStore::new();
    let engine = Engine::new(store.clone());
    let new = idem::Job::<_, ()>::new(&engine, "renewal", async |mut op: Operation, _: serde_json::Value| {
        op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?;
        Err("planned by the test".into())
    });
    assert!(new.run("key-secret", serde_json::json!({ "member-secret": "value-secret" })).await.is_err());
    let old = idem::Job::new(&engine, "renewal", async |_, _: Old| Ok(()));
    assert_eq!(Worker::new(&store).grace(Duration::ZERO).job(&old).pass().await?.settled, 0);
    let old = idem::Job::new(&engine, "renewal", async |mut op: Operation, _: serde_json::Value| {
        Ok(Some(op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?))
    });
    assert_eq!(Worker::new(&store).grace(Duration::ZERO).job(&old).pass().await?.settled, 1);
    Ok(())
}

async fn miswire_a_worker() -> Result<(), BoxError> {
    let store = MemoryStore::new();
    let engine = Engine::new(store.clone());
    let id = KeyId::new(Scope::new("account-secret")?, "key-secret".parse()?);
    let prepared = engine.prepare(id, Fingerprint::of("buy").finish(), &Policy::default());
    let work = async |mut op: Operation| {
        let keyed = Effect::keyed(Duration::from_hours(6));
        let () = op.effect("charge", keyed, async |_| Err(idem::Fault::unknown("timed out"))).await?;
        op.complete(StoredResponse::new(201, "")?).await
    };
    let stored = StoredRequest::new("POST /shows/{show}", "body-secret")?;
    assert!(prepared.store_request(stored).run(work).await.is_err());
    let handler =
        idem::Idempotency::new(engine, |_| None).never_finished().resumable(async |_: Operation| "sold");
    Worker::new(&store).grace(Duration::ZERO).route("POST /shows/{id}", &handler, ()).pass().await?;
    Ok(())
}

/// A server that gives each answer once, with a secret in it.
#[derive(Debug, Default)]
struct Server(Mutex<usize>);

#[async_trait]
impl Sender for Server {
    async fn send(&self, _: http::Request<Bytes>) -> Result<http::Response<Bytes>, SendError> {
        let number = {
            let mut number = self.0.lock().expect("no panic");
            *number += 1;
            *number
        };
        let answer = http::Response::builder().header("x", "header-secret");
        let answer = match number {
            1 => return Err(SendError::new(Failed::Broken, "the line is cut")),
            2 => answer.status(429).header("retry-after", "31536000").body("body-secret"),
            3 => answer.status(201).header("idempotent-replayed", "false").body("body-secret"),
            _ => answer
                .status(422)
                .header("content-type", "application/problem+json")
                .body(r#"{"type":"urn:idem:problem:mismatch","detail":"body-secret"}"#),
        };
        Ok(answer.expect("an answer").map(Bytes::from))
    }
}

/// Causes every log line of a client, and prints every printable value of the client.
async fn ask_for_everything() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let draft =
        Draft::new(http::Request::post("https://shop.example/path-secret?a=secret").body("body-secret")?);
    let draft = draft.key(Key::digest("id-secret"));
    let client = Client::new(SqliteJournal::open(folder.path().join("intents.db")).await?, Server::default());
    let mut printed = vec![format!("{draft:?} {client:?}")];
    for _ in 0..3 {
        let intent = client.record("name-secret", draft.clone()).await?;
        printed.push(format!("{intent:?}"));
        printed.push(format!("{:?}", client.send(intent).await));
    }
    let intent = client.record("other-name-secret", draft.clone()).await?;
    let error = client.send(intent).await.expect_err("the key is said to be another's");
    let other = Draft::new(http::Request::post("https://shop.example/").body("other-secret")?);
    let taken = client.record("name-secret", other).await.expect_err("another request");
    printed.push(format!("{error} {error:?} {taken} {taken:?}"));
    let offline =
        Client::new(SqliteJournal::open(folder.path().join("offline.db")).await?, Server::default());
    printed.push(format!("{:?}", offline.send(offline.record("name-secret", draft.clone()).await?).await));
    tokio::time::advance(Duration::from_hours(25)).await;
    offline
        .resume(|_, sent| assert_matches!(sent, Ok(idem::client::Sent::Unknown(it)) if it.needs_look_up()))
        .await?;
    client.forget(client.record("name-secret", draft).await?, "no such payment").await?;
    assert!(!printed.concat().contains("secret"), "{printed:?}");
    Ok(())
}

#[test]
fn a_search_does_not_show_what_it_looks_for() {
    use idem::admin::Wanted;

    let key = "deadbeef".to_owned();
    let any = Wanted::Any { names: vec![key.clone()], operations: Vec::new(), keys: vec![key] };
    assert_eq!(format!("{any:?}"), "Any { names: 1, operations: 0, keys: 1 }");
    assert_eq!(format!("{:?}", Wanted::Content("ch_3QK9")), "Content(..)");
}

async fn wait_for_a_takeover() -> Result<(), BoxError> {
    let (store, id) = (MemoryStore::new(), KeyId::new(Scope::new("waiting")?, "k".parse()?));
    let (same, second) = (Fingerprint::of("waiting").finish(), Duration::from_secs(1));
    let dead = idem::store::ClaimRequest::new(id.clone(), same.clone(), second, second)?;
    drop(idem::KeyStore::claim(&store, &dead).await?);
    let (engine, work) =
        (Engine::new(store), async |op: Operation| op.complete(StoredResponse::new(201, "")?).await);
    drop(engine.prepare(id, same, &Policy::default()).wait(5 * second).run(work).await?);
    Ok(())
}

async fn redirect_after_forms() -> Result<(), BoxError> {
    let idem = idem::Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("ann").ok());
    let form = || axum::routing::post(async || axum::response::Redirect::to("/"));
    let router =
        axum::Router::new().route("/a", form()).route("/b", form()).route_layer(idem.layer().repeatable());
    for path in ["/a", "/a", "/b"] {
        let request = http::Request::post(path).header("idempotency-key", path).body(String::new())?;
        assert_eq!(tower::ServiceExt::oneshot(router.clone(), request).await?.status(), 303);
    }
    Ok(())
}
