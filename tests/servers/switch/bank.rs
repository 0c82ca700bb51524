//! The provider, behind HTTP. It runs in the test's process, so its ledger outlives each kill.

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::post,
};
use idem::{Fault, testing::Provider};
use idem_test_kit::Bank;
use tokio::net::TcpListener;

/// Serves the bank, and returns its URL.
pub(crate) async fn serve(bank: &Bank) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let router = Router::new().route("/{key}", post(charge)).with_state(bank.clone());
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

async fn charge(State(bank): State<Bank>, Path(key): Path<String>, what: String) -> StatusCode {
    match bank.pay(key, what).await {
        Ok(()) => StatusCode::CREATED,
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR,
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
