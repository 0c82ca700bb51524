//! The transaction of one group: its write sets, then the store's own calls, and one commit.

use idem_core::{KeyId, error::StoreErrorKind};

use super::{Outcome, Queue, Queued};
use crate::{
    connection::{
        error::Failure,
        write::{FirstRows, Write},
    },
    records::{Records, call::Call, writes::Writes},
};

impl Queue {
    /// Returns an outcome for each member. After an error nothing is committed, unless it is `Unknown`.
    pub(super) async fn commit(
        &self,
        group: &[Queued],
        mut write: Write,
        (first, rows): (&KeyId, FirstRows),
    ) -> Result<Vec<Outcome>, Failure> {
        let ids = group.iter().map(|queued| queued.call.id()).collect();
        let mut records = Records::read_after(Some(first).zip(rows), ids, &mut write).await?;
        match self.apply(group, &mut records, &mut write).await {
            Ok(outcomes) => records.end(write, &self.database).await.map(|()| outcomes),
            Err(failure) => {
                write.roll_back().await;
                Err(failure)
            }
        }
    }

    /// No member has its result yet, so any order is correct. The write sets go first, because a slow
    /// statement would use up the leases that were granted before it.
    async fn apply(
        &self,
        group: &[Queued],
        records: &mut Records,
        write: &mut Write,
    ) -> Result<Vec<Outcome>, Failure> {
        let mut outcomes: Vec<_> = group.iter().map(|_| Outcome::RunAlone).collect();
        if self.may_share(group, write).await? {
            for (queued, outcome) in group.iter().zip(&mut outcomes) {
                if let Some(writes) = &queued.writes {
                    *outcome = self.apply_write_set(&queued.call, writes, records, write).await?;
                }
            }
        }
        // The time is read only after the last call has arrived. Otherwise that call's lease would begin
        // before the call was sent.
        let now = write.time();
        for (queued, outcome) in group.iter().zip(&mut outcomes) {
            if queued.writes.is_none() {
                *outcome = Outcome::Done(records.apply(&queued.call, now, &self.leases, write).await?);
            }
        }
        Ok(outcomes)
    }

    /// Returns whether the group has write sets that may run in its transaction.
    async fn may_share(&self, group: &[Queued], write: &mut Write) -> sqlx::Result<bool> {
        if !group.iter().any(Queued::is_new_write_set) {
            return Ok(false);
        }
        Ok(group.len() == 1 || !self.deferred_constraints.may_exist(write).await?)
    }

    /// Runs a write set and completes its record in memory. The write set learns the cause of any failure
    /// when it runs alone.
    async fn apply_write_set(
        &self,
        call: &Call,
        writes: &Writes,
        records: &mut Records,
        write: &mut Write,
    ) -> Result<Outcome, Failure> {
        // `Complete` also accepts a record that has ended, whose rows would then be written twice.
        let is_owner =
            matches!(call, Call::Complete(claim, ..) if records.is_held_by(claim).unwrap_or(false));
        if !is_owner {
            return Ok(Outcome::RunAlone);
        }
        let failed = |_| Failure::new(StoreErrorKind::Unavailable, "a write set has failed");
        writes.run(write).await.map_err(failed)?;
        records.apply(call, write.time(), &self.leases, write).await?.map_err(failed)?;
        Ok(Outcome::Done(Ok(None)))
    }
}
