//! Stops the worker for one operation or for those of an account, or lets it try again.

use idem_core::{
    KeyId, Scope,
    admin::{self, Decided, Erased, Filter},
    error::ErrorKind,
};
use serde::Serialize;
use tokio::time::timeout;
use tracing::warn;

use crate::{CaseFile, Condition, Desk, Refused, desk::PATIENCE, jobs::Uncovered};

/// Orders that have passed their checks, and are not written yet.
#[derive(Debug, Default)]
pub struct Orders {
    stop: bool,
    pub(crate) cases: Vec<CaseFile>,
    skipped: usize,
    without_request: usize,
    /// Stopped after a person had seen the list.
    unseen: usize,
    /// The keys of all open operations of the scope.
    open: Vec<KeyId>,
    /// The queued jobs that have no open operation.
    waiting_jobs: Uncovered,
    /// The account that is stopped, unless the scope is that of a job.
    account: Option<Scope>,
}

/// What has become of the orders. Operations are given by their names.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields of `idem stop --json`")]
pub struct Given {
    pub dry_run: bool,
    pub changed: Vec<String>,
    pub skipped: usize,
    pub without_request: usize,
    pub waiting_jobs: usize,
    pub running: Vec<String>,
    pub problems: Vec<String>,
}

impl Orders {
    /// Checks the order for one operation.
    ///
    /// # Errors
    /// `Decision` if it has ended, runs, has no stored request, or is sealed.
    pub fn for_one(case: CaseFile, stop: bool) -> Result<Self, Refused> {
        let why = match case.condition() {
            Condition::Completed | Condition::Free => {
                format!("has ended, so no worker runs it{}", case.hint_of_queue())
            }
            _ if case.record.request.is_none() => "has no stored request, so no worker runs it".to_owned(),
            _ if case.is_sealed("journal") => format!("needs its keyring: {}", case.sealed().join(", and ")),
            Condition::Running => "is running: try again when this run is over".to_owned(),
            Condition::InDoubt | Condition::Abandoned => {
                return Ok(Self { stop, cases: vec![case], ..Self::default() });
            }
        };
        Err(Refused::Decision(format!("{} {why}", case.name())))
    }

    /// Finds the open operations of an account that are not in the wanted state. If it has none at all, it finds
    /// those of the job with this name.
    ///
    /// # Errors
    /// `Store`.
    pub async fn for_account(desk: &Desk, scope: Scope, stop: bool) -> Result<Self, Refused> {
        let account = Some(scope.clone()).filter(|it| stop && !it.as_str().starts_with(Scope::JOB_PREFIX));
        let job = Scope::new(format!("{}{}", Scope::JOB_PREFIX, scope.as_str()));
        let (mut orders, scope) = match (Self::for_scope(desk, scope.clone(), stop).await?, job) {
            (it, Ok(job)) if it.open.is_empty() && !scope.as_str().starts_with(Scope::JOB_PREFIX) => {
                (Self::for_scope(desk, job.clone(), stop).await?, job)
            }
            (orders, _) => (orders, scope),
        };
        if let Some(name) = scope.as_str().strip_prefix(Scope::JOB_PREFIX).filter(|_| stop) {
            // The count must not keep anybody from stopping.
            let counted = desk.count_other_jobs(name, &orders.open).await;
            orders.waiting_jobs = counted.unwrap_or_else(|error| {
                warn!(%error, "the queued jobs, which a stop does not cover, could not be counted");
                Uncovered { is_partial: true, ..Uncovered::default() }
            });
        }
        let has_work = !orders.open.is_empty() || orders.waiting_jobs.count > 0;
        let is_job = scope.as_str().starts_with(Scope::JOB_PREFIX) && has_work;
        orders.account = account.filter(|_| !is_job);
        Ok(orders)
    }

