//! Jobs that a transaction queues, and the relay that is their caller.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem::{MemoryStore, worker::Worker};
use idem_test_support::name_of;
use tokio::time::sleep;

use super::{World, calm::ROUND};
use crate::{
    client::Sent,
    database::{Store, on_either},
    facts::{Facts, Key, Told},
    features::Feature as F,
    handler::Order,
    judge::{JobMessage, Symptom},
    service::JOB_TRIES,
    story::{Event, PROCESSES, What},
};

/// Unless it is delayed, each message has an order key of its own, which names its key and holds nothing up.
const OPEN: &str = "SELECT CAST(id AS text), order_key, dead_at IS NOT NULL, CAST(tries AS bigint)
    FROM idempotency_key_outbox WHERE topic LIKE 'idem.job.%' AND published_at IS NULL ORDER BY order_key";
const TRIES: &str =
    "SELECT CAST(id AS text), CAST(tries AS bigint), token IS NOT NULL FROM idempotency_key_outbox";
const IN_PROGRESS: &str = "SELECT scope, key FROM idempotency_key WHERE ended_at IS NULL";
const DISCARD: &str = "DELETE FROM idempotency_key_outbox WHERE CAST(id AS text) = $1";

/// A payload with the real time would change the jitter of each run. So the message gets its time afterwards.
const DELAY_ON_SQLITE: &str = "UPDATE idempotency_key_outbox SET created_at = created_at + $2 * 1000000,
    due_at = due_at + $3 * 1000000 WHERE id = $1";
const DELAY_ON_POSTGRES: &str =
    "UPDATE idempotency_key_outbox SET created_at = created_at + $2 * interval '1 s',
    due_at = due_at + $3 * interval '1 s' WHERE CAST(id AS text) = $1";
const DELAYS: [Duration; 2] = [Duration::from_mins(2), Duration::from_mins(10)];
/// The real time of a story passes for the store too.
const SLACK: Duration = Duration::from_mins(1);

/// How long a spawned relay runs, and how long its stop may take. A slow job outlasts both.
const SPAWNED_FOR: Duration = Duration::from_secs(3);
const STOPS_WITHIN: Duration = Duration::from_secs(15);

