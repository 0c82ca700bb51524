//! A shop with one request, a wallet, a bank and a worker.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures_util::{FutureExt as _, future::BoxFuture};
use idem::{
    BoxError, Effect, Engine, Error, Fingerprint, KeyId, Operation, Policy, PostgresStore, Scope,
    SqliteStore, StoredResponse,
    admin::{Notes, Stuck},
    engine::{Answer, Completed, EffectName, Ending},
    outbox::Message,
    postgres::driver::TokioPostgres,
    store::{ClaimRequest, Record, State, StoredRequest},
    worker::{Finding, Handler, Worker},
};
use idem_test_kit::{Bank, Execute as _, Mood, OperationTx as _, Place, TestStore};

pub(crate) type Handled = Result<Ending, BoxError>;

/// The call to the courier.
pub(crate) const DELIVER: EffectName<bool> = EffectName::new("deliver");

const BOOK: &str = "UPDATE wallet SET debits = debits + $1 WHERE is_funded = 1";

/// How a handler commits its debit and its response.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Through {
    /// There is no debit.
    Operation,
    Transaction,
    WriteSet,
    OtherDriver,
}

#[async_trait]
pub(crate) trait Store: TestStore {
    const WAYS: &[Through];

    async fn debit_in_step(&self, op: &mut Operation) -> Result<(), Error>;

    async fn write_set(&self, op: Operation, response: StoredResponse) -> Result<Completed, Error>;

    async fn other_driver(&self, url: &str, op: Operation, response: StoredResponse) -> Handled;
}

#[async_trait]
impl Store for SqliteStore {
    const WAYS: &[Through] = &[Through::Operation, Through::Transaction, Through::WriteSet];

    async fn debit_in_step(&self, op: &mut Operation) -> Result<(), Error> {
        self.step(op, "debit", async |tx| Ok(tx.execute_with(BOOK, 1).await?)).await
    }

    async fn write_set(&self, op: Operation, response: StoredResponse) -> Result<Completed, Error> {
        self.write_set(op).execute_one(sqlx::query(BOOK).bind(1_i64)).complete(response).await
    }

    async fn other_driver(&self, _: &str, _: Operation, _: StoredResponse) -> Handled {
        unreachable!("it is not among the ways")
    }
}

#[async_trait]
impl Store for PostgresStore {
    const WAYS: &[Through] =
        &[Through::Operation, Through::Transaction, Through::WriteSet, Through::OtherDriver];

    async fn debit_in_step(&self, op: &mut Operation) -> Result<(), Error> {
        self.step(op, "debit", async |tx| Ok(tx.execute_with(BOOK, 1).await?)).await
    }

    async fn write_set(&self, op: Operation, response: StoredResponse) -> Result<Completed, Error> {
        self.write_set(op).execute_one(sqlx::query(BOOK).bind(1_i64)).complete(response).await
    }

    async fn other_driver(&self, url: &str, op: Operation, response: StoredResponse) -> Handled {
        let connect = async {
            let (client, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            Ok::<_, BoxError>(client)
        };
        let mut tx = self.begin_with(TokioPostgres::begin(connect, |it| it), op).await?;
        tx.client().execute(BOOK, &[&1_i64]).await?;
        Ok(tx.complete(response).await?.into())
    }
}

type Work<S> = Arc<dyn Fn(Operation, Shop<S>) -> BoxFuture<'static, Handled> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Shop<S> {
    pub(crate) store: S,
    pub(crate) bank: Bank,
    /// It refuses each call. The worker finds of each call in doubt that it did not happen.
    pub(crate) courier: Bank,
    /// Live data, by which a handler refuses.
    refuses: Arc<AtomicBool>,
    work: Work<S>,
    place: Arc<Place>,
}

