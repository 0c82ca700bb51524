//! The course of a trial: the request with its fault, the worker, the retries and the replay.

use std::{fmt::Debug, mem, pin::pin, time::Duration};

use bytes::Bytes;
use futures_util::future::maybe_done;
use http::Response;
use idem_core::{
    BoxError, KeyId, StoredResponse,
    admin::{Notes, Recorded},
    engine::is_try_again,
    error::StoreError,
    store::{Record, RepeatUntil, State, probe::with_last_report},
};
use tokio::{join, select, task::unconstrained, time::timeout};

use super::Trial;
use crate::{
    Harness,
    panics::lock,
    testing::{
        plan::{Fault, Point},
        stage::{Turn, job_name},
    },
};

pub(super) const RETRIES: usize = 3;
/// Turns a handler that hangs into a story.
pub(super) const TURN_WITHIN: Duration = Duration::from_mins(1);
/// A lock of the application may keep a duplicate from the store until the first request goes on.
const DUPLICATE_WITHIN: Duration = Duration::from_secs(1);
const NEEDS_FINDING: &str = "; no repeat gets past the provider's error, so take the rejection of a first call as its \
    result, report a 500 or a rejected repeat as unknown, and give the worker a reconciliation";
const NEEDS_WORKER: &str = "; if the retry leaves out a row or changes its input, pass a worker with `Worker::job` \
    to `Trial::worker`, with a reconciliation for each at-most-once call";
const NO_CLAIM: &str = "check its route and its key, and that the application uses `Trial::engine`";
/// The characters of an answer that a story shows.
const SHOWN: usize = 120;

/// What a delivery returned.
pub(super) trait Outcome {
    fn tell(&self) -> String;
    fn http(&self) -> Option<(u16, &Bytes)>;
}

pub(super) struct Returned<T>(pub(super) T);

impl<T: Debug> Outcome for Returned<T> {
    fn tell(&self) -> String {
        format!("returned {:.SHOWN$}", format!("{:?}", self.0).as_str())
    }

    fn http(&self) -> Option<(u16, &Bytes)> {
        None
    }
}

impl Outcome for Result<Response<Bytes>, BoxError> {
    fn tell(&self) -> String {
        match self {
            Ok(answer) => {
                format!(
                    "answered {} {:.SHOWN$}",
                    answer.status().as_u16(),
                    String::from_utf8_lossy(answer.body())
                )
            }
            Err(error) => format!("failed: {error}"),
        }
    }

    fn http(&self) -> Option<(u16, &Bytes)> {
        self.as_ref().ok().map(|answer| (answer.status().as_u16(), answer.body()))
    }
}

impl<H: Harness> Trial<H> {
    /// Delivers the request with the fault. Returns `None` if the client got no answer.
    pub(super) async fn begin<F: Future<Output: Outcome>>(
        &self,
        deliver: &impl Fn() -> F,
    ) -> Option<F::Output> {
        if self.stage.change(|state| mem::replace(&mut state.has_begun, true)) {
            self.stage.fail("a trial follows one request; send the others to the application directly");
        }
        let broken = self.break_table().await;
        let outcome = self.turn(Turn::Request, self.disturbed(deliver)).await;
        if let Some(table) = broken
            && !self.harness.fail_writes(&table, false).await
        {
            self.stage.fail(format!("the harness cannot let the writes to `{table}` succeed again"));
        }
        if let Some(outcome) = &outcome {
            self.heard(outcome).await;
        }
        if self.stage.read(|state| state.id.is_none() && state.seen.fault.is_none()) {
            let cause = self.stage.read(|state| state.logged.clone());
            let cause = cause.as_deref().unwrap_or(NO_CLAIM);
            self.stage.fail(format!("the request claimed no key, so nothing was tested; {cause}"));
        }
        if let Some(away) = self.stage.read(|state| state.plan?.away) {
            self.harness.elapse(away).await;
        }
        outcome
    }

    /// Makes the writes to a table fail, if that is the fault of this trial.
    async fn break_table(&self) -> Option<String> {
        let plan = self.stage.read(|state| state.plan).filter(|plan| plan.point == Point::Statement)?;
        let table = self.stage.read(|state| state.usual.booked().nth(plan.skip).cloned())?;
        self.harness.fail_writes(&table, true).await.then_some(())?;
        self.stage
            .change(|state| state.seen.fault = Some(format!("a write of the handler to `{table}` failed")));
        Some(table)
    }

