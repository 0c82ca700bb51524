//! The tutorial's service on a file, with a provider that keeps a ledger.

use std::{
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Json, Router, extract,
    http::{HeaderMap, Request, StatusCode, Uri},
    routing::get,
};
use idem::{Engine, service::Running};
use payments::{App, Store, TABLES, provider::Provider, receipt::Mailer, wire};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tower::ServiceExt as _;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Mode {
    #[default]
    Works,
    Refuses,
    LosesReplies,
}

/// It recognises a repeated charge by its key, but not a repeated refund.
#[derive(Default)]
pub(super) struct Bank {
    mode: Mutex<Mode>,
    /// The path and the key of each call that was carried out.
    ledger: Mutex<Vec<(String, String)>>,
}

impl Bank {
    pub(super) fn set(&self, mode: Mode) {
        *self.mode.lock().expect("no panic") = mode;
    }

    pub(super) fn keys(&self, path: &str) -> Vec<String> {
        let ledger = self.ledger.lock().expect("no panic");
        ledger.iter().filter(|(called, _)| called == path).map(|(_, key)| key.clone()).collect()
    }

    pub(super) fn call(&self, path: &str, key: &str) -> Result<Json<Value>, StatusCode> {
        let mode = *self.mode.lock().expect("no panic");
        if mode == Mode::Refuses {
            return Err(StatusCode::TOO_MANY_REQUESTS);
        }
        let entry = (path.to_owned(), key.to_owned());
        let mut ledger = self.ledger.lock().expect("no panic");
        if path != "/charges" || !ledger.contains(&entry) {
            ledger.push(entry);
        }
        if mode == Mode::LosesReplies {
            return Err(StatusCode::GATEWAY_TIMEOUT);
        }
        Ok(Json(json!({ "id": key, "status": "succeeded" })))
    }
}

pub(super) struct Tutorial {
    pub(super) store: Store,
    pub(super) engine: Engine,
    pub(super) app: App,
    pub(super) bank: Arc<Bank>,
    router: Router,
    running: Running,
    _provider: JoinSet<std::io::Result<()>>,
}

impl Tutorial {
    pub(super) async fn start(folder: &Path, bank: Arc<Bank>, settings: fn(Engine) -> Engine) -> Self {
        let shared = Arc::clone(&bank);
        let answer = async move |uri: Uri, headers: HeaderMap, _body: String| {
            shared.call(uri.path(), headers.get("idempotency-key").expect("a key").to_str().expect("text"))
        };
        let shared = Arc::clone(&bank);
        let find = async move |extract::Path((what, key)): extract::Path<(String, String)>| {
            let is_known = shared.keys(&format!("/{what}")).contains(&key);
            Json(Value::from_iter(is_known.then(|| json!({ "id": key, "status": "succeeded" }))))
        };
        let provider = Router::new().route("/{what}/{key}", get(find)).fallback(answer);
        Self { bank, ..Self::with_provider(&folder.join("shop.db"), provider, settings).await }
    }

    /// Starts a service whose calls go to this router, and not to its `bank`.
    pub(super) async fn with_provider(file: &Path, provider: Router, settings: fn(Engine) -> Engine) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let mut server = JoinSet::new();
        server.spawn(axum::serve(listener, provider).into_future());

        let store = Store::connect(&format!("sqlite://{}", file.display())).await.expect("a store");
        store.migrate().await.expect("migrated");
        for sql in
            [TABLES, "INSERT OR IGNORE INTO users VALUES ('root@localhost', 'admin', 'acct_1', 'token')"]
        {
            sqlx::raw_sql(sql).execute(store.pool()).await.expect("the tables");
        }
        let mailer = Mailer { http: reqwest::Client::new(), url: url.clone() };
        let provider = Provider { http: reqwest::Client::new(), url, webhook_secret: "secret".into() };
        let engine = settings(Engine::new(store.clone()));
        let app = App { store: store.clone(), provider, mailer };
        let (router, service) = wire(engine.clone(), app.clone());
        let running = service.without_worker().without_relay().start();
        Self { store, engine, app, bank: Arc::default(), router, running, _provider: server }
    }

    /// Starts a service in which the order `first` is paid.
    pub(super) async fn with_a_payment(folder: &Path) -> Self {
        let service = Self::start(folder, Arc::default(), |engine| engine).await;
        assert_eq!(service.pay("pay-first", "first").await, 201);
        service
    }

    /// Leaves the database in another folder, because the connections to its file close only in the background.
    pub(super) async fn stop_into(self, folder: &Path) -> Arc<Bank> {
        self.running.stop(Duration::from_mins(1)).await;
        let copy = sqlx::query("VACUUM INTO $1").bind(format!("{}/shop.db", folder.display()));
        copy.execute(self.store.pool()).await.expect("a copy");
        self.bank
    }

    pub(super) async fn pay(&self, key: &str, order: &str) -> StatusCode {
        self.post("/v1/payments", key, json!({ "order": order, "card": "visa", "cents": 500 })).await
    }

    /// Refunds the whole first payment.
    pub(super) async fn refund(&self, key: &str) -> StatusCode {
        let payment = self.bank.keys("/charges").remove(0);
        self.post(&format!("/v1/payments/{payment}/refunds"), key, json!(500)).await
    }

    pub(super) async fn post(&self, path: &str, key: &str, body: Value) -> StatusCode {
        let request = Request::post(path).header("idempotency-key", key);
        let request = request.header("authorization", "Bearer token");
        let request = request.header("content-type", "application/json").body(body.to_string());
        self.router.clone().oneshot(request.expect("a request")).await.expect("a response").status()
    }

    /// Lets so much time pass that no call can be in flight.
    pub(super) async fn wait(&self) {
        self.store.__elapse(Duration::from_mins(2)).await.expect("later");
    }

    /// Lets the worker go as far as it can: a run may end in doubt, and go on after a finding.
    pub(super) async fn run_worker(&self) {
        for _ in 0..4 {
            self.store.__elapse(Duration::from_mins(10)).await.expect("later");
            let (_, worker, _) = wire(self.engine.clone(), self.app.clone()).1.start_in_trial();
            worker.pass().await.expect("a pass");
        }
    }

    pub(super) async fn count(&self, sql: &'static str) -> usize {
        sqlx::query(sql).fetch_all(self.store.pool()).await.expect("rows").len()
    }
}