impl<S: Store> Shop<S> {
    pub(crate) async fn open<F>(
        work: impl FnOnce(Operation, Self) -> F + Clone + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Handled> + Send + 'static,
    {
        let (store, place) = S::open().await;
        store.execute("CREATE TABLE wallet (debits bigint, is_funded bigint)").await;
        store.execute("INSERT INTO wallet VALUES (0, 1)").await;
        let work = Arc::new(move |op, shop| work.clone()(op, shop).boxed());
        let courier = Bank::default();
        courier.books().mood = Mood::Refuses;
        Self { store, bank: Bank::default(), courier, refuses: Arc::default(), work, place: Arc::new(place) }
    }

    /// Calls the bank, which pays `name`.
    pub(crate) async fn call(&self, op: &mut Operation, name: &str, effect: Effect) -> Result<(), Error> {
        op.effect(name.to_owned(), effect, async |key| self.bank.pay(key.hex(), name.to_owned()).await).await
    }

    pub(crate) async fn step(&self, op: &mut Operation, name: &'static str) -> Result<(), Error> {
        self.store.emit_in_step(op, name, Message::json("step", name).unwrap(), ()).await
    }

    /// Debits the wallet, and ends the request with this status.
    pub(crate) async fn book(&self, op: Operation, through: Through, status: u16) -> Handled {
        let response = StoredResponse::json(status, &())?;
        Ok(match through {
            Through::Operation => op.complete(response).await?.into(),
            Through::Transaction => {
                let mut tx = self.store.begin(op).await?;
                tx.execute_with(BOOK, 1).await?;
                tx.complete(response).await?.into()
            }
            Through::WriteSet => self.store.write_set(op, response).await?.into(),
            Through::OtherDriver => self.store.other_driver(self.place.url(), op, response).await?,
        })
    }

    pub(crate) fn refuses(&self) -> bool {
        self.refuses.load(SeqCst)
    }

    pub(crate) async fn set_refuses(&self, refuses: bool) {
        self.refuses.store(refuses, SeqCst);
        self.store.execute_with("UPDATE wallet SET is_funded = $1", i64::from(!refuses)).await;
    }

    /// While the wallet is away, each debit fails.
    pub(crate) async fn set_wallet_away(&self, is_away: bool) {
        let (from, to) = if is_away { ("wallet", "away") } else { ("away", "wallet") };
        self.store.execute(&format!("ALTER TABLE {from} RENAME TO {to}")).await;
    }

    pub(crate) fn set_mood(&self, mood: Mood) {
        self.bank.books().mood = mood;
    }

    /// Returns the status of the final response, if the client gets one.
    pub(crate) async fn send(&self) -> Option<u16> {
        let (shop, engine, policy) = (self.clone(), Engine::new(self.store.clone()), Policy::default());
        let prepared = engine.prepare(id(), Fingerprint::of("order").finish(), &policy);
        let prepared = prepared.store_request(StoredRequest::new("buy", "").unwrap());
        match prepared.run(move |op| (shop.work)(op, shop.clone())).await {
            Ok(Answer::Executed(response) | Answer::Replayed(response)) => Some(response.status()),
            _ => None,
        }
    }

    /// Leaves the record of a request whose process was killed right after its claim.
    pub(crate) async fn abandon(&self) {
        let same = Fingerprint::of("order").finish();
        let mut claim = ClaimRequest::new(id(), same, Policy::LEASE, Policy::RETENTION).unwrap();
        claim.request = Some(StoredRequest::new("buy", "").unwrap());
        drop(self.store.claim(&claim).await.unwrap());
    }

    /// Lets a new worker make a pass after this time.
    pub(crate) async fn work_after(&self, time: Duration) {
        self.store.elapse(time).await;
        let (shop, engine) = (self.clone(), Engine::new(self.store.clone()));
        let handler =
            Handler::new(&engine, Policy::default(), Ok, move |op, _| (shop.work)(op, shop.clone()));
        let worker = Worker::new(&self.store).finish("buy", handler);
        worker.reconcile(DELIVER, async |_| Ok(Finding::DidNotHappen)).pass().await.unwrap();
    }

    pub(crate) async fn work(&self) {
        self.work_after(Duration::from_mins(5)).await;
    }

    pub(crate) async fn debits(&self) -> i64 {
        self.store.numbers("SELECT debits FROM wallet").await.into_iter().sum()
    }

    pub(crate) async fn record(&self) -> Record {
        self.store.find(&id()).await.unwrap().unwrap()
    }

    /// Returns the stored status, or what a list of operations says.
    pub(crate) async fn state(&self) -> String {
        let record = self.record().await;
        let listed = Stuck::of(&record, record.lease_until);
        match record.state {
            State::Completed { response, .. } => response.status().to_string(),
            State::Failed { .. } => "failed".to_owned(),
            State::InProgress if listed.in_doubt => "in doubt".to_owned(),
            State::InProgress if listed.is_stopped() => "stopped".to_owned(),
            State::InProgress if listed.is_blocked() => "blocked".to_owned(),
            State::InProgress => "abandoned".to_owned(),
        }
    }

    /// Asserts that operators see each of these texts as the cause.
    pub(crate) async fn shows(&self, texts: &[&str]) {
        let notes = Notes::of(&self.record().await);
        let cause = notes.failure().unwrap_or_default();
        assert!(texts.iter().all(|text| cause.contains(text)), "{cause}");
    }
}

fn id() -> KeyId {
    KeyId::new(Scope::new(1).unwrap(), "order".parse().unwrap())
}
