//! Settles the open effects of an operation in doubt, by giving each effect its finding.

use std::fmt;

use serde::Serialize;

use crate::{
    Policy,
    admin::Decision,
    error::Invalid,
    journal::{Entry, Journal, MAX_RESULT, Point, value::encode},
    store::{Record, RecoveryPoint},
    values::provider_key::ProviderKey,
    verdict::Reached,
};

/// The effects of an operation in doubt. Each of them may have happened, and is settled separately.
///
/// Use [`happened`](Self::happened) with the result that the next run gets, or
/// [`did_not_happen`](Self::did_not_happen) to let the next run call the effect. Then pass the decision of
/// [`resume`](Self::resume) to [`Admin::resolve`](crate::admin::Admin::resolve).
///
/// Ask the provider only after the lease has been over for the policy's `provider_max_delay`. A late call may
/// still arrive before that.
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::{BoxError, Policy, admin::{Admin, Decided, Doubt}};
///
/// async fn reconcile(
///     store: &dyn Admin,
///     charge_of: impl Fn(&str) -> Result<Option<serde_json::Value>, BoxError>,
/// ) -> Result<(), BoxError> {
///     let decided = Decided::new("anna", "compared with the gateway's list of charges")?;
///     for stuck in store.stuck(100).await? {
///         if !stuck.in_doubt || stuck.stuck_for < Policy::PROVIDER_MAX_DELAY {
///             continue;
///         }
///         let Some(seen) = stuck.find(store).await? else { continue }; // the record has changed
///         let Ok(doubt) = Doubt::of(&seen) else { continue }; // for a whole handler, see `Decision`
///         if doubt.open() != ["charge"] {
///             continue; // a list of charges says nothing about a refund
///         }
///         // A wrong `did_not_happen` charges twice, so `charge_of` has to be a consistent read, and not a search.
///         let doubt = match charge_of(&doubt.provider_key("charge").hex())? {
///             Some(charge) => doubt.happened("charge", &charge)?,
///             None => doubt.did_not_happen("charge")?,
///         };
///         // The store refuses the decision if the record has changed.
///         store.resolve(&seen, &doubt.resume()?, &decided, Policy::RETENTION).await?;
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
#[must_use = "nothing changes until the decision of `resume` is passed to `resolve`"]
pub struct Doubt<'a> {
    seen: &'a Record,
    journal: Journal,
}

/// An effect or a step in a record, for an operator who looks at it.
#[derive(Clone, PartialEq, Eq)]
pub struct Recorded {
    /// The name, which is `handler` for work that runs at most once.
    pub name: String,
    /// The result as JSON. `None` if the effect may have happened and has no result.
    pub result: Option<String>,
}

impl Recorded {
    /// Reads the effects and steps of a record, in the order of their start. In a long journal, finished ones
    /// come first.
    ///
    /// # Errors
    /// [`Invalid`] if the recovery point does not decode.
    pub fn of(record: &Record) -> Result<Vec<Self>, Invalid> {
        let journal = record.journal().map_err(|_| Invalid::new("record", "one that decodes"))?;
        Ok(journal
            .recorded()
            .map(|(name, result)| Self { name: name.into(), result: result.map(Into::into) })
            .collect())
    }
}

/// Hides the result, which may be confidential.
impl fmt::Debug for Recorded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, result } = self;
        f.debug_struct("Recorded").field("name", name).field("is_done", &result.is_some()).finish()
    }
}

impl<'a> Doubt<'a> {
    /// Reads the open effects of a record. An effect is open if it may have started and has no result.
    ///
    /// # Errors
    /// [`Invalid`] if the recovery point does not decode, if no effect is open, or if the whole handler runs
    /// at most once. Settle such a handler with [`Decision::Complete`] or [`Decision::NotDone`].
    pub fn of(seen: &'a Record) -> Result<Self, Invalid> {
        let refused = || Invalid::new("record", "in doubt, with an open effect in its recovery point");
        let journal = seen.journal().map_err(|_| refused())?;
        if journal.reached() == Reached::HandlerStarted {
            return Err(Invalid::new("record", "one with named effects; for a handler, use a `Decision`"));
        }
        if journal.open().is_none() {
            return Err(refused());
        }
        Ok(Self { seen, journal })
    }

