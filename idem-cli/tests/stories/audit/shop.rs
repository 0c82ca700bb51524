//! A shop whose provider and books are lists, and whose handler can go wrong in many ways.

use std::{
    fs,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, KeyId, Operation, Policy, Scope, SqliteStore,
    StoredResponse,
    admin::{Decided, Decision, Search},
    encryption::Keyring,
    engine::{Ending, ProviderKey},
    store::Record,
};
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;
use tempfile::TempDir;

use crate::{Said, World, idem};

pub(super) const KEYED: Effect = Effect::keyed(Duration::from_hours(6));
pub(super) const FLAGS: [&str; 8] =
    ["--id-column", "id", "--key-column", "key", "--where", "status=succeeded", "--effect", "charge"];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Sqlite,
    Postgres,
}

/// What the provider does with a call.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Provider {
    #[default]
    Pays,
    Declines,
    /// It pays, and the reply is lost.
    TimesOut,
    /// It declines, and the reply is lost.
    DeclinesUnheard,
    /// It pays, and the handler takes the error for "not done".
    IsMisread,
    /// It gets the call twice, and pays twice.
    PaysTwice,
}

/// What the handler does after the call.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Handler {
    #[default]
    Books,
    Forgets,
    Refuses,
    Fails,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Plan {
    pub(super) provider: Provider,
    pub(super) handler: Handler,
    /// By default the charge is keyed, and only then does the provider recognise a repeat.
    pub(super) effect: Option<Effect>,
}

pub(super) struct Payment {
    pub(super) id: String,
    pub(super) key: String,
    pub(super) has_moved: bool,
}

/// The id of a payment is `ch_`, its story, `_` and its number within the story.
#[derive(Clone, Default)]
pub(super) struct Lists {
    payments: Arc<Mutex<Vec<Payment>>>,
    books: Arc<Mutex<Vec<String>>>,
}

impl Lists {
    pub(super) fn payments(&self) -> MutexGuard<'_, Vec<Payment>> {
        self.payments.lock().expect("no panic")
    }

    pub(super) fn books(&self) -> MutexGuard<'_, Vec<String>> {
        self.books.lock().expect("no panic")
    }

    pub(super) fn pay(&self, story: &str, key: &str, has_moved: bool) -> String {
        let mut payments = self.payments();
        let prefix = format!("ch_{story}_");
        let id = format!("{prefix}{}", payments.iter().filter(|it| it.id.starts_with(&prefix)).count() + 1);
        payments.push(Payment { id: id.clone(), key: key.to_owned(), has_moved });
        id
    }

    pub(super) fn book(&self, id: &str) {
        self.books().push(id.to_owned());
    }

    /// The provider changes the status of its last payment.
    pub(super) fn set_last(&self, has_moved: bool) {
        self.payments().last_mut().expect("a payment").has_moved = has_moved;
    }

    fn call(&self, story: &str, key: &str, plan: Plan) -> Result<Option<String>, Fault> {
        let known = self.payments().iter().find(|it| it.key == key).map(|it| it.id.clone());
        if plan.provider == Provider::PaysTwice {
            self.pay(story, key, true);
        }
        let has_moved = !matches!(plan.provider, Provider::Declines | Provider::DeclinesUnheard);
        let id = known.filter(|_| plan.effect.is_none()).unwrap_or_else(|| self.pay(story, key, has_moved));
        match plan.provider {
            Provider::Pays | Provider::PaysTwice => Ok(Some(id)),
            Provider::Declines => Ok(None),
            Provider::TimesOut | Provider::DeclinesUnheard => Err(Fault::unknown("timeout")),
            Provider::IsMisread => Err(Fault::not_done("refused")),
        }
    }

    pub(super) async fn charge(self, mut op: Operation, story: &str, plan: Plan) -> Result<Ending, BoxError> {
        let call = async |key: ProviderKey| self.call(story, &key.hex(), plan);
        let Some(id) = op.effect("charge", plan.effect.unwrap_or(KEYED), call).await? else {
            return respond(402, &json!("declined"));
        };
        match plan.handler {
            Handler::Books => self.book(&id),
            Handler::Forgets => {}
            Handler::Refuses => return respond(404, &json!("no such cart")),
            Handler::Fails => return Err("the database is away".into()),
        }
        respond(201, &json!("thanks"))
    }
}

pub(super) fn respond(status: u16, body: &Value) -> Result<Ending, BoxError> {
    Ok(StoredResponse::json(status, body)?.into())
}

enum Database {
    Sqlite(SqliteStore),
    Postgres(Box<World>),
}

pub(super) struct Shop {
    pub(super) store: Arc<dyn Search>,
    pub(super) engine: Engine,
    pub(super) lists: Lists,
    pub(super) url: String,
    keyring: Option<String>,
    database: Database,
    folder: TempDir,
}

