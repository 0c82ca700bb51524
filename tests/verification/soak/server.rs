//! The processes of `tests/verification/run soak`. Each prints its port first.
//!
//! Without arguments it is the provider. A server takes the URL of its database, the provider's port and the
//! retention in seconds, and prints each message that it publishes. With `SOAK_ROLLED_BACK` it does not wrap
//! `/charges`, and with `SOAK_DEFAULT_TIMES` it keeps the library's lease, grace and passes.

#![expect(clippy::duplicate_mod, reason = "the same service on two stores, which share no trait")]

mod provider;
mod stop;

mod postgres {
    type Store = idem::PostgresStore;
    mod fee;
    pub(crate) mod shop;

    async fn connect(url: &str) -> Result<Store, idem::BoxError> {
        Ok(match crate::keyring()? {
            Some(keyring) => Store::connect_encrypted(url, keyring).await?,
            None => Store::connect(url).await?,
        })
    }
}

#[path = "postgres"]
mod sqlite {
    type Store = idem::SqliteStore;
    mod fee;
    pub(crate) mod shop;

    async fn connect(url: &str) -> Result<Store, idem::BoxError> {
        use idem::sqlite::Settings;

        let settings = crate::keyring()?.into_iter().fold(Settings::new(), Settings::keyring);
        Ok(Store::with(url.parse()?, settings).await?)
    }
}

use std::time::Duration;

use idem::{BoxError, encryption::Keyring};
use provider::Provider;
use tokio::net::TcpListener;

fn keyring() -> Result<Option<Keyring>, BoxError> {
    Ok(std::env::var_os("IDEM_KEYRING").map(|_| Keyring::from_env()).transpose()?)
}

async fn listen() -> Result<TcpListener, BoxError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?.port());
    Ok(listener)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let arguments: Vec<String> = std::env::args().collect();
    let [_, url, provider, retention] = arguments.as_slice() else { return provider::serve().await };
    let (provider, retention) = (Provider::at(provider.parse()?), Duration::from_secs(retention.parse()?));
    if url.starts_with("sqlite:") {
        sqlite::shop::serve(url, provider, retention).await
    } else {
        postgres::shop::serve(url, provider, retention).await
    }
}
