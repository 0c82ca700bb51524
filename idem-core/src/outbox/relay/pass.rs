//! The loops of a relay: one pass on demand, and the task that polls until it has to stop.

use std::time::Duration;

use async_trait::async_trait;
use tokio::time::{Instant, timeout};

use super::{
    MAX_BATCHES, Relay, RelayReport,
    batch::{self, Batch, IsStopping},
    event,
    scheduler::Scheduler,
    wakeups::Wakeups,
};
use crate::{
    error::StoreError,
    outbox::Cursor,
    worker::{Stop, Task},
};

/// A pass ends after this many batches in a row have only failed, because there may be any number of failing
/// topics.
const MAX_FAILED_BATCHES: u32 = 10;
/// How long the relay tries the new messages of paused topics before the other topics have priority again.
const FIRST_TRIES_PERIOD: Duration = Duration::from_millis(500);
/// The interval between two measurements of the outbox.
const GAUGE_INTERVAL: Duration = Duration::from_secs(10);

impl Relay {
    /// Publishes events and runs jobs until no message is due, or until the pass has claimed a thousand
    /// batches. It returns when all results are recorded.
    ///
    /// The pass also tries the topics that the relay has paused after failures. It leaves the jobs for which
    /// no permit is free. It may miss a message that is committed late, or that another process frees while
    /// the pass runs, as by publishing the previous message of its order key.
    ///
    /// A pass can also end early after ten failed batches of events with no success between them.
    ///
    /// # Errors
    /// The errors of the store. Messages that were published but could not be marked are published again
    /// after the lease.
    ///
    /// # Cancel safety
    /// Messages that a dropped call had claimed are published after the lease, some of them again.
    pub async fn pass(&self) -> Result<RelayReport, StoreError> {
        self.health().end_pauses();
        let is_late = || self.is_late();
        let wakeups = Wakeups::new();
        if self.runnable_jobs().next().is_none() {
            return self.publish_events(&is_late, &wakeups).await;
        }
        let mut jobs = Scheduler::new(self, &wakeups);
        let mut report = RelayReport::default();
        for _ in 0..MAX_BATCHES {
            let events = self.publish_events(&is_late, &wakeups);
            let (event_report, job_report) = if self.publisher.is_some() {
                tokio::join!(biased; events, jobs.pass())
            } else {
                // Without a publisher, the claim of events only releases messages, and another relay may be
                // waiting for those messages.
                (events.await, jobs.pass().await)
            };
            let (event_report, job_report) = (event_report?, job_report?);
            report.add(event_report);
            report.add(job_report);
            // Another round may find more: a job may have emitted an event, and a job and an event with the
            // same order key may have waited for each other.
            let has_progressed = job_report.claimed > job_report.failed - job_report.dead
                || event_report.published + event_report.dead > 0;
            if !has_progressed || is_late() || report.claimed >= MAX_BATCHES as u64 * u64::from(self.batch) {
                break;
            }
        }
        Ok(report)
    }

    /// Claims and publishes batches of events until none is due, the relay stops, or a limit on batches is
    /// reached.
    async fn publish_events(
        &self,
        is_stopping: &IsStopping<'_>,
        wakeups: &Wakeups,
    ) -> Result<RelayReport, StoreError> {
        let (mut report, mut cursor, mut failed_batches) = (RelayReport::default(), Cursor::default(), 0);
        // While nothing else is due, claims include the new messages of paused topics, until this deadline.
        let mut first_tries_until: Option<Instant> = None;
        for _ in 0..MAX_BATCHES {
            if is_stopping() {
                break;
            }
            let began = Instant::now();
            let published =
                batch::publish(self, wakeups, &mut cursor, first_tries_until.is_some(), is_stopping).await?;
            let Some(Batch { report: batch, has_unhandled, has_order_keys }) = published else {
                wakeups.note_empty_search(began);
                if first_tries_until.is_some() || self.health().first_try_topics().is_empty() {
                    break;
                }
                (first_tries_until, cursor) = (Some(Instant::now() + FIRST_TRIES_PERIOD), Cursor::default());
                continue;
            };
            report.add(batch);
            if has_order_keys {
                wakeups.jobs.notify_one();
            }
            let has_misses = batch.failed > batch.dead || has_unhandled;
            let has_failed = has_misses && first_tries_until.is_none() && self.health().has_pauses();
            failed_batches = if batch.published > 0 { 0 } else { failed_batches + u32::from(has_failed) };
            if failed_batches == MAX_FAILED_BATCHES {
                break;
            }
            if first_tries_until.take_if(|until| *until <= Instant::now()).is_some() {
                cursor = Cursor::default();
            }
        }
        Ok(report)
    }

    /// Publishes events and updates the gauges at each poll or wake-up, until the relay has to stop.
    async fn run_events(&self, mut stop: Stop, wakeups: &Wakeups) {
        let mut listener = Cursor::default();
        let mut measured_at: Option<Instant> = None;
        while !stop.is_asked() {
            if let Err(error) = self.publish_events(&|| stop.is_asked(), wakeups).await {
                event::pass_failed(&error);
            }
            if measured_at.is_none_or(|at| at.elapsed() >= GAUGE_INTERVAL) {
                measured_at = Some(Instant::now());
                event::measure(&*self.store).await;
            }
            tokio::select! {
                () = self.store.wait_for_messages(&mut listener), if self.listening => wakeups.jobs.notify_one(),
                () = wakeups.wait_for_events(), if !self.jobs.is_empty() => {}
                _ = timeout(self.every, stop.asked()) => {}
            }
        }
    }

    /// Runs the scheduler of queued jobs, and wakes it whenever this process commits a job.
    async fn run_jobs(&self, stop: Stop, wakeups: &Wakeups) {
        let forward_commits = async {
            let mut cursor = Cursor::default();
            loop {
                self.store.wait_for_jobs(&mut cursor).await;
                wakeups.jobs.notify_one();
            }
        };
        tokio::select! {
            biased;
            () = Scheduler::new(self, wakeups).run(stop) => {}
            () = forward_commits => {}
        }
    }
}

#[async_trait]
impl Task for Relay {
    /// Publishes messages until it has to stop, and then finishes the batch that has begun, but begins no
    /// further job. A failed pass is logged, and the next one starts after the pause.
    async fn run(self: Box<Self>, stop: Stop) {
        let wakeups = Wakeups::new();
        let events = self.run_events(stop.clone(), &wakeups);
        if self.runnable_jobs().next().is_none() {
            return events.await;
        }
        tokio::join!(events, self.run_jobs(stop, &wakeups));
    }
}