    async fn for_scope(desk: &Desk, scope: Scope, stop: bool) -> Result<Self, Refused> {
        let mut orders = Self { stop, ..Self::default() };
        let mut filter = Filter::default();
        (filter.state, filter.scope, filter.limit) = (Some("in_progress"), Some(scope), 500);
        loop {
            let page = desk.store.list_records(&filter).await?;
            for case in desk.cases(page.records).await? {
                orders.open.push(case.record.id.clone());
                // A later run can lift a stop that came from a limit, so that one still gets the order.
                let is_done = if stop { case.is_held() } else { !case.is_held() && !case.is_stopped() };
                match (&case.record.request, is_done) {
                    (None, _) => orders.without_request += 1,
                    (Some(_), true) => orders.skipped += 1,
                    (Some(_), false) => orders.cases.push(case),
                }
            }
            let Some(next) = page.next else { return Ok(orders) };
            filter.before = next;
        }
    }

    /// Returns the operation, if it is the only one and a job.
    pub fn only_job(&self) -> Option<&CaseFile> {
        self.cases.first().filter(|case| self.cases.len() == 1 && case.is_job())
    }

    /// Leaves out the operations that have other names.
    pub(crate) fn keep(&mut self, names: &[&str]) {
        self.unseen = self.cases.extract_if(.., |case| !names.contains(&&*case.name())).count();
    }

    /// Asks whether to write them. `None` if there is nothing to write.
    pub fn question(&self) -> Option<String> {
        let which = match &*self.cases {
            [] => return None,
            [case] => case.name(),
            cases => format!("{} operations", cases.len()),
        };
        Some(if self.stop { format!("Stop {which}?") } else { format!("Give {which} back to the worker?") })
    }

