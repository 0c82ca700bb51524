//! Gives a job to the worker.

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::{Job, input::InputError};
use crate::{
    Operation,
    worker::{Handler, Worker, job_names::TWO_JOBS},
};

impl Worker {
    /// Finishes the runs of this job that were killed or have failed half done, with their stored input. It
    /// does so within [its limits](Self#limits), even if nobody runs the job with that key again.
    ///
    /// If the worker gets two different jobs of one name, it logs an error, finishes neither, and lists their
    /// operations as blocked. Each call of [`Job::new`] makes a different job, and a clone is the same one.
    #[must_use]
    pub fn job<I: DeserializeOwned + Send + 'static, O>(mut self, job: &Job<I, O>) -> Self {
        let has_own_name = self.job_names.add(&job.name, &job.identity);
        let own = job.with_decode(|_| Ok(()));
        // The input is decoded inside the run, so that the record gets the cause of a failure.
        let finish = move |op: Operation, json: Bytes| {
            let input = if has_own_name {
                own.read_input(&json)
            } else {
                Err(InputError::Undecodable(TWO_JOBS.to_owned()))
            };
            match input {
                Ok(input) => (own.work)(op, input),
                Err(InputError::Undecodable(cause) | InputError::TooNew(cause)) => Box::pin(async move {
                    op.block(&cause).await;
                    Err(cause.into())
                }),
            }
        };
        self.finish(&*job.name, Handler::new(&job.engine, job.policy.clone(), Ok, finish))
    }
}
