//! The handlers of the README and of the guides pass the crash tests.

// A copied handler that no test uses.
#![deny(dead_code)]

/// The handlers of a page, which `build.rs` has copied.
macro_rules! handlers_of {
    ($page:literal) => {
        include!(concat!(env!("OUT_DIR"), "/", $page, ".rs"));
    };
}

mod app_error;
mod backends;
mod balance;
mod batch_of_rows;
mod delayed;
mod effects;
mod first_job;
mod held_events;
mod holds;
mod jobs;
mod one_at_a_time;
mod receipt;
mod recipes;
mod shared_file;
mod transactions;
mod transfer;
mod without_faults;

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

#[test]
fn every_page_with_a_handler_is_tested() {
    let tests = [
        include_str!("manual/backends.rs"),
        include_str!("manual/effects.rs"),
        include_str!("manual/first_job.rs"),
        include_str!("manual/jobs.rs"),
        include_str!("manual/recipes/payout.rs"),
        include_str!("manual/transactions.rs"),
    ]
    .concat();
    for page in env!("PAGES").split(' ') {
        assert!(tests.contains(&format!("handlers_of!({page:?})")), "no test includes {page}");
    }
}
