//! Tells a broker that is down from a message that it refuses.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;

use crate::outbox::MessageId;

/// How long a topic whose messages fail is left out.
const PAUSE: Duration = Duration::from_secs(5);

/// The failures that are remembered. After more failures, each message has one more try.
const REMEMBERED: usize = 10_000;

/// What a relay knows about its broker. The failure of a message counts as a try if the broker has taken another message since this
/// message last failed.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The number of messages that this relay has published.
    published: u64,
    /// This number at the last failure of each message.
    failed: HashMap<MessageId, u64>,
    /// The end of the pause of each topic that fails.
    paused: HashMap<String, Instant>,
}

impl Health {
    /// Returns the paused topics, and whether a pause has just ended.
    pub(super) fn paused(&mut self) -> (Vec<String>, bool) {
        let (now, before) = (Instant::now(), self.paused.len());
        self.paused.retain(|_, until| now < *until);
        (self.paused.keys().cloned().collect(), self.paused.len() < before)
    }

    pub(super) fn pause(&mut self, topic: &str) {
        self.paused.insert(topic.to_owned(), Instant::now() + PAUSE);
    }

    /// Ends all pauses.
    pub(super) fn resume(&mut self) {
        self.paused.values_mut().for_each(|until| *until = Instant::now());
    }

    /// Learns from a batch. Returns for each failed message whether the failure counts as a try.
    pub(super) fn learn(&mut self, published: &[MessageId], failed: &[MessageId]) -> Vec<bool> {
        self.published += published.len() as u64;
        for id in published {
            self.failed.remove(id);
        }
        if self.failed.len() > REMEMBERED {
            self.failed.clear();
        }
        let count = |id| {
            let before = self.failed.insert(id, self.published);
            !published.is_empty() || before.is_some_and(|before| before < self.published)
        };
        failed.iter().copied().map(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_failure_counts_only_while_the_broker_takes_other_messages() {
        let [bad, good] = [1, 2].map(|id| MessageId::from(Uuid::from_u128(id)));
        let mut health = Health::default();
        for _ in 0..3 {
            assert_eq!(health.learn(&[], &[bad, good]), [false, false]);
        }
        assert_eq!(health.learn(&[good], &[bad]), [true]);
        assert_eq!(health.learn(&[], &[bad]), [false], "nothing was published since");
        assert_eq!(health.learn(&[good], &[]), [false; 0]);
        assert_eq!(health.learn(&[], &[bad]), [true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_ends_with_one_small_batch() {
        let mut health = Health::default();
        health.pause("full");
        assert_eq!(health.paused(), (vec!["full".to_owned()], false));
        tokio::time::advance(PAUSE).await;
        assert_eq!([health.paused(), health.paused()], [(vec![], true), (vec![], false)]);
    }
}
