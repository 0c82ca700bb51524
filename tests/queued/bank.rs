//! The provider of payouts, a slow one, and the receiver of events.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
};

use async_trait::async_trait;
use idem::{
    BoxError, Engine, Fault, Job,
    outbox::{Outgoing, Publisher},
};
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mood {
    #[default]
    Pays,
    Refuses,
    /// It pays, and the caller gets a 500.
    HidesPayment,
}

#[derive(Debug, Default)]
pub(crate) struct Books {
    pub(crate) mood: Mood,
    pub(crate) calls: usize,
    /// By provider key.
    pub(crate) paid: BTreeSet<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Bank(Arc<Mutex<Books>>);

impl Bank {
    pub(crate) fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap()
    }

    pub(crate) fn pay(&self, key: String) -> Result<(), Fault> {
        let mut books = self.books();
        books.calls += 1;
        if books.mood == Mood::Refuses {
            return Err(Fault::not_done("the account of Ann is closed"));
        }
        books.paid.insert(key);
        if books.mood == Mood::HidesPayment { Err(Fault::unknown("500")) } else { Ok(()) }
    }
}

/// A provider whose calls hang until it is opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate {
    is_open: watch::Sender<bool>,
    begun: Arc<Mutex<Vec<u32>>>,
}

impl Gate {
    pub(crate) fn job(&self, engine: &Engine, name: &str) -> Job<u32, ()> {
        let gate = self.clone();
        Job::new(engine, name, async move |_, input: u32| {
            gate.begun.lock().unwrap().push(input);
            gate.is_open.subscribe().wait_for(|is_open| *is_open).await?;
            Ok(())
        })
    }

    /// The inputs of the runs so far.
    pub(crate) fn begun(&self) -> Vec<u32> {
        self.begun.lock().unwrap().clone()
    }

    pub(crate) fn open(&self) {
        self.is_open.send_replace(true);
    }
}

/// Acknowledges everything, like the receiver of the tutorial, unless it is down. It refuses the topics
/// `down` and `invalid`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Receiver {
    pub(crate) is_down: bool,
    pub(crate) topics: Arc<Mutex<Vec<String>>>,
}

impl Receiver {
    pub(crate) fn topics(&self) -> Vec<String> {
        self.topics.lock().unwrap().clone()
    }
}

#[async_trait]
impl Publisher for Receiver {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        self.topics.lock().unwrap().push(message.topic().to_owned());
        if message.topic() == "invalid" {
            return Err(idem::error::Invalid::new("topic", "another one").into());
        }
        if self.is_down || message.topic() == "down" { Err("the receiver is down".into()) } else { Ok(()) }
    }
}
