//! The broker to which the relay publishes.

use std::{assert_matches, fmt, future::pending, sync::Arc};

use async_trait::async_trait;
use idem::{
    BoxError,
    outbox::{Outgoing, Publisher},
};
use tokio::task;

use crate::{
    facts::Row,
    features::Feature as F,
    host::Host,
    story::{Fault, Place},
};

pub(crate) struct Broker(pub(crate) Arc<Host>);

/// Lets the clock run until the relay gives up a message.
struct Hanging<'a>(&'a Host, Option<task::Id>);

impl Drop for Hanging<'_> {
    fn drop(&mut self) {
        if let Some(io) = self.0.state().relays.get_mut(&self.1) {
            *io = tokio::runtime::Handle::try_current().is_ok().then(|| self.0.io());
        }
    }
}

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let row: Row = str::from_utf8(message.payload())?.parse()?;
        let (key, fault) = (row.key, self.0.reach(row.key, Place::Publish));
        if fault.is_none_or(|(_, is_after)| is_after) {
            self.0.outside.facts().published.insert(message.id().to_string(), row);
        }
        let Some((fault, is_after)) = fault else { return Ok(()) };
        let moment = if is_after { "after the broker has a message" } else { "before a message is sent" };
        if fault == Fault::Hang {
            self.0.outside.facts().meet(key, F::HangingBroker);
            self.0.outside.facts().note(format!("{key}: the broker hangs {moment}"));
            let hanging = Hanging(&self.0, task::try_id());
            self.0.state().relays.insert(hanging.1, None);
            pending::<()>().await;
        }
        self.0.strike(key, fault, moment).await;
        assert_matches!(fault, Fault::Lose(_));
        let mut facts = self.0.outside.facts();
        facts.meet(key, F::BrokerErrors);
        facts.note(format!("{key}: the connection to the broker breaks {moment}"));
        Err("the connection broke".into())
    }
}

impl fmt::Debug for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Broker")
    }
}
