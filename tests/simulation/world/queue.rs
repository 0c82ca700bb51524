//! Jobs that a transaction queues, and the relay that is their caller.

use std::sync::Arc;

use super::{World, calm::ROUND};
use crate::{
    client::Sent,
    database::on_either,
    facts::{Key, Told},
    features::Feature as F,
    handler::Order,
    judge::Symptom,
    service::JOB_TRIES,
    story::{Event, PROCESSES, What},
};

/// Each message has an order key of its own, which names its key and holds nothing up.
const OPEN: &str = "SELECT order_key, dead_at IS NOT NULL FROM idempotency_key_outbox
    WHERE order_key LIKE 'job %' AND published_at IS NULL ORDER BY order_key";
const DISCARD: &str = "DELETE FROM idempotency_key_outbox WHERE order_key LIKE 'job ' || $1 || ' %'";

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
                let message = service.job.message(app.story.id(key).key().as_str(), input).unwrap();
                on_either!(&app.store, store => {
                    let mut tx = store.pool().begin().await.unwrap();
                    store.outbox().add(&mut tx, message.ordered_by(order_key).unwrap()).await.unwrap();
                    tx.commit().await.unwrap();
                });
                outside.facts().of(key).queued += 1;
                drop(sent);
            });
        });
    }

    /// Each try counts as a request of the job's caller, which neither a stop nor the age holds back.
    pub(super) fn run_jobs(&mut self, event: &Event) {
        let outside = self.outside.clone();
        let waiting = self.waiting_jobs();
        self.on_process(event, "The relay of the jobs makes a pass", |process| {
            let service = Arc::clone(&process.service);
            let sent: Vec<_> = waiting.iter().map(|key| Sent::new(&outside, *key)).collect();
            process.spawn(async move {
                service.job_relay.pass().await.unwrap();
                drop(sent);
            });
        });
    }

    /// Lets the relays work until each job has ended or is a dead letter.
    pub(super) fn empty_queue(&mut self) {
        // One process may lack the job, and a lease or a freeze may cost a round.
        for round in 0..2 * PROCESSES * (JOB_TRIES as usize + 1) {
            if self.waiting_jobs().is_empty() {
                return;
            }
            self.event(&Event::calm(What::RunJobs, round % PROCESSES));
            self.wait(ROUND);
        }
        for key in self.waiting_jobs() {
            self.outside.facts().wrong(
                key,
                Symptom::NeverEnds,
                "is queued, and neither ends nor is a dead letter",
            );
        }
    }

    /// Tells the judge which messages a relay has ended.
    pub(super) fn note_ended_jobs(&self) {
        if self.outside.facts().keys.values().all(|history| history.queued == 0) {
            return;
        }
        let open = self.open_jobs();
        for (key, history) in &mut self.outside.facts().keys {
            let has_ended = open.iter().filter(|(it, _)| it == key).count() < history.queued;
            // The answer to a cancel may be lost.
            if has_ended && !history.met.has(F::Cancels) && !history.told.contains(&Told::Acknowledged) {
                history.told.push(Told::Acknowledged);
            }
        }
    }

    /// First discards those whose key may be forgotten, since they would run again: docs/guides/jobs.md.
    fn waiting_jobs(&self) -> Vec<Key> {
        let mut waiting = Vec::new();
        for (key, is_dead) in self.open_jobs() {
            if !self.outside.facts().may_use(key) {
                self.outside.facts().of(key).queued = 0;
                self.lab.runtime.block_on(async {
                    on_either!(self.store(), store => {
                        sqlx::query(DISCARD).bind(key.to_string()).execute(store.pool()).await.unwrap();
                    });
                });
            } else if !is_dead && !waiting.contains(&key) {
                waiting.push(key);
            }
        }
        waiting
    }

    /// The key of each message that has not ended, and whether it is a dead letter.
    fn open_jobs(&self) -> Vec<(Key, bool)> {
        let rows: Vec<(String, bool)> = self.lab.runtime.block_on(async {
            on_either!(self.store(), store => sqlx::query_as(OPEN).fetch_all(store.pool()).await.unwrap())
        });
        rows.iter()
            .map(|(text, is_dead)| (text.split(' ').nth(1).unwrap().parse().unwrap(), *is_dead))
            .collect()
    }
}
