//! The relay's circuit breaker for each topic, and the test that tells a broker that is down from a message
//! that the broker refuses.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;

use crate::outbox::{MessageId, Outgoing, queued::is_job};

/// How long claims leave out a topic whose messages fail.
pub(super) const TOPIC_PAUSE: Duration = Duration::from_secs(5);

/// The size above which a collection of [`Health`] is cleared. A message whose failure is forgotten gets one
/// more try.
const MAX_REMEMBERED: usize = 100_000;

/// What a relay knows about its broker. The failure of a message counts as a try only if the broker has taken
/// another message since this message last failed.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The number of messages that this relay has published. It serves as a logical clock.
    published: u64,
    /// The value of `published` at the last failure of each message.
    failed: HashMap<MessageId, u64>,
    /// The value of `published` at the last success of each topic.
    topics: HashMap<String, u64>,
    /// The topics that claims leave out.
    paused: HashMap<String, Pause>,
    /// The topics of the jobs that this relay has left to other relays, so that it warns only once for each.
    /// `None` stands for all events.
    left: HashSet<Option<String>>,
}

/// The pause of a topic that fails.
#[derive(Debug)]
struct Pause {
    until: Instant,
    /// The failures of the topic take long, so not even its new messages are tried.
    is_slow: bool,
}

impl Health {
    /// Returns the paused topics, and whether a pause has just ended. The next batch is then a small probe.
    pub(super) fn paused_topics(&mut self) -> (Vec<String>, bool) {
        let (now, before) = (Instant::now(), self.paused.len());
        self.paused.retain(|_, pause| now < pause.until);
        (self.paused.keys().cloned().collect(), self.paused.len() < before)
    }

    /// Returns the paused topics whose new messages are worth a try, because a new message may have another
    /// receiver than the failed ones.
    pub(super) fn first_try_topics(&self) -> Vec<String> {
        self.paused.iter().filter(|(_, pause)| !pause.is_slow).map(|(topic, _)| topic.clone()).collect()
    }

    pub(super) fn has_pauses(&self) -> bool {
        !self.paused.is_empty()
    }

    /// Pauses a topic. A quick failure does not extend a running pause, because new messages could otherwise
    /// keep the old messages waiting.
    pub(super) fn pause(&mut self, topic: &str, is_slow: bool) {
        let pause = Pause { until: Instant::now() + TOPIC_PAUSE, is_slow };
        if is_slow || !self.paused.contains_key(topic) {
            self.paused.insert(topic.to_owned(), pause);
        }
    }

    /// Pauses the topic of a message that this relay cannot handle, so that another relay gets the message.
    /// Returns whether the relay should warn.
    pub(super) fn leave_to_others(&mut self, message: &Outgoing) -> bool {
        // The topic is paused as a slow one, so that its new messages are not tried either.
        self.pause(message.topic(), true);
        self.note_unhandled(message)
    }

    /// Notes a message that this relay cannot handle. Returns whether the relay should warn: for the first
    /// job of each topic, and for the first event.
    pub(super) fn note_unhandled(&mut self, message: &Outgoing) -> bool {
        if self.left.len() > MAX_REMEMBERED {
            self.left.clear();
        }
        self.left.insert(is_job(message).then(|| message.topic().to_owned()))
    }

    /// Ends all pauses.
    pub(super) fn end_pauses(&mut self) {
        self.paused.values_mut().for_each(|pause| pause.until = Instant::now());
    }

    /// Returns whether the topic has had a success since this message last failed. In that case only the
    /// message's receiver is failing, and not the whole topic.
    pub(super) fn fails_alone(&self, id: MessageId, topic: &str) -> bool {
        self.failed.get(&id).zip(self.topics.get(topic)).is_some_and(|(failed, succeeded)| failed < succeeded)
    }

    pub(super) fn note_success(&mut self, topic: &str) {
        if self.topics.len() > MAX_REMEMBERED {
            self.topics.clear();
        }
        self.topics.insert(topic.to_owned(), self.published);
    }

    /// Notes the results of a batch. Returns, for each failed message, whether the failure counts as a try.
    pub(super) fn note_batch(&mut self, published: &[MessageId], failed: &[MessageId]) -> Vec<bool> {
        self.published += published.len() as u64;
        for id in published {
            self.failed.remove(id);
        }
        if self.failed.len() > MAX_REMEMBERED {
            self.failed.clear();
        }
        let counts_as_try = |id| {
            let before = self.failed.insert(id, self.published);
            !published.is_empty() || before.is_some_and(|before| before < self.published)
        };
        failed.iter().copied().map(counts_as_try).collect()
    }
}

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_failure_counts_only_while_the_broker_takes_other_messages() {
        let [bad, good] = [1, 2].map(|id| MessageId::from(Uuid::from_u128(id)));
        let mut health = Health::default();
        for _ in 0..3 {
            assert_eq!(health.note_batch(&[], &[bad, good]), [false, false]);
        }
        assert_eq!(health.note_batch(&[good], &[bad]), [true]);
        assert_eq!(health.note_batch(&[], &[bad]), [false], "nothing was published since");
        assert_eq!(health.note_batch(&[good], &[]), [false; 0]);
        assert_eq!(health.note_batch(&[], &[bad]), [true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_ends_with_one_small_batch() {
        let mut health = Health::default();
        health.pause("full", false);
        assert_eq!(health.paused_topics(), (vec!["full".to_owned()], false));
        tokio::time::advance(TOPIC_PAUSE).await;
        assert_eq!([health.paused_topics(), health.paused_topics()], [(vec![], true), (vec![], false)]);
    }
}
