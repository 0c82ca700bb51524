//! Warns before a call is made again for something that another operation has already done.

use std::time::Duration;

use idem_core::admin::{Filter, Notes};
use tokio::time::{Instant, timeout_at};

use crate::{Case, Desk, Ruling, case::HANDLER, desk::PATIENCE, label::label};

/// The search is complete once it has reached so far before the oldest operation.
const BEFORE: Duration = Duration::from_hours(24);
/// It reads at least so many completed records, and at most so many.
const LEAST: usize = 5_000;
const MOST: usize = 100_000;
/// The most twins that are named for one call.
const NAMED: usize = 3;

const INCOMPLETE: &str = "not all completed operations since the day before were compared, so search for the reference \
    before a call is made again";

/// A call that is said not to have happened.
struct Call<'a> {
    case: &'a Case,
    effect: &'a str,
    reference: Option<String>,
    twins: Vec<String>,
}

impl Ruling {
    /// Returns a warning for each call that these rulings let happen again, although a completed operation has the same
    /// effect and reference, or the same request. It makes one bounded search, and warns if that was incomplete. Not a
    /// stable interface.
    #[doc(hidden)]
    pub async fn twin_warnings(desk: &Desk, rulings: &[(&Case, &Self)]) -> Vec<String> {
        let mut calls = Vec::new();
        for (case, ruling) in rulings {
            let notes = Notes::of(&case.record);
            for effect in &ruling.not_done {
                let reference = notes.reference(effect).map(ToOwned::to_owned);
                calls.push(Call { case, effect, reference, twins: Vec::new() });
            }
        }
        if calls.is_empty() {
            return Vec::new();
        }
        let is_complete = desk.find_twins(&mut calls).await;
        let warnings = calls.iter().filter(|call| !call.twins.is_empty()).map(Call::warning);
        warnings.chain((!is_complete).then(|| INCOMPLETE.to_owned())).collect()
    }
}

impl Desk {
    /// Returns whether the search was complete.
    async fn find_twins(&self, calls: &mut [Call<'_>]) -> bool {
        let Some(oldest) = calls.iter().map(|call| call.case.record.created_at).min() else { return true };
        let deadline = Instant::now() + PATIENCE;
        let mut filter = Filter::default();
        filter.state = Some("completed");
        filter.limit = 500;
        let mut is_complete = false;
        for read in (0..MOST).step_by(filter.limit as usize) {
            if is_complete && read >= LEAST {
                break;
            }
            let Ok(Ok(page)) = timeout_at(deadline, self.store.list_records(&filter)).await else { break };
            for other in page.records.into_iter().filter(|record| !record.is_tombstone()) {
                let other = Case { now: other.created_at, record: other, longest_call: self.longest_call };
                compare(calls, &other);
            }
            let Some(next) = page.next else { return true };
            is_complete = next.0 + BEFORE < oldest;
            filter.before = next;
        }
        is_complete
    }
}

fn compare(calls: &mut [Call<'_>], other: &Case) {
    let notes = Notes::of(&other.record);
    let effects = other.effects();
    let done: Vec<_> = effects.iter().map(|it| (&*it.name, notes.reference(&it.name))).collect();
    for call in calls.iter_mut().filter(|call| call.twins.len() < NAMED) {
        let own = &call.case.record;
        let is_same_request =
            own.fingerprint == other.record.fingerprint && own.id.scope() == other.record.id.scope();
        let is_twin = match &call.reference {
            Some(reference) => done.contains(&(call.effect, Some(reference))),
            // Jobs of one name often have the same input, such as an amount.
            None => is_same_request && !other.is_job(),
        };
        if is_twin {
            let status =
                other.summary().status.map(|status| format!(" (response {status})")).unwrap_or_default();
            call.twins.push(format!("{}{status}", other.name()));
        }
    }
}

impl Call<'_> {
    fn warning(&self) -> String {
        let what = if self.effect == HANDLER { "the handler".to_owned() } else { label(self.effect) };
        let same =
            if self.reference.is_some() { "the same effect and reference" } else { "the same request" };
        format!(
            "{} runs {what} again, but {} has completed with {same}. If that has paid the order, give {} a response \
             with `idem answer` instead",
            self.case.name(),
            self.twins.join(" and "),
            self.case.name()
        )
    }
}
