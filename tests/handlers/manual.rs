//! The handlers of the README and of the guides pass the crash tests.

// A copied handler that no test uses.
#![deny(dead_code)]

mod effects;
mod pages;
mod transactions;

use std::{cell::RefCell, fmt::Display};

use idem::testing::{Provider, ProviderError};

thread_local! {
    /// The pages call free functions. Each test has one thread.
    static BANK: RefCell<Option<Provider>> = const { RefCell::new(None) };
}

fn install(bank: Provider) -> Provider {
    BANK.set(Some(bank.clone()));
    bank
}

async fn call(input: impl Display + Send, key: &str) -> Result<String, ProviderError> {
    BANK.with_borrow(Clone::clone).unwrap().call(key, input).await
}
