//! The shop of `docs/guides/browser.md`, which `browser.mjs` starts.
//!
//! Without arguments it creates a Postgres database, prints its URL, and drops it when its input ends. A server takes
//! the URLs of its database and of the provider, and prints its address. With `hurried` as a third argument, its
//! worker takes over from a killed server within seconds.

#![expect(clippy::duplicate_mod, reason = "the same shop on two stores, which share no trait")]

mod account;
mod provider;

#[path = "routes"]
mod postgres {
    type Store = idem::PostgresStore;
    pub(crate) mod app;
    mod at_most_once;
    #[cfg(test)]
    mod crash_tests;
    mod orders;
    mod payment;
    mod refunds;
    mod repeatable;

    #[cfg(test)]
    use idem::testing::PostgresHarness as Harness;

    #[cfg(test)]
    async fn harness() -> Harness {
        Harness::connect(&idem_test_support::postgres().url()).await.unwrap()
    }

    #[cfg(test)]
    const STORE_OF: fn(&Harness) -> Store = Harness::postgres;
}

#[path = "routes"]
mod sqlite {
    type Store = idem::SqliteStore;
    pub(crate) mod app;
    mod at_most_once;
    #[cfg(test)]
    mod crash_tests;
    mod orders;
    mod payment;
    mod refunds;
    mod repeatable;

    #[cfg(test)]
    use idem::testing::SqliteHarness as Harness;

    #[cfg(test)]
    async fn harness() -> Harness {
        idem::testing::Harness::start().await
    }

    #[cfg(test)]
    const STORE_OF: fn(&Harness) -> Store = Harness::sqlite;
}

use std::sync::Arc;

use idem::BoxError;
use provider::HttpProvider;

async fn lend_a_database() -> Result<(), BoxError> {
    let database = idem_test_support::postgres().database().await;
    println!("{}", database.url());
    tokio::io::copy(&mut tokio::io::stdin(), &mut tokio::io::sink()).await?;
    Ok(())
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, database, provider, rest @ ..] = arguments.as_slice() else { return lend_a_database().await };
    let (provider, is_hurried) = (Arc::new(HttpProvider::at(provider)?), rest == ["hurried"]);
    if database.starts_with("sqlite:") {
        sqlite::app::serve(database, provider, is_hurried).await
    } else {
        postgres::app::serve(database, provider, is_hurried).await
    }
}
