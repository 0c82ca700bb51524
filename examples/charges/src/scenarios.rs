//! The failures between a client and its payment, played over TCP.

#[cfg(feature = "postgres")]
mod connections;
mod crashes;
mod requests;

#[cfg(feature = "postgres")]
pub(crate) use connections::*;
pub(crate) use crashes::*;
pub(crate) use requests::*;

use std::time::Duration;

use idem::BoxError;
use tokio::time::timeout;

use super::{client::Got, intent::Intent, world::World};

/// The answer, and the number of charges for the order in the gateway's ledger.
#[derive(Debug)]
pub(crate) struct Seen {
    pub(crate) answers: String,
    pub(crate) charges: usize,
}

pub(crate) type Outcome = Result<Seen, BoxError>;

/// Runs a scenario, and stops it if it waits too long.
pub(crate) async fn play(scenario: impl Future<Output = Outcome>) -> Outcome {
    timeout(Duration::from_mins(2), scenario).await?
}

/// Fails a scenario if the condition is false.
fn must(holds: bool, what: &str) -> Result<(), BoxError> {
    if holds { Ok(()) } else { Err(format!("this is not true: {what}").into()) }
}

impl Got {
    /// Checks the status and returns the answer. `""` stands for an answer of the handler, any other text for the type of the
    /// library's problem.
    fn must_be(self, status: u16, problem: &str) -> Result<Self, BoxError> {
        if (self.status, self.problem().as_str()) == (status, problem) {
            return Ok(self);
        }
        Err(format!("expected {status} {problem}, got {} {:?}", self.status, self.body).into())
    }

    /// Checks for a replay of `first`: the same status, bytes and headers, and the marker.
    fn must_replay(self, first: &Self) -> Result<Self, BoxError> {
        must(self.is_replay() && !first.is_replay(), "only the second is a replay")?;
        must((self.status, &self.body) == (first.status, &first.body), "status and bytes are the same")?;
        must(self.lasting_headers() == first.lasting_headers(), "the headers are the same")?;
        Ok(self)
    }
}

impl World {
    /// The end of a scenario: checks that the gateway has exactly this many charges for the order.
    fn seen(&self, intent: &Intent, charges: usize, answers: impl Into<String>) -> Outcome {
        let booked = self.provider.charges(&intent.order.reference);
        must(booked == charges, &format!("the gateway holds {charges} charges and not {booked}"))?;
        Ok(Seen { answers: answers.into(), charges })
    }
}