    /// Brings the operation to its end, or to a doubt that nothing settles.
    pub(super) async fn finish<F: Future<Output: Outcome>>(&self, deliver: &impl Fn() -> F) -> F::Output {
        let is_interrupted = self.stage.read(|state| state.has_begun && !state.has_ended);
        let first = if is_interrupted { None } else { self.begin(deliver).await };
        // Two loops over the same rows race, and the first one may be told that a job is busy.
        let has_raced = self.stage.read(|state| {
            !state.seen.jobs.is_empty() && state.plan.is_some_and(|plan| plan.fault == Fault::Duplicate)
        });
        let outcome = match first.filter(|_| !has_raced) {
            Some(first) if !asks_for_retry(&first) && self.has_ended().await => first,
            Some(_) | None => self.retry(deliver).await,
        };
        if self.is_answered().await {
            // Nothing is replayed, so the handler has to get through one more run.
            self.again(Turn::Retry, deliver).await;
        } else if self.has_ended().await {
            // Also a stored 409 or 5xx has to come again.
            let last = outcome.http().map(|(status, body)| (status, body.clone()));
            self.stage.change(|state| state.answer = state.answer.take().or(last));
            // A loop of jobs would go on to the rows that have come due since.
            if self.stage.read(|state| state.seen.jobs.is_empty()) {
                self.again(Turn::Replay, deliver).await;
            }
        } else if self.stage.read(|state| state.plan.is_none()) {
            let missing = self.stage.read(|state| state.seen.missing_job()).unwrap_or_default();
            self.stage.fail(format!("the operation is in doubt{}{missing}", self.cause().await));
        }
        self.stage.change(|state| state.has_ended = true);
        outcome
    }

    async fn retry<F: Future<Output: Outcome>>(&self, deliver: &impl Fn() -> F) -> F::Output {
        let is_abandoned = self.stage.read(|state| state.plan.is_some_and(|plan| plan.is_abandoned));
        let needs_finding = || self.stage.read(|state| state.needs_finding);
        let mut is_late = false;
        // The worker asks about a keyed call only after its third failure, or after its window.
        for retry in (0..2 * RETRIES).take_while(|retry| *retry < RETRIES || needs_finding()) {
            // The retry may have left out a row, or have had another input for it.
            let is_left = retry > 0 && self.stage.read(|state| !state.seen.jobs.is_empty());
            let has_worked = is_abandoned || self.is_in_doubt() || needs_finding() || is_left;
            if !self.has_ended().await {
                self.harness.elapse(self.stage.read(|state| state.lease)).await;
                if retry > RETRIES {
                    is_late |= self.end_windows().await;
                }
                if has_worked {
                    self.work().await;
                }
            }
            let outcome = self.again(Turn::Retry, deliver).await;
            let stays_in_doubt =
                self.is_in_doubt() && !is_late && (has_worked || lock(&self.worker).is_none());
            if stays_in_doubt || self.has_ended().await {
                return outcome;
            }
        }
        let needs_worker = self.stage.read(|state| !state.seen.jobs.is_empty());
        let advice = [(needs_finding(), NEEDS_FINDING), (needs_worker, NEEDS_WORKER)];
        let advice = advice.into_iter().find(|(fits, _)| *fits).map_or("", |(_, advice)| advice);
        let missing = self.stage.read(|state| state.seen.missing_job()).unwrap_or_default();
        self.stage.fail(format!("no retry can finish the operation{}{missing}{advice}", self.cause().await))
    }

    /// Lets the providers forget their stored errors. Returns whether a window was open.
    pub(super) async fn end_windows(&self) -> bool {
        let mut longest = None;
        for id in self.keys() {
            if let Some(Record { repeat_until: RepeatUntil::At(end), claimed_at, .. }) = self.find(&id).await
            {
                longest = longest.max(end.duration_since(claimed_at).ok());
            }
        }
        let Some(longest) = longest else { return false };
        self.harness.elapse(longest).await;
        self.stage.change(|state| {
            state.stored_errors.clear();
            state.lines.push("  the provider's window ends".to_owned());
        });
        true
    }

