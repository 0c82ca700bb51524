//! A publisher that stays within the process.

use async_trait::async_trait;
use tokio::sync::mpsc;

use super::{Outgoing, Publisher};
use crate::BoxError;

/// Sends messages to a receiver in this process. Use it in tests, and for work that may be lost when the
/// process ends.
///
/// A message counts as published when it is in the channel. If the process dies, the messages in the channel
/// are lost. Use a broker for messages that must not be lost.
#[derive(Clone, Debug)]
pub struct MemoryPublisher {
    sender: mpsc::Sender<Outgoing>,
}

impl MemoryPublisher {
    /// Creates a publisher and its receiver. Publishing waits while the channel holds `capacity` messages (at
    /// least 1).
    pub fn bounded(capacity: usize) -> (Self, mpsc::Receiver<Outgoing>) {
        let (sender, receiver) = mpsc::channel(capacity.max(1));
        (Self { sender }, receiver)
    }
}

#[async_trait]
impl Publisher for MemoryPublisher {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        Ok(self.sender.reserve().await.map(|slot| slot.send(message.clone()))?)
    }
}