    /// Says what the orders mean.
    pub fn words(&self) -> &'static str {
        if self.stop && (self.waiting_jobs.count > 0 || self.cases.iter().any(CaseFile::is_job)) {
            "A stop only holds back the worker and the relay. The next scheduled run of the job, or a message \
             that a broker delivers again, still does the work and pays. End a job before you pay it by hand. \
             `idem show` has the line that ends a stopped job"
        } else if self.stop {
            "A stop only holds back the worker. The client's own retry still runs, a reconciliation still \
             settles a doubt, and nothing is undone. A client that asks for the status is told to retry, so end \
             the operation with an answer before you pay it by hand"
        } else {
            "The worker may then make a first call, even for an old request. An operation in doubt still needs \
             its decision"
        }
    }

    /// Warns of other operations that may have paid for what a retry pays, and of a log that cannot take the order.
    /// Call it before the question.
    pub async fn warnings(&self, desk: &Desk) -> Vec<String> {
        let mut warnings = if self.stop { Vec::new() } else { desk.warnings_before_retry(&self.cases).await };
        warnings.extend(desk.warning_of_log().await);
        warnings
    }

    /// Writes the orders one by one, and goes on after a failure.
    pub async fn give(&self, desk: &Desk, decided: &Decided, dry_run: bool) -> Given {
        let Self { skipped, without_request, .. } = *self;
        let mut given = Given {
            dry_run,
            skipped,
            without_request,
            waiting_jobs: self.waiting_jobs.count,
            ..Given::default()
        };
        for case in &self.cases {
            if case.is_sealed("journal") {
                given.problems.push(format!("{}: {}", case.name(), case.sealed().join(", and ")));
                continue;
            }
            let written = match (dry_run, self.stop) {
                (true, _) if case.condition() == Condition::Running => {
                    given.running.push(case.name());
                    continue;
                }
                (true, _) => Ok(()),
                (false, true) => admin::stop(desk.store.records(), &case.record, decided).await,
                (false, false) => admin::retry(desk.store.records(), &case.record, decided).await,
            };
            match written {
                Ok(()) => given.changed.push(case.name()),
                Err(error) if error.kind() == ErrorKind::ClaimLost => given.running.push(case.name()),
                // An order takes several calls, so an earlier one may have written it.
                Err(error) if matches!(error.kind(), ErrorKind::Unknown | ErrorKind::Unavailable) => {
                    warn!(%error, operation = case.name(), "the database failed while an order was sent");
                    given.problems.push(format!("{}: {}", case.name(), self.unknown()));
                }
                Err(error) => given.problems.push(format!("{}: {error}", case.name())),
            }
        }
        given
    }

    const fn unknown(&self) -> &'static str {
        if self.stop {
            "the database failed, so it may or may not be stopped, and the log lacks the stop. It is safe to stop it again"
        } else {
            "the database failed, so it may or may not be given back, and the log lacks the retry. Look at it again"
        }
    }

    /// Warns that the stop of an account does not cover its queued jobs. It counts them for at most five seconds,
    /// so call it after [`give`](Self::give). Returns a sentence without its full stop.
    pub async fn warning_on_account(&self, desk: &Desk) -> Option<String> {
        let counted = timeout(PATIENCE, desk.store.records().erase_scope(self.account.as_ref()?, true)).await;
        // Even without a message now, a job that runs may queue another.
        let count = match counted {
            Ok(Ok(Erased { unpublished: 0, .. })) => {
                "No unpublished message was found, but a job may queue others".to_owned()
            }
            Ok(Ok(Erased { unpublished: 1, .. })) => "It has at least 1 unpublished message".to_owned(),
            Ok(Ok(Erased { unpublished, .. })) => {
                format!("It has at least {unpublished} unpublished messages")
            }
            Ok(Err(_)) | Err(_) => "Its unpublished messages could not be counted".to_owned(),
        };
        Some(format!(
            "Not covered: the jobs and events that this account has queued, such as payouts, which still run. \
             {count}. \"Stop this account\" in the runbook names and cancels its jobs"
        ))
    }

    /// Tells a person what has become of them, one sentence in a line.
    pub fn report(&self, given: &Given) -> Vec<String> {
        let Given { dry_run, changed, skipped, without_request, waiting_jobs, running, problems } = given;
        let done = match (self.stop, *dry_run) {
            (true, false) => "Stopped",
            (true, true) => "Would stop",
            (false, false) => "Given back to the worker",
            (false, true) => "Would give back to the worker",
        };
        let state = if self.stop { "stopped already" } else { "not stopped" };
        let named = |what, names: &[String]| {
            (!names.is_empty()).then(|| format!("{what} ({}): {}.", names.len(), names.join(" ")))
        };
        let counted = |why, count: usize| (count > 0).then(|| format!("Skipped ({count}): {why}."));
        let lines = [
            named(done, changed),
            counted(state, *skipped),
            counted("without a stored request, which a worker needs", *without_request),
            counted("stopped since you saw the list", self.unseen),
            named("Running, and not changed", running),
        ];
        let mut lines: Vec<_> = lines.into_iter().flatten().collect();
        let outcome = |problem: &String| if problem.ends_with(self.unknown()) { "Unknown" } else { "Failed" };
        lines.extend(problems.iter().map(|problem| format!("{}: {problem}.", outcome(problem))));
        if lines.is_empty() {
            lines.push("No operation of exactly this account or job is open.".to_owned());
        }
        if *waiting_jobs > 0 {
            let least = if self.waiting_jobs.is_partial { "at least " } else { "" };
            lines.push(format!(
                "Not covered ({least}{waiting_jobs}): queued jobs without an open operation, which still run. \
                 See `idem jobs`. To pause them, deploy a relay without the job."
            ));
        }
        if let Some(name) = &self.waiting_jobs.other_name {
            lines.push(format!(
                "Some queued jobs are called {name:?}, and only that exact name stops their open operations."
            ));
        }
        if given.is_partial() {
            lines.push("Not all of it is done: run it again in half a minute.".to_owned());
        }
        lines
    }
}

impl Given {
    /// Whether an order that was to be written is missing.
    pub fn is_partial(&self) -> bool {
        !self.dry_run && self.running.len() + self.problems.len() > 0
    }
}