    async fn again<F: Future<Output: Outcome>>(&self, turn: Turn, deliver: &impl Fn() -> F) -> F::Output {
        let outcome = self.turn(turn, deliver()).await;
        self.heard(&outcome).await;
        outcome
    }

    /// Gives the worker one pass to look up, and one to finish.
    pub(super) async fn work(&self) {
        let Some(worker) = lock(&self.worker).clone() else { return };
        for id in self.keys() {
            let recorded =
                self.find(&id).await.and_then(|record| Recorded::of(&record).ok()).unwrap_or_default();
            let open = recorded.into_iter().filter(|it| it.result.is_none()).map(|it| it.name);
            self.stage.change(|state| state.asked.entry(id).or_insert_with(|| open.collect()).len());
        }
        for _ in 0..2 {
            if self.stage.read(|state| state.needs_finding) {
                worker.end_pauses();
            }
            let report = self.read(self.turn(Turn::Worker, worker.pass()).await);
            let progress = report.settled.saturating_sub(self.jobs_beside_request().await);
            self.stage.change(|state| {
                state.seen.settled += report.settled;
                state.seen.progress += progress;
            });
            self.stage.stop_at_mistake();
            // The worker resumes a handler and the job that it runs at once, so the handler may find it busy.
            let runs_job = self.stage.read(|state| state.path.is_some() && !state.run_jobs.is_empty());
            if runs_job && report.settled > 0 && report.unsettled > 0 {
                worker.end_pauses();
                continue;
            }
            if report.unsettled > 0
                && !self.stage.read(|state| state.needs_finding)
                && !self.read(self.harness.store().stuck(1).await).iter().any(|stuck| stuck.in_doubt)
            {
                self.stage.fail(format!("the worker cannot finish the operation{}", self.cause().await));
            }
            if report.settled == 0 || self.has_ended().await {
                return;
            }
        }
    }

    /// Counts the jobs that the worker has just finished without the stored request, whose route it may lack.
    async fn jobs_beside_request(&self) -> usize {
        let claimed = self.stage.read(|state| {
            let has_request = state.seen.stored_route.as_deref().is_some_and(|it| job_name(it).is_none());
            let has_only_jobs = state.claimed.iter().all(|id| job_name(id.scope().as_str()).is_some());
            if has_request && has_only_jobs { state.claimed.iter().cloned().collect() } else { Vec::new() }
        });
        let mut finished = 0;
        for id in &claimed {
            finished += usize::from(self.find(id).await.is_some_and(|it| it.state.ended_at().is_some()));
        }
        finished
    }

    /// Lets somebody act, and waits for the runs that outlive their client.
    async fn turn<T>(&self, turn: Turn, act: impl Future<Output = T>) -> T {
        let stage = &self.stage;
        stage.change(|state| {
            (state.turn, state.has_client, state.is_in_doubt, state.claims) = (Some(turn), true, false, 0);
            state.claimed.clear();
            state.asked_jobs.clear();
            state.lines.push(format!("  {}", turn.name()));
        });
        let whole = async {
            let (result, logged) = with_last_report(act).await;
            stage.change(|state| (state.has_client, state.logged) = (false, logged));
            stage.until(|state| state.running.is_empty() && state.writes == 0).await;
            result
        };
        let Ok(result) = timeout(TURN_WITHIN, Box::pin(whole)).await else {
            stage.fail(format!("the {} did not end within {TURN_WITHIN:?}", turn.name()))
        };
        stage.change(|state| (state.turn, state.striking) = (None, None));
        result
    }

    /// Delivers the request, and plays the client's part in the fault.
    async fn disturbed<F: Future<Output: Outcome>>(&self, deliver: &impl Fn() -> F) -> Option<F::Output> {
        let stage = &self.stage;
        let mut first = Box::pin(deliver());
        select! {
            biased;
            () = unconstrained(stage.until(|state| state.striking.is_some())) => {}
            outcome = &mut first => return Some(outcome),
        }
        let claims =
            stage.read(|state| (state.striking == Some(Fault::Duplicate)).then_some(state.claims))?;
        let mut duplicate = pin!(maybe_done(Box::pin(deliver())));
        let beside = async {
            select! {
                () = &mut duplicate => {}
                _ = timeout(DUPLICATE_WITHIN, stage.until(|state| state.claims > claims)) => {}
            }
            stage.change(|state| state.striking = None);
            duplicate.as_mut().await;
        };
        let (first, ()) = join!(first, beside);
        let duplicate = duplicate.take_output()?.tell();
        stage.change(|state| state.note(&format!("the duplicate {duplicate}")));
        Some(first)
    }

