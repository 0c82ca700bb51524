//! Queues the jobs that tests make on the spot.

use std::time::Duration;

use idem_core::{Delayed, Job, JobName, Scope};
use serde::{Serialize, de::DeserializeOwned};

/// Returns a name that queues this job, up to 60 days ahead.
///
/// # Panics
/// If the job's name is not valid.
pub fn name_of<I, O>(job: &Job<I, O>) -> JobName<I, O, Delayed>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    O: Serialize + DeserializeOwned + 'static,
{
    let id = job.id(0).unwrap_or_else(|invalid| panic!("{invalid}"));
    let name = id.scope().as_str().trim_start_matches(Scope::JOB_PREFIX).to_owned();
    JobName::new(name.leak()).longest_delay(Duration::from_hours(60 * 24))
}
