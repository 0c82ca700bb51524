//! A slow provider, and the receiver of events.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use idem::{
    BoxError, Engine, Job, JobName,
    outbox::{Outgoing, Publisher},
};
use tokio::sync::watch;

/// A provider whose calls hang until it is opened.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate {
    is_open: watch::Sender<bool>,
    begun: Arc<Mutex<Vec<u32>>>,
}

impl Gate {
    pub(crate) fn job(&self, engine: &Engine, name: JobName<u32>) -> Job<u32, ()> {
        name.job(engine, self.clone(), async |_, gate, input| {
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
