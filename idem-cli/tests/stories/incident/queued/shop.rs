//! A service on either store, whose queued jobs fail until it is mended.

use super::*;
use idem_test_kit::name_of;

#[derive(Clone)]
pub(super) enum Store {
    Sqlite(SqliteStore),
    Postgres(PostgresStore),
}

/// The transactions of the two stores share no trait.
macro_rules! on_either {
    ($shop:expr, $store:ident => $code:expr) => {
        match &$shop.store {
            Store::Sqlite($store) => $code,
            Store::Postgres($store) => $code,
        }
    };
}
pub(super) use on_either;

/// Its jobs fail with their input as the error, until it is mended. The input `call` first makes a call that times out.
pub(super) struct Shop {
    pub(super) store: Store,
    pub(super) is_mended: Arc<AtomicBool>,
    done: Arc<Mutex<Vec<String>>>,
}

impl Shop {
    pub(super) async fn of(incident: &Incident) -> Self {
        let store = if incident.url.starts_with("sqlite") {
            Store::Sqlite(SqliteStore::connect(&incident.url).await.expect("a store"))
        } else {
            // On a busy machine, the console can need more than the default to search a large outbox.
            let settings = idem::postgres::Settings::new().call_timeout(DAY / 24).expect("in its limits");
            let pool = PostgresStore::pool_options().connect(&incident.url).await.expect("a pool");
            Store::Postgres(PostgresStore::with(pool, settings).await.expect("a store"))
        };
        Self { store, is_mended: Arc::default(), done: Arc::default() }
    }

    pub(super) fn job(&self, name: &str) -> Job<String, ()> {
        let engine = on_either!(self, store => Engine::new(store.clone()));
        let (is_mended, done) = (Arc::clone(&self.is_mended), Arc::clone(&self.done));
        Job::new(&engine, name, async move |mut op: Operation, input: String| {
            let is_mended = is_mended.load(Ordering::Relaxed);
            if input == "call" {
                let call = async |_| if is_mended { Ok(()) } else { Err(idem::Fault::unknown("timed out")) };
                op.effect("pay", Effect::keyed(DAY / 4), call).await?;
            }
            if !is_mended {
                return Err(input.into());
            }
            done.lock().expect("no panic").push(input);
            Ok(())
        })
    }

    pub(super) async fn emit(&self, messages: impl IntoIterator<Item = Message>) {
        let messages = Vec::from_iter(messages);
        on_either!(self, store => {
            let mut tx = store.pool().begin().await.expect("a transaction");
            store.outbox().add_all(&mut tx, messages).await.expect("added");
            tx.commit().await.expect("committed");
        });
    }

    pub(super) async fn queue(&self, name: &str, key: &str, input: &str) {
        self.emit([name_of(&self.job(name)).message(key, input.to_owned()).expect("a message")]).await;
    }

    pub(super) async fn pass(&self, names: &[&str], max_tries: u32) {
        let relay = on_either!(self, store => Relay::without_publisher(store.clone()));
        let relay = names.iter().fold(relay, |relay, name| relay.job(&self.job(name)));
        let patient = relay.lease(Duration::from_hours(1)).within(Duration::from_mins(10));
        patient.max_tries(max_tries).pass().await.expect("a pass");
    }

    pub(super) async fn mend(&self, names: &[&str]) -> Vec<String> {
        self.is_mended.store(true, Ordering::Relaxed);
        self.pass(names, 20).await;
        let mut done = std::mem::take(&mut *self.done.lock().expect("no panic"));
        done.sort();
        done
    }

    /// Also sweeps, as a worker does.
    pub(super) async fn elapse(&self, by: Duration) {
        match &self.store {
            Store::Sqlite(store) => store.__elapse(by).await.expect("moved"),
            Store::Postgres(store) => {
                idem_test_support::elapse_all(store.pool(), "idempotency_key", by).await;
            }
        }
        on_either!(self, store => idem::admin::Admin::sweep(store, 1000).await.expect("swept"));
    }

    /// 130 jobs of two names die of three causes.
    pub(super) async fn deploy_badly(&self) {
        for (name, cause, keys) in
            [("receipt", "no template", 0..70), ("receipt", HOSTILE, 70..90), (LABEL, "429", 0..40)]
        {
            let job = self.job(name);
            self.emit(keys.map(|key| {
                name_of(&job).message(format!("<i>order-{key}"), cause.to_owned()).expect("a message")
            }))
            .await;
        }
        self.pass(&["receipt", LABEL], 1).await;
        self.elapse(Duration::from_hours(2)).await;
    }

    /// Returns a shop that encrypts, and the flag that gives the command its keyring.
    pub(super) async fn encrypted(incident: &Incident) -> (Self, String) {
        let mut shop = Self::of(incident).await;
        let keyring = Keyring::new(&[0x77; 32]).expect("a key");
        shop.store = match shop.store {
            Store::Sqlite(store) => Store::Sqlite(store.__with_keyring(keyring)),
            Store::Postgres(store) => Store::Postgres(store.__with_keyring(keyring)),
        };
        let file = incident.folder.path().join("keyring");
        fs::write(&file, "77".repeat(32)).expect("written");
        (shop, format!("--keyring={}", file.display()))
    }

    pub(super) async fn schedule(&self, name: &str, key: impl serde::Serialize, time: SystemTime) {
        self.emit([name_of(&self.job(name)).message_at(key, String::new(), time).expect("a message")]).await;
    }

    /// Asserts that a page of the console has these texts, after its redirect if it has one.
    pub(super) async fn shows(&self, path: &str, form: Option<&str>, texts: &[&str]) -> String {
        let desk = on_either!(self, store => Desk::new(store.clone()));
        let console = Console::new(desk, |_| Some(Person::new("anna").decides(true).reveals(true))).router();
        let request = if form.is_some() { Request::post(path) } else { Request::get(path) };
        let request = request
            .header("sec-fetch-site", "same-origin")
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Body::from(form.unwrap_or_default().to_owned()));
        let mut response = console.clone().oneshot(request.expect("a request")).await.expect("a response");
        if let Some(location) = response.headers().get("location") {
            let request = Request::get(location.as_bytes()).body(Body::empty());
            response = console.oneshot(request.expect("a request")).await.expect("a response");
        }
        let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
        let (_, main) = str::from_utf8(&body).expect("text").rsplit_once("<main").expect("a page");
        assert!(texts.iter().all(|text| main.contains(text)), "{path} lacks one of {texts:?}: {main}");
        main.to_owned()
    }

    pub(super) fn name(&self, job: &str, key: &str) -> String {
        self.job(job).id(key).expect("an id").name()
    }
}
