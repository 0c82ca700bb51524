//! A fake provider.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, MutexGuard},
};

use idem_core::Fault;

/// A provider that pays once for each key. Its clones share their books.
#[derive(Clone, Debug, Default)]
pub struct Bank(Arc<Mutex<Books>>);

/// What a [`Bank`] has done, and what it does next.
#[derive(Debug, Default)]
pub struct Books {
    /// How it treats the next calls.
    pub mood: Mood,
    /// Refused and repeated calls count too.
    pub calls: usize,
    /// What was paid, by provider key.
    pub paid: BTreeMap<String, String>,
}

/// How a [`Bank`] treats a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mood {
    /// It pays, and says so.
    #[default]
    Pays,
    /// It does not pay, and says so.
    Refuses,
    /// It pays, and the caller gets a 500.
    HidesPayment,
    /// It pays, and never answers.
    Hangs,
}

impl Bank {
    /// Pays `what`, unless it has paid for this key.
    pub async fn pay(&self, key: String, what: String) -> Result<(), Fault> {
        match self.book(key, what) {
            Mood::Pays => Ok(()),
            Mood::Refuses => Err(Fault::not_done("the account of Ann is closed")),
            Mood::HidesPayment => Err(Fault::unknown("500")),
            Mood::Hangs => pending().await,
        }
    }

    /// Locks the books.
    pub fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap()
    }

    /// Returns what was paid, sorted.
    pub fn ledger(&self) -> Vec<String> {
        let mut ledger: Vec<_> = self.books().paid.values().cloned().collect();
        ledger.sort();
        ledger
    }

    /// From now on, a repeat of an earlier call is a new payment, as it is after a real provider's window.
    pub fn forget_keys(&self) {
        let payments = self.ledger().into_iter().enumerate();
        self.books().paid = payments.map(|(number, what)| (format!("forgotten {number}"), what)).collect();
    }

    fn book(&self, key: String, what: String) -> Mood {
        let mut books = self.books();
        books.calls += 1;
        if books.mood != Mood::Refuses {
            books.paid.entry(key).or_insert(what);
        }
        books.mood
    }
}
