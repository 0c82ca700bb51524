//! Counts the queued jobs whose key had ended before their first try.
//!
//! That is right for a duplicate, and a silent loss if the key was meant to run again.

use std::{
    collections::HashMap,
    mem,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use metrics::counter;
use tokio::time::Instant;
use tracing::info;

/// Each name is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// For each name, the earliest time of its next line, and the jobs that no line has counted yet.
#[derive(Debug, Default)]
pub(super) struct SkippedJobs(Mutex<HashMap<String, (Instant, u64)>>);

impl SkippedJobs {
    pub(super) fn count(&self, name: &str) {
        counter!("idem_jobs_skipped_total", "name" => name.to_owned()).increment(1);
        let now = Instant::now();
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (next_line, unlogged) = names.entry(name.to_owned()).or_insert((now, 0));
        *unlogged += 1;
        if now >= *next_line {
            *next_line = now + LOG_INTERVAL;
            let jobs = mem::take(unlogged);
            info!(
                job = name,
                jobs,
                "queued jobs did not run, because their key had ended already; a job that has to run again needs a \
                 new key"
            );
        }
    }
}