    async fn heard(&self, outcome: &impl Outcome) {
        let line = format!("    {}", outcome.tell());
        self.stage.change(|state| state.lines.push(line));
        self.stage.stop_at_mistake();
        let Some((status, body)) = outcome.http() else { return };
        let Some(id) = self.stage.read(|state| state.id.clone()) else { return };
        let record = self.find(&id).await;
        // A repeatable handler's caller gets its success, whatever is stored.
        if status < 400 && record.as_ref().is_some_and(Record::is_repeatable) {
            return;
        }
        let is_wrong = match record.map(|record| record.state) {
            Some(State::Completed { response, .. }) => return self.compare(&response, status, body),
            Some(State::InProgress) => !asks_for_retry(outcome),
            Some(State::Failed { .. }) => status < 400,
            None => false,
        };
        // A real client would not retry.
        if is_wrong {
            self.stage.fail(format!("the client got a definite {status}, but the operation is still open"));
        }
    }

    /// Checks that every answer after the first definite one is the same.
    fn compare(&self, stored: &StoredResponse, status: u16, body: &Bytes) {
        let answer = (status, body.clone());
        match self.stage.read(|state| state.answer.clone()) {
            Some(first) if first != answer && *stored != StoredResponse::not_kept(first.0) => {
                self.stage.fail("the replay differs from the first response");
            }
            None if !is_retried(status) => self.stage.change(|state| state.answer = Some(answer)),
            Some(_) | None => {}
        }
    }

    /// Returns why the last run failed, as the end of a sentence.
    pub(super) async fn cause(&self) -> String {
        let mut cause = self.stage.read(|state| state.failure.clone());
        for id in self.keys() {
            let Some(record) = self.find(&id).await.filter(|it| it.state == State::InProgress) else {
                continue;
            };
            // A worker reconciles only the jobs that it has.
            let lacks_job = self.stage.read(|state| state.seen.missing_job().is_some());
            let doubt = (record.repeat_until == RepeatUntil::Never && !lacks_job)
                .then_some("no reconciliation has settled its call");
            cause = cause.or_else(|| Notes::of(&record).failure().or(doubt).map(Into::into));
        }
        cause.map_or_default(|cause| format!(": {cause}"))
    }

    pub(super) async fn find(&self, id: &KeyId) -> Option<Record> {
        self.read(self.harness.store().find(id).await)
    }

    pub(super) fn keys(&self) -> Vec<KeyId> {
        self.stage.read(|state| state.id.iter().chain(&state.seen.jobs).cloned().collect())
    }

    /// Returns whether the request has a stored response, and each job a result, or nothing done and no caller.
    /// Whether a repeatable handler has given a success that is not kept.
    async fn is_answered(&self) -> bool {
        let Some(id) = self.stage.read(|state| state.id.clone()) else { return false };
        self.find(&id).await.is_some_and(|record| record.is_answered())
    }

    async fn has_ended(&self) -> bool {
        let keys = self.keys();
        for id in &keys {
            let is_dropped =
                self.stage.read(|state| state.seen.jobs.contains(id) && !state.claimed.contains(id));
            let record = self.find(id).await;
            let is_answered = record.as_ref().is_some_and(Record::is_answered);
            match record.map(|record| record.state) {
                Some(State::Completed { .. }) => {}
                Some(State::Failed { .. }) | None if is_dropped || is_answered => {}
                Some(State::Failed { .. } | State::InProgress) | None => return false,
            }
        }
        !keys.is_empty()
    }

    pub(super) fn read<T>(&self, result: Result<T, StoreError>) -> T {
        result.unwrap_or_else(|error| self.stage.fail(format!("the store of the harness failed: {error}")))
    }
}

fn asks_for_retry(outcome: &impl Outcome) -> bool {
    outcome.http().is_some_and(|(status, _)| is_retried(status))
}

fn is_retried(status: u16) -> bool {
    status == 409 || is_try_again(status)
}
