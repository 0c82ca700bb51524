//! Tells a broker that is down from a message that it refuses.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;

use crate::outbox::{MessageId, Outgoing, queued::is_job};

/// How long a topic whose messages fail is left out.
pub(super) const PAUSE: Duration = Duration::from_secs(5);

/// The failures that are remembered. After more failures, each message has one more try.
const REMEMBERED: usize = 100_000;

/// What a relay knows about its broker. The failure of a message counts as a try if the broker has taken another message since this
/// message last failed.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The number of messages that this relay has published.
    published: u64,
    /// This number at the last failure of each message.
    failed: HashMap<MessageId, u64>,
    /// This number at the last success of each topic.
    topics: HashMap<String, u64>,
    paused: HashMap<String, Pause>,
    /// The topics of the jobs that this relay has left to others. `None` stands for all events.
    left: HashSet<Option<String>>,
}

/// The pause of a topic that fails.
#[derive(Debug)]
struct Pause {
    until: Instant,
    /// Its failures take time, so not even its new messages are tried.
    is_slow: bool,
}

impl Health {
    /// Returns the paused topics, and whether a pause has just ended.
    pub(super) fn paused(&mut self) -> (Vec<String>, bool) {
        let (now, before) = (Instant::now(), self.paused.len());
        self.paused.retain(|_, pause| now < pause.until);
        (self.paused.keys().cloned().collect(), self.paused.len() < before)
    }

    /// Returns the paused topics whose new messages are worth a try, since they may have another receiver.
    pub(super) fn first_tries(&self) -> Vec<String> {
        self.paused.iter().filter(|(_, pause)| !pause.is_slow).map(|(topic, _)| topic.clone()).collect()
    }

    pub(super) fn has_pauses(&self) -> bool {
        !self.paused.is_empty()
    }

    /// A quick failure does not make a pause longer, or new messages could keep the old ones waiting.
    pub(super) fn pause(&mut self, topic: &str, is_slow: bool) {
        let pause = Pause { until: Instant::now() + PAUSE, is_slow };
        if is_slow || !self.paused.contains_key(topic) {
            self.paused.insert(topic.to_owned(), pause);
        }
    }

    /// Pauses the topic of a message that this relay cannot handle, so that another relay gets it. Returns whether
    /// that is news.
    pub(super) fn leave_to_others(&mut self, message: &Outgoing) -> bool {
        // Like a slow topic, it gets no turns for new messages.
        self.pause(message.topic(), true);
        self.is_first_left(message)
    }

    /// Notes a message that this relay cannot handle, and returns whether that is news.
    pub(super) fn is_first_left(&mut self, message: &Outgoing) -> bool {
        if self.left.len() > REMEMBERED {
            self.left.clear();
        }
        self.left.insert(is_job(message).then(|| message.topic().to_owned()))
    }

    /// Ends all pauses.
    pub(super) fn resume(&mut self) {
        self.paused.values_mut().for_each(|pause| pause.until = Instant::now());
    }

    /// Returns whether the topic has had a success since this message last failed. Then its receiver fails, and
    /// not the topic.
    pub(super) fn fails_alone(&self, id: MessageId, topic: &str) -> bool {
        self.failed.get(&id).zip(self.topics.get(topic)).is_some_and(|(failed, succeeded)| failed < succeeded)
    }

    pub(super) fn succeeded(&mut self, topic: &str) {
        if self.topics.len() > REMEMBERED {
            self.topics.clear();
        }
        self.topics.insert(topic.to_owned(), self.published);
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
        health.pause("full", false);
        assert_eq!(health.paused(), (vec!["full".to_owned()], false));
        tokio::time::advance(PAUSE).await;
        assert_eq!([health.paused(), health.paused()], [(vec![], true), (vec![], false)]);
    }
}
