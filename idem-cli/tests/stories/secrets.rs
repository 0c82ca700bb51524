//! The error of each callback quotes a URL with a secret. Its host may be shown, and nothing else.

use std::{
    io,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use axum::{
    Router,
    body::{Body, Bytes},
    http::{Request, Response},
    routing::post,
};
use idem::{
    Fault, Idempotency, JobName, Problem,
    client::{Client, Codec, Draft, SendError, Sender, SqliteJournal, retry::Failed},
    engine::{
        EffectName,
        data_layer::{DataLayer, DoneRow, MUST_FINISH, Written, write_once},
    },
    error::{Invalid, StoreError, StoreErrorKind},
    outbox::{Outgoing, Publisher},
    worker::{Finding, Worker},
};
use tower::{ServiceExt as _, service_fn};
use tracing::{Dispatch, Level, subscriber::set_default};

use super::*;

const SECRET: &str = "hush";

fn error_of(callback: &str) -> BoxError {
    format!(
        "[{callback}] got no reply from (https://{SECRET}:{SECRET}@bank.test/hooks/{SECRET}?api_key={SECRET})"
    )
    .into()
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("no panic").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Each of its methods fails.
#[derive(Debug)]
struct Away;

#[async_trait]
impl Publisher for Away {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        Err(match message.topic() {
            "refused" => Invalid::new("the address", error_of("refusing-publisher").to_string()).into(),
            _ => error_of("publisher"),
        })
    }
}

#[async_trait]
impl DataLayer for Away {
    type Error = BoxError;
    type Refusal = ();

    fn refusal(&self, error: BoxError) -> Result<(), BoxError> {
        Err(error)
    }

    async fn store_refusal(&self, _: DoneRow) -> Result<(), BoxError> {
        Err(error_of("data-layer"))
    }

    async fn recall(&self, _: &str) -> Result<Option<String>, BoxError> {
        Err(error_of("data-layer"))
    }
}

#[async_trait]
impl Sender for Away {
    async fn send(&self, _: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        Err(SendError::new(Failed::Broken, error_of("sender")))
    }
}

#[async_trait]
impl Codec for Away {
    async fn hide(&self, _: Draft) -> Result<Draft, BoxError> {
        Err(error_of("codec"))
    }

    async fn reveal(&self, _: Draft) -> Result<Draft, BoxError> {
        Err(error_of("codec"))
    }
}

const JOB: JobName<String, ()> = JobName::new("payout");

/// Fails in the callback that its input names. The first effect gives the worker a reason to run it.
async fn payout(mut op: Operation, store: PostgresStore, callback: String) -> Result<(), BoxError> {
    op.effect("reserve", Effect::keyed(Duration::from_hours(6)), async |_| Ok(())).await?;
    let error = error_of(&callback);
    match callback.as_str() {
        "call" => op.effect("pay", Effect::at_most_once(), async |_| Err(Fault::unknown(error))).await?,
        "early" => op.effect("ask", Effect::at_most_once(), async |_| Err(Fault::unknown(error))).await?,
        "batch" => {
            let call = async |(), _| Err::<(), _>(Fault::unknown(error_of("batch")));
            op.effects([("first", ())], Effect::repeatable(), 1, call).await?;
        }
        "void" => {
            let lost = async |_| Err::<(), _>(Fault::unknown("lost"));
            op.effect("hold", Effect::keyed(Duration::from_hours(6)), lost).await.expect_err("it is open");
            op.void("hold", async |_| Err::<(), _>(Fault::unknown(error))).await?;
        }
        "step" => store.step(&mut op, "book", async |_| Err(error)).await?,
        "read" => op.record_with("rate", async || Err(error)).await?,
        "write" => {
            let write = async |_| Err::<Written<()>, _>(error);
            write_once(&mut op, "book", MUST_FINISH, &Away, write).await?.expect("no refusal");
        }
        _ => return Err(error),
    }
    Ok(())
}

fn request(path: &str) -> Request<Body> {
    Request::post(path).header("idempotency-key", path).body(Body::empty()).expect("a request")
}

/// Lets the callbacks of a server fail. Returns the texts of the errors that the application gets.
async fn fail_in_a_server(world: &World) -> Vec<String> {
    let engine = Engine::new(world.store.clone());
    let job = JOB.job(&engine, world.store.clone(), payout);
    let mut errors = Vec::new();
    for callback in ["call", "early", "batch", "void", "step", "read", "write", "job"] {
        errors.push(job.run(callback, callback.to_owned()).await.expect_err("it fails").to_string());
    }

    let idem = Idempotency::new(engine, |_| Scope::new("acme").ok()).store_requests();
    let handler = async |mut op: Operation| {
        op.effect("reserve", Effect::keyed(Duration::from_hours(6)), async |_| Ok(())).await?;
        Err::<(), _>(Problem::from_error(error_of("handler")))
    };
    let unchanged = async || Problem::from_error(error_of("unchanged-handler"));
    let app = Router::new()
        .route("/orders", post(idem.resumable(handler)))
        .route("/legacy", post(idem.at_most_once(unchanged)));
    for path in ["/orders", "/legacy"] {
        let response = app.clone().oneshot(request(path)).await.expect("a response");
        assert!(response.status().is_server_error());
    }

    world.elapse(10).await;
    let service = service_fn(async |_: Request<Body>| Err::<Response<Body>, _>(error_of("service")));
    let worker = Worker::new(&world.store)
        .job(&job)
        .finish("POST /orders", idem.finisher::<Body, _>(service))
        .reconcile(EffectName::new("pay"), async |_| Err::<Finding<()>, _>(error_of("reconciliation")))
        .reconcile_early(EffectName::new("ask"), async |_| Err::<Finding<()>, _>(error_of("early-question")))
        .reconcile_handler("POST /legacy", async |_| Err(error_of("handler-reconciliation")));
    worker.pass().await.expect("a pass");

    let queued = JOB.message("queued", "queued-job".to_owned());
    for message in [Message::json("paid", &1), Message::json("refused", &1), queued] {
        let mut tx = world.pool.begin().await.expect("a transaction");
        world.store.outbox().add(&mut tx, message.expect("a message")).await.expect("added");
        tx.commit().await.expect("committed");
    }
    Relay::new(world.store.clone(), Away).job(&job).pass().await.expect("a pass");

    // A store of your own reaches the log through this text alone.
    let refused =
        StoreError::new(StoreErrorKind::Unavailable, "claim").because(error_of("store").to_string());
    errors.extend([refused.to_string(), idem::client::Error::from(refused).to_string()]);
    let failed = StoreError::new(StoreErrorKind::Unavailable, "find").with_source(error_of("journal"));
    errors.push(idem::client::Error::from(failed).to_string());
    errors
}

async fn fail_in_a_client(folder: &Path) -> Vec<String> {
    let journal = SqliteJournal::open(folder.join("client.db")).await.expect("a journal");
    let client = Client::new(journal, Away).retry(idem::client::Retry::default().failures(1));
    let signing = client.clone().each_attempt("acme", |_| Err(error_of("each-attempt")));
    let draft = || Request::post("https://shop.test/charges").body("").expect("a request");
    let hidden = client.clone().codec(Away).record("hidden", draft()).await;
    let mut errors = vec![hidden.expect_err("the codec fails").to_string()];
    for (name, client) in [("sent", client), ("signed", signing)] {
        let intent = client.record(name, draft()).await.expect("recorded");
        errors.extend(client.ask(&intent, "/keys").await.err().map(|error| error.to_string()));
        errors.extend(client.send(intent).await.err().map(|error| error.to_string()));
    }
    errors
}

/// Returns each row of each table, with its bytes as text.
async fn rows(pool: &PgPool) -> Vec<String> {
    let sql = "SELECT query_to_xml('SELECT t::text FROM ' || relid::regclass || ' t', true, false, '')::text
        FROM pg_stat_user_tables";
    let mut connection = pool.acquire().await.expect("a connection");
    sqlx::raw_sql("SET bytea_output = escape").execute(&mut *connection).await.expect("set");
    sqlx::query_scalar(sql).fetch_all(&mut *connection).await.expect("rows")
}

async fn outputs(world: &World) -> Vec<String> {
    let listed: Value =
        serde_json::from_str(&world.idem(&["doubts", "--all", "--json"]).await.text).expect("JSON");
    let names = listed.as_array().expect("a list").iter().filter_map(|it| it["name"].as_str());
    let mut commands = vec![vec![], vec!["doubts", "--all"], vec!["jobs"], vec!["outbox"]];
    commands.extend(names.map(|name| vec!["show", name, "--reveal"]));
    let mut outputs = Vec::new();
    for command in commands {
        let Said { text, error, .. } = world.idem(&command).await;
        outputs.extend([text, error]);
    }
    outputs
}

#[tokio::test]
async fn no_error_of_a_callback_gives_the_secret_of_its_url_away() {
    let (world, log) = (World::new().await, Log::default());
    let writer = log.clone();
    let subscriber =
        tracing_subscriber::fmt().with_max_level(Level::DEBUG).with_writer(move || writer.clone());
    // With a single subscriber, tracing lets a parallel test that has none turn a line off for all.
    let _second = Dispatch::new(tracing_subscriber::registry());
    let _logging = set_default(subscriber.finish());
    let errors = [fail_in_a_server(&world).await, fail_in_a_client(world.folder.path()).await].concat();
    let log = vec![String::from_utf8_lossy(&log.0.lock().expect("no panic")).into_owned()];

    let job = ["call", "batch", "void", "step", "read", "data-layer", "job"];
    let stored = ["handler", "service", "publisher", "refusing-publisher", "queued-job"];
    let only_logged = ["reconciliation", "early-question", "handler-reconciliation", "sender"];
    let mut wrong = Vec::new();
    for (place, texts, callbacks) in [
        ("an error", errors, [&job[..], &["store", "journal", "sender", "each-attempt"]].concat()),
        ("the log", log, [&job[..], &stored, &only_logged].concat()),
        ("a table", rows(&world.pool).await, [&job[..], &stored[1..]].concat()),
        ("the command", outputs(&world).await, [&job[..], &stored[1..]].concat()),
    ] {
        let text = texts.join("\n");
        let leaks = text.lines().filter(|line| line.contains(SECRET));
        wrong.extend(leaks.map(|line| format!("{place} has the secret: {line}")));
        let unseen =
            callbacks.into_iter().filter(|it| !text.contains(&format!("[{it}] got no reply from (https://")));
        wrong.extend(unseen.map(|callback| format!("{place} lacks the error of the {callback}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
