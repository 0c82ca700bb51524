//! Lets the worker record a result in place of a call, for a request whose client has left.

use serde_json::value::RawValue;

use super::{Progress, Run, kind::RunKind, options::StartedBy};
use crate::{
    Effect, Error,
    error::Invalid,
    event,
    journal::{Label, Point},
};

impl Run {
    /// Commits and returns the result of `give_up_after`, if it takes the place of this call. `is_not_done` says that
    /// the journal proves that of an earlier call.
    pub(super) async fn give_up(
        &self,
        progress: &mut Progress,
        label: Label<'_>,
        effect: Effect,
        is_not_done: bool,
    ) -> Result<Option<Box<RawValue>>, Error> {
        let Some((age, result)) = label.give_up else { return Ok(None) };
        if !effect.needs_start_record() {
            return Err(Invalid::new("an effect with `give_up_after`", "keyed or at most once").into());
        }
        let is_late = matches!(&self.options.started_by, StartedBy::Worker(listed) if listed.age >= *age);
        let is_request = self.kind() != RunKind::Job;
        // If this effect is open, it is such a call itself.
        let has_live_call = progress.requested.has_live_call(&progress.journal);
        if !(is_late && is_request && is_not_done) || has_live_call {
            return Ok(None);
        }
        progress.journal.check_room(result.get().len(), self.limits())?;
        progress.journal.result(label.name, result.clone());
        progress.requested.note_given_up(label.name);
        self.commit_journal(progress, Point::effect(label.name)).await?;
        event::given_up(&self.claim);
        Ok(Some(result.clone()))
    }
}