impl Shop {
    pub(super) async fn open(kind: Kind, is_encrypted: bool) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let secret = "11".repeat(32);
        let keys = is_encrypted.then(|| secret.parse::<Keyring>().expect("a key"));
        let (store, engine, url, database): (Arc<dyn Search>, _, _, _) = if kind == Kind::Sqlite {
            let url = format!("sqlite://{}/shop.db", folder.path().display());
            let store = SqliteStore::connect(&url).await.expect("a store");
            store.migrate().await.expect("migrated");
            let store = keys.into_iter().fold(store, SqliteStore::__with_keyring);
            (Arc::new(store.clone()), Engine::new(store.clone()), url, Database::Sqlite(store))
        } else {
            let world = World::new().await;
            let store = keys.into_iter().fold(world.store.clone(), idem::PostgresStore::__with_keyring);
            (
                Arc::new(store.clone()),
                Engine::new(store),
                world.database.url(),
                Database::Postgres(world.into()),
            )
        };
        let mut shop = Self { store, engine, lists: Lists::default(), url, keyring: None, database, folder };
        shop.keyring = is_encrypted.then(|| shop.file("keys", secret));
        shop
    }

    /// Writes a file, and returns its path.
    pub(super) fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.folder.path().join(name);
        fs::write(&path, content).expect("written");
        path.display().to_string()
    }

    pub(super) async fn sql(&self, sql: impl Into<String>) {
        let query = sqlx::raw_sql(AssertSqlSafe(sql.into()));
        match &self.database {
            Database::Sqlite(store) => drop(query.execute(store.pool()).await.expect("it runs")),
            Database::Postgres(world) => drop(query.execute(&world.pool).await.expect("it runs")),
        }
    }

    pub(super) async fn run<F>(
        &self,
        scope: &str,
        key: &str,
        work: impl FnOnce(Operation) -> F + Send + 'static,
    ) where
        F: Future<Output = Result<Ending, BoxError>> + Send + 'static,
    {
        // Many stories end with an error.
        drop(
            self.engine
                .run(id(scope, key), Fingerprint::of("order").finish(), &Policy::default(), work)
                .await,
        );
    }

    pub(super) async fn charge_as(&self, scope: &str, key: &str, story: &'static str, plan: Plan) {
        let lists = self.lists.clone();
        self.run(scope, key, move |op| lists.charge(op, story, plan)).await;
    }

    /// The story is the key.
    pub(super) async fn charge(&self, story: &'static str, plan: Plan) {
        self.charge_as("acct", story, story, plan).await;
    }

    /// The record and the rows of the story are gone, as after a failover.
    pub(super) async fn lose(&self, story: &str) {
        self.sql(format!("DELETE FROM idempotency_key WHERE key = '{story}'")).await;
        self.lists.books().retain(|id| !id.starts_with(&format!("ch_{story}_")));
    }

    pub(super) async fn decide(
        &self,
        story: &str,
        decision: impl FnOnce(&Record) -> Result<Decision, BoxError>,
    ) {
        let seen = self.store.find(&id("acct", story)).await.expect("read").expect("a record");
        let decided = Decided::new("on call", "a story").expect("valid");
        let decision = decision(&seen).expect("a decision");
        self.store.resolve(&seen, &decision, &decided, Policy::RETENTION).await.expect("decided");
    }

    pub(super) fn export(&self) -> String {
        let row = |it: &Payment| {
            format!("{},{},{}\n", it.id, if it.has_moved { "succeeded" } else { "failed" }, it.key)
        };
        ["id,status,key\n".to_owned()].into_iter().chain(self.lists.payments().iter().map(row)).collect()
    }

    /// Audits the lists, with the keyring.
    pub(super) async fn audit(&self, flags: &[&str]) -> Said {
        let booked = self.lists.books().join("\n");
        self.audit_files(self.export(), booked, flags).await
    }

    pub(super) async fn audit_files(
        &self,
        export: impl AsRef<[u8]>,
        booked: impl AsRef<[u8]>,
        flags: &[&str],
    ) -> Said {
        let export = self.file("export.csv", export);
        let booked = self.file("booked.txt", booked);
        let mut words = vec!["audit", &export, "--booked", &booked];
        words.extend((!flags.iter().any(|it| it.starts_with("--min-paid"))).then_some("--min-paid=0"));
        words.extend(self.keyring.iter().flat_map(|file| ["--keyring", file]));
        idem(&self.url, &[&words, flags].concat()).await
    }
}

pub(super) fn id(scope: &str, key: &str) -> KeyId {
    KeyId::new(Scope::new(scope).expect("a scope"), key.parse().expect("a key"))
}

/// Returns the id, the kind and the cause of each finding and each open payment in the output of `--json`.
pub(super) fn findings(said: &Said) -> Vec<String> {
    let audit: Value = serde_json::from_str(&said.text).unwrap_or_else(|_| panic!("no JSON: {said:?}"));
    let list = |name| audit.get(name).and_then(Value::as_array).expect("a list");
    let words = |it: &Value| {
        ["id", "kind", "cause"].map(|field| it.get(field).and_then(Value::as_str).expect("text")).join(" ")
    };
    list("findings").iter().chain(list("open")).map(words).collect()
}
