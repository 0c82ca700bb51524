//! Runs that have held a live lease for long. They have not failed, but their call may hang.

use std::time::{Duration, SystemTime};

use crate::{Condition, Desk, desk::open::Coverage, rough, text::format::counted};

const LONG: Duration = Duration::from_mins(5);

pub(super) struct LongRuns {
    requests: Runs,
    jobs: Runs,
    coverage: Coverage,
}

#[derive(Default)]
struct Runs {
    count: usize,
    longest: Duration,
}

impl LongRuns {
    pub(super) async fn of(desk: &Desk, now: SystemTime) -> Self {
        let mut requests = Runs::default();
        let mut jobs = Runs::default();
        // No run is older than its operation.
        let before = now.checked_sub(LONG).unwrap_or(now).max(SystemTime::UNIX_EPOCH);
        let visiting = desk.visit_open(before, now, |case| {
            let time = now.duration_since(case.record.claimed_at).unwrap_or_default();
            if case.condition() == Condition::Running && time > LONG {
                let runs = if case.is_job() { &mut jobs } else { &mut requests };
                runs.count += 1;
                runs.longest = runs.longest.max(time);
            }
        });
        let coverage = visiting.await;
        Self { requests, jobs, coverage }
    }

    /// A job may well take long, but a request's client has left by now.
    pub(super) fn has_requests(&self) -> bool {
        self.requests.count > 0
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let least = if self.coverage == Coverage::CutShort { "At least " } else { "" };
        let sentence = |runs: &Runs, one, many| {
            let count = counted(runs.count, one, many);
            format!(
                "{least}{count} been running for over five minutes, the longest for {}.",
                rough(runs.longest)
            )
        };
        let mut notes = Vec::new();
        if self.has_requests() {
            let running = sentence(&self.requests, "request has", "requests have");
            notes.push(format!("{running} See \"Calls hang\" in the runbook."));
        }
        if self.jobs.count > 0 {
            notes.push(sentence(&self.jobs, "job has", "jobs have"));
        }
        match self.coverage {
            Coverage::Nothing => {
                notes.push(
                    "Long runs were not checked, since the store cannot list its operations.".to_owned(),
                );
            }
            Coverage::CutShort if notes.is_empty() => {
                notes.push("The search for long runs was cut short, so some were not checked.".to_owned());
            }
            Coverage::CutShort | Coverage::Whole => {}
        }
        notes
    }
}
