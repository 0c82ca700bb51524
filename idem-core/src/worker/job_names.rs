//! Checks that a name stands for one job.
//!
//! Suppose two jobs are both named `payout`, and pay from different accounts. A worker or a relay finds a job
//! by its name alone, so it might finish a payout from the wrong account. So if it is given two different
//! jobs with one name, it logs an error and runs neither.

use std::{collections::HashMap, sync::Arc};

use tracing::error;

pub(crate) const TWO_JOBS: &str = "two different jobs have this name, so neither runs without its caller; give \
    each job a name of its own, or pass a clone of one job";

/// What the clones of one job share. Two jobs with the same code may still pay from different accounts.
pub(crate) type JobIdentity = Arc<()>;

/// The jobs that a worker or a relay was given. A name has `None` once it has had two.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobNames(HashMap<Arc<str>, Option<JobIdentity>>);

impl JobNames {
    /// Adds a job. Returns `false`, and logs an error, if another job has had its name.
    pub(crate) fn add(&mut self, name: &Arc<str>, job: &JobIdentity) -> bool {
        let owner = self.0.entry(Arc::clone(name)).or_insert_with(|| Some(Arc::clone(job)));
        if owner.take_if(|owner| !Arc::ptr_eq(owner, job)).is_some() {
            error!(job = &**name, "{TWO_JOBS}");
        }
        owner.is_some()
    }
}
