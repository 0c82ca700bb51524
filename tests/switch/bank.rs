//! The provider. It runs in the test's process, so its ledger outlives each kill.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, MutexGuard},
};

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::post,
};
use idem::{Fault, testing::Provider};
use tokio::net::TcpListener;

/// What a caller gets once the bank has charged.
#[derive(Clone, Copy, Default)]
pub(crate) enum Response {
    #[default]
    Success,
    Failure,
    Nothing,
}

#[derive(Default)]
struct Books {
    response: Response,
    /// By provider key.
    charges: BTreeMap<String, String>,
}

#[derive(Clone)]
pub(crate) struct Bank {
    pub(crate) url: String,
    books: Arc<Mutex<Books>>,
}

impl Bank {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bank = Self { url: format!("http://{}", listener.local_addr().unwrap()), books: Arc::default() };
        let router = Router::new().route("/{key}", post(charge)).with_state(bank.clone());
        tokio::spawn(axum::serve(listener, router).into_future());
        bank
    }

    pub(crate) fn respond_with(&self, response: Response) {
        self.books().response = response;
    }

    /// Returns what was charged, sorted.
    pub(crate) fn ledger(&self) -> Vec<String> {
        let mut ledger: Vec<_> = self.books().charges.values().cloned().collect();
        ledger.sort();
        ledger
    }

    /// From now on, a repeat of an earlier call is a new charge, as it is after a real provider's window.
    pub(crate) fn forget_keys(&self) {
        let charges = self.ledger().into_iter().enumerate();
        self.books().charges = charges.map(|(number, what)| (format!("forgotten {number}"), what)).collect();
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().unwrap()
    }
}

async fn charge(State(bank): State<Bank>, Path(key): Path<String>, what: String) -> StatusCode {
    bank.books().charges.entry(key).or_insert(what);
    let response = bank.books().response;
    match response {
        Response::Success => StatusCode::CREATED,
        Response::Failure => StatusCode::INTERNAL_SERVER_ERROR,
        Response::Nothing => pending().await,
    }
}

/// How the service reaches the bank, or the fake of a crash test.
#[derive(Clone)]
pub(crate) enum BankClient {
    Http(reqwest::Client, String),
    Fake(Provider),
}

impl BankClient {
    pub(crate) fn at(url: String) -> Self {
        Self::Http(http_client(), url)
    }

    pub(crate) async fn charge(&self, key: String, what: String) -> Result<(), Fault> {
        match self {
            Self::Http(client, url) => {
                client.post(format!("{url}/{key}")).body(what).send().await?.error_for_status()?;
            }
            Self::Fake(provider) => _ = provider.call(key, what).await?,
        }
        Ok(())
    }
}

/// It keeps no connections, since their processes and runtimes end.
pub(crate) fn http_client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build().unwrap()
}