impl World<'_> {
    pub(super) fn queue(&mut self, purchase: usize, event: &Event) {
        let outside = self.outside.clone();
        let Some(key) = outside.facts().next_key(&self.story, purchase) else { return };
        if !outside.facts().may_use(key) {
            return;
        }
        self.on_process(&self.routed(purchase, event), &format!("A transaction queues {key}"), |process| {
            let (service, sent) = (Arc::clone(&process.service), Sent::new(&outside, key));
            outside.facts().meet(key, F::QueuedJobs);
            process.spawn(async move {
                let app = &service.app;
                let _transaction = app.host.transaction(key).await;
                let order_key = format!("job {key} {}", outside.facts().of(key).queued);
                let input = Order { key, cents: key.cents() }.body();
                let id = app.story.id(key);
                let is_delayed = app.story.on.has(F::DelayedJobs);
                let message = if is_delayed {
                    name_of(&service.job).message_at(id.key().as_str(), input, SystemTime::UNIX_EPOCH).unwrap()
                } else {
                    name_of(&service.job).message(id.key().as_str(), input).unwrap().ordered_by(order_key).unwrap()
                };
                let delay = DELAYS[key.purchase % DELAYS.len()];
                // Such a message is due at once, as after `emit_again`.
                let due_in = if app.story.seed.is_multiple_of(2) { Duration::ZERO } else { delay };
                let update = if matches!(app.store, Store::Sqlite(_)) { DELAY_ON_SQLITE } else { DELAY_ON_POSTGRES };
                on_either!(&app.store, store => {
                    let mut tx = store.pool().begin().await.unwrap();
                    let message = store.outbox().add(&mut tx, message).await.unwrap().to_string();
                    if is_delayed {
                        let [delay, due_in] = [delay, due_in].map(|it| it.as_secs().cast_signed());
                        sqlx::query(update).bind(&message).bind(delay).bind(due_in).execute(&mut *tx).await.unwrap();
                    }
                    tx.commit().await.unwrap();
                    if is_delayed {
                        let mut facts = outside.facts();
                        let time = facts.now + delay;
                        facts.delayed.insert(message, (key, time));
                        facts.meet(key, F::DelayedJobs);
                    }
                });
                outside.facts().of(key).queued += 1;
                drop(sent);
            });
        });
    }

    /// Each try counts as a request of the job's caller, which a stop holds back, and the age does not.
    pub(super) fn run_jobs(&mut self, event: &Event) {
        let outside = self.outside.clone();
        let waiting: BTreeSet<_> = self.waiting_jobs().into_iter().map(|it| it.key).collect();
        let on = self.story.on;
        let is_spawned = on.has(F::SpawnedRelays) && !outside.facts().is_calm;
        let words = if is_spawned {
            "The relay of the jobs runs, and is stopped"
        } else {
            "The relay of the jobs makes a pass"
        };
        self.on_process(event, words, |process| {
            let service = Arc::clone(&process.service);
            let sent: Vec<_> = waiting.iter().map(|key| Sent::new(&outside, *key)).collect();
            for key in &waiting {
                let mut facts = outside.facts();
                for feature in
                    [F::SlowJobs, F::SpawnedRelays, F::LackingRelays].into_iter().filter(|it| on.has(*it))
                {
                    facts.meet(*key, feature);
                }
                facts.of(*key).stopped_at.iter_mut().for_each(|sent| *sent += 1);
            }
            process.spawn(async move {
                if is_spawned {
                    // This worker has nothing else to do.
                    let running = Worker::new(&MemoryStore::new()).with(service.job_relay.clone()).spawn();
                    sleep(SPAWNED_FOR).await;
                    running.stop(STOPS_WITHIN).await;
                } else {
                    service.job_relay.pass().await.unwrap();
                }
                drop(sent);
            });
        });
    }

    /// Lets the relays work until each job has ended, is a dead letter, or is left to the worker.
    pub(super) fn empty_queue(&mut self) {
        let last_time = self.outside.facts().delayed.values().map(|(_, time)| *time).max();
        let now = self.outside.facts().now;
        self.wait(last_time.unwrap_or_default().saturating_sub(now));
        // One process may lack the job, a lease or a freeze may cost a round, and the longest pause costs three.
        for round in 0..2 * PROCESSES * (JOB_TRIES as usize + 3) {
            if self.waiting_jobs().iter().all(JobMessage::is_held) {
                return;
            }
            self.event(&Event::calm(What::RunJobs, round % PROCESSES));
            self.wait(ROUND);
        }
        for JobMessage { key, .. } in self.waiting_jobs().into_iter().filter(|it| !it.is_held()) {
            self.outside.facts().wrong(
                key,
                Symptom::NeverEnds,
                "is queued, and neither ends nor is a dead letter",
            );
        }
    }

    /// Tells the judge which messages a relay has ended, or made dead letters.
    pub(super) fn note_ended_jobs(&mut self) {
        if self.outside.facts().keys.values().all(|history| history.queued == 0) {
            return;
        }
        self.note_early_tries();
        let open = self.open_jobs();
        self.judge.of_dead_letters(&mut self.outside.facts(), &open);
        for (key, history) in &mut self.outside.facts().keys {
            let has_ended = open.iter().filter(|it| it.key == *key).count() < history.queued;
            // The answer to a cancel may be lost.
            if has_ended && !history.met.has(F::Cancels) && !history.told.contains(&Told::Acknowledged) {
                history.told.push(Told::Acknowledged);
            }
        }
    }

    /// A claim counts as a try until its relay takes that back, which a killed relay never does.
    fn note_early_tries(&self) {
        if self.outside.facts().delayed.is_empty() {
            return;
        }
        let rows: Vec<(String, i64, bool)> = self.lab.runtime.block_on(async {
            on_either!(self.store(), store => sqlx::query_as(TRIES).fetch_all(store.pool()).await.unwrap())
        });
        let mut facts = self.outside.facts();
        for (id, tries, is_claimed) in rows {
            let Some(&(key, time)) = facts.delayed.get(&id) else { continue };
            let abandoned = facts.abandoned_claims.entry(id).or_default();
            if is_claimed || tries <= *abandoned {
                *abandoned = tries;
            } else if time > facts.now + SLACK {
                facts.wrong(
                    key,
                    Symptom::TriedBeforeItsTime,
                    "is a delayed job, and has had a try before its time",
                );
            }
        }
    }

    /// First discards those whose key may be forgotten, since they would run again: docs/guides/jobs.md.
    fn waiting_jobs(&self) -> Vec<JobMessage> {
        let mut waiting = Vec::new();
        for message in self.open_jobs() {
            let key = message.key;
            if !self.outside.facts().may_use(key) {
                self.outside.facts().of(key).queued = 0;
                self.lab.runtime.block_on(async {
                    on_either!(self.store(), store => {
                        sqlx::query(DISCARD).bind(&message.id).execute(store.pool()).await.unwrap();
                    });
                });
            } else if !message.is_dead {
                waiting.push(message);
            }
        }
        waiting
    }

    fn open_jobs(&self) -> Vec<JobMessage> {
        let runtime = &self.lab.runtime;
        let rows: Vec<(String, Option<String>, bool, i64)> = runtime.block_on(async {
            on_either!(self.store(), store => sqlx::query_as(OPEN).fetch_all(store.pool()).await.unwrap())
        });
        if rows.is_empty() {
            return Vec::new();
        }
        let in_progress: Vec<(String, String)> = runtime.block_on(async {
            on_either!(self.store(), store => sqlx::query_as(IN_PROGRESS).fetch_all(store.pool()).await.unwrap())
        });
        let message = |(message, order_key, is_dead, tries): (String, Option<String>, bool, i64)| {
            let key = match order_key {
                Some(text) => text.split(' ').nth(1).unwrap().parse().unwrap(),
                None => self.outside.facts().delayed[&message].0,
            };
            let id = self.story.id(key);
            let is_open =
                in_progress.iter().any(|it| it.0 == id.scope().as_str() && it.1 == id.key().as_str());
            JobMessage { id: message, key, is_dead, tries: tries.try_into().unwrap(), is_open }
        };
        rows.into_iter().map(message).collect()
    }
}

impl Facts {
    /// The table cannot tell an early run from a mere claim while the message is claimed, so the job reports itself.
    pub(crate) fn note_run_of_job(&mut self, key: Key) {
        let times = self.delayed.values().filter(|(queued, _)| *queued == key).map(|(_, time)| *time);
        let is_early = times.min().is_some_and(|time| time > self.now + SLACK);
        if is_early && !self.of(key).is_called_directly {
            self.wrong(key, Symptom::RunBeforeItsTime, "is a delayed job, and runs before its time");
        }
    }
}
