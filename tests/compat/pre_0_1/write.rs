//! Writes the fixtures. It compiles against 7dc7878 only: run `./write`.

mod requests;

use std::{collections::BTreeMap, env, fs, io, sync::Mutex, time::Duration};

use async_trait::async_trait;
use axum::{
    Router,
    body::Bytes,
    extract::State,
    http::{Request, Response},
    routing::post,
};
use idem::*;
use idem_client::{
    Client, Draft, FileJournal, Host, Journal, PostgresJournal, Retry, SendError, Sender, SqliteJournal,
    retry::Failed,
};

/// What other systems saw.
static SEEN: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

fn saw(what: String, value: impl ToString) {
    SEEN.lock().unwrap().insert(what, value.to_string());
}

fn lost() -> io::Error {
    io::Error::other("lost")
}

async fn charge(
    Idempotent(mut op): Idempotent,
    State(store): State<PostgresStore>,
    body: String,
) -> Result<Reply, Problem> {
    let name = op.id().key().as_str().to_owned();
    let charge: String = op
        .effect("charge", Effect::keyed(Duration::from_hours(24)), async |key| {
            saw(format!("provider key of {name}"), key.hex());
            match name.as_str() {
                "in-call" | "in-call-list" => Err(lost().into()),
                "before-call" => Err(Fault::not_done(lost())),
                _ => Ok(key.hex().to_string()),
            }
        })
        .await?;
    let mut tx = store.begin(op).await?;
    if name == "after-call" {
        saw("message id".into(), tx.emit(Message::json("charged", &1).unwrap()).await?);
        return Err(Problem::new(503.try_into().unwrap(), "interrupted"));
    }
    Ok(tx.complete(StoredResponse::new(201, body).unwrap().header("location", charge)).await?.into())
}

/// The last checkpoint is not that of the open effect.
async fn payout(Idempotent(mut op): Idempotent) -> Result<Reply, Problem> {
    let paid: Result<(), _> = op.effect("payout", Effect::at_most_once(), async |_| Err(lost().into())).await;
    op.effect("note", Effect::natural(), async |_| Ok("\0".to_owned())).await?;
    Err(paid.unwrap_err().into())
}

async fn plain(body: String) -> Result<String, Problem> {
    if body == "lost" { Err(Problem::outcome_unknown()) } else { Ok(body) }
}

#[derive(Debug)]
struct Broker;

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        if message.topic() == "dead" { Err(lost().into()) } else { Ok(()) }
    }
}

async fn server(store: &PostgresStore) -> Result<(), BoxError> {
    store.migrate().await?;
    let idem = IdempotencyLayer::new(Engine::new(store.clone()), Policy::resumable(), |parts| {
        if parts.uri.path() == "/plain" { Scope::new(42).ok() } else { Scope::join(["Zoë", "7"]).ok() }
    });
    let peppered = post(charge).layer(idem.clone().pepper("pepper").ignore_query(["trace"]));
    let app = Router::new()
        .route("/charges", post(charge).layer(idem.clone().completable("charges")))
        .nest("/v1", Router::new().route("/peppered", peppered))
        .route("/payouts", post(payout).layer(idem.clone()))
        .route("/plain", post(plain).layer(idem.policy(Policy::opaque())))
        .with_state(store.clone());
    for sample in
        [&requests::ANSWERED[..], &requests::OTHER_RULES, &requests::INTERRUPTED, &requests::IN_DOUBT]
            .concat()
    {
        let answer = requests::send(&app, sample).await;
        if answer.0 < 300 {
            saw(format!("answer to {}", sample.0), serde_json::to_string(&answer)?);
        }
    }
    for topic in ["published", "dead", "first", "second"] {
        let mut tx = store.pool().begin().await?;
        let message = Message::json(topic, topic)?.header("trace", topic)?.ordered_by("order 1")?;
        saw(format!("id of {topic}"), store.outbox().add(&mut tx, message).await?);
        store.inbox().once(&mut tx, "mailer", "event 1").await?;
        tx.commit().await?;
        Relay::new(store.clone(), Broker).max_tries(1).pass().await?;
    }
    Ok(())
}

#[derive(Debug)]
struct Shop(&'static str);

#[async_trait]
impl Sender for Shop {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let name = String::from_utf8_lossy(request.body());
        let lines =
            request.headers().iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
        saw(format!("{} headers of {name}", self.0), lines.collect::<Vec<_>>().join(", "));
        if name != "answered" {
            return Err(SendError::new(Failed::Broken, lost()));
        }
        Ok(Response::builder().status(201).header("location", "/7").body("first answer".into()).unwrap())
    }
}

async fn client(kind: &'static str, journal: impl Journal) -> Result<(), BoxError> {
    let client = Client::new(journal, Shop(kind))
        .retry(Retry::default().failures(1))
        .host_at("bare.example", Host::stripe().key_header("x-key".parse()?));
    for name in ["answered", "bare", "forgotten", "quoted", "unsent"] {
        let request =
            Request::post(format!("https://{name}.example/")).header("x-note", "1").body(name.into())?;
        let intent = client.record(name, &Draft::new(request)).await?;
        saw(format!("{kind} key of {name}"), intent.key().as_str());
        match name {
            "forgotten" => client.forget(intent).await?,
            "unsent" => {}
            _ => drop(client.send(intent).await?),
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let store = PostgresStore::connect(&env::var("IDEM_TEST_POSTGRES_URL")?).await?;
    server(&store).await?;
    client("log", FileJournal::open("intents.log").await?).await?;
    client("sqlite", SqliteJournal::open("intents.db").await?).await?;
    client("postgres", PostgresJournal::open(store.pool().clone()).await?).await?;
    Ok(fs::write("seen.json", serde_json::to_string_pretty(&*SEEN.lock().unwrap())? + "\n")?)
}