    /// Returns the names of the effects that may have happened.
    pub fn open(&self) -> Vec<String> {
        self.journal.open_names().map(ToOwned::to_owned).collect()
    }

    /// Returns the idempotency key that the call of an effect was given. The provider has it only if the call
    /// sent it.
    pub fn provider_key(&self, effect: &str) -> ProviderKey {
        ProviderKey::new(&self.seen.id, self.seen.fingerprint, effect, self.journal.renewals(effect))
    }

    /// Records that the effect happened, with its result.
    ///
    /// # Errors
    /// [`Invalid`] if no such effect is open, or if the result does not serialise or has more than
    /// [`Policy::MAX_RESULT`] bytes.
    pub fn happened<T: Serialize + ?Sized>(mut self, effect: &str, result: &T) -> Result<Self, Invalid> {
        self.check_is_open(effect)?;
        self.journal.settle(effect, Some(encode(result, Policy::MAX_RESULT)?));
        Ok(self)
    }

    /// Records that the effect did not happen, so that the next run may call it.
    ///
    /// # Errors
    /// [`Invalid`] if no such effect is open, or if its call is known to have succeeded.
    pub fn did_not_happen(mut self, effect: &str) -> Result<Self, Invalid> {
        self.check_is_open(effect)?;
        if self.journal.entry(effect).is_some_and(Entry::was_done) {
            return Err(Invalid::new("finding", "a result, because the call of this effect succeeded"));
        }
        self.journal.settle(effect, None);
        Ok(self)
    }

    /// Like [`did_not_happen`](Self::did_not_happen), and the next call gets a new provider key. Use it for a
    /// provider that stores its own error under a key, and replays it.
    ///
    /// The provider cannot recognise the next call as a repeat, so **a wrong finding does the effect twice**.
    /// The earlier call must not be able to happen later either.
    ///
    /// # Errors
    /// As for [`did_not_happen`](Self::did_not_happen).
    pub fn needs_new_key(self, effect: &str) -> Result<Self, Invalid> {
        let mut doubt = self.did_not_happen(effect)?;
        doubt.journal.renew_key(effect);
        Ok(doubt)
    }

    /// If the findings say that no effect happened, counts them towards the worker's limit on reconciliations
    /// that find nothing done.
    pub(crate) fn count_not_done_findings(mut self) -> Self {
        if !self.journal.has_advanced() {
            self.journal
                .count_not_done_finding(self.seen.journal().ok().and_then(|it| it.failure.or(it.error)));
        }
        self
    }

    /// Returns the decision that lets the next request resume the operation.
    ///
    /// # Errors
    /// [`Invalid`] if an effect is not settled yet, or if the results are too large together.
    pub fn resume(mut self) -> Result<Decision, Invalid> {
        if self.journal.open().is_some() {
            let open_count = self.journal.open_names().count();
            return Err(Invalid::new("effects in doubt", "all settled").seen(open_count));
        }
        // The store may not accept a long recovery point. A run leaves room in the point for small findings,
        // but not for findings of any size.
        let before = self.seen.point.as_ref().map_or(0, |point| point.data().len());
        let max_bytes = match before {
            ..=RecoveryPoint::MAX_DATA => RecoveryPoint::MAX_DATA.max(before + MAX_RESULT),
            _ => RecoveryPoint::MAX_LONG_DATA,
        };
        let point = self.journal.point(Point::Settled).ok().filter(|point| point.data().len() <= max_bytes);
        point
            .map(Decision::Resume)
            .ok_or_else(|| Invalid::new("results", format!("at most {max_bytes} bytes in total")))
    }

    fn check_is_open(&self, effect: &str) -> Result<(), Invalid> {
        if self.journal.open_names().any(|open| open == effect) {
            return Ok(());
        }
        Err(Invalid::new("effect", "the name of an open effect"))
    }
}
