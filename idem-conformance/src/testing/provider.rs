//! A fake of another system, which keeps a ledger of what it has done.

use std::collections::HashSet;
use std::fmt::{self, Display};

use super::{
    plan::{Point, Side},
    stage::{Entry, Queued, Stage, State, Stop, Turn},
};

/// A fake of a payment provider or another system. [`Trial::provider`](super::Trial::provider) creates one.
///
/// Call it where your code would call the real one. By default it recognises a repeated key. Clones share the
/// *ledger*, which lists the calls that were carried out. The test fails in each of these cases:
///
/// * A key comes again with another input.
/// * An input is carried out again, although the trial without a fault did not repeat it.
/// * The provider's reply is lost, and the closure of a keyed or at-most-once effect still returns a value,
///   without having learnt the outcome from a lookup, a void or an answered repeat.
///
/// [`call`](Self::call) returns an id or a [`ProviderError`], which you map to your client's errors.
///
/// | if the real provider | add |
/// |---|---|
/// | has no idempotency keys | `.without_keys()` |
/// | has no keys, and a repeat does no harm | `.without_keys().allow_repeats()` |
/// | moves no money, or your handler books a call whose reply is lost as pending, keeps its reservation, and something is sure to settle it | [`.allow_unknown_outcomes()`](Self::allow_unknown_outcomes) |
/// | declines this request | `.declining()` |
/// | keeps the keys of your accounts apart | `.for_one_account()` |
/// | refuses a request permanently, refuses a repeat, or replays its own 500 | `.with(…)` with [`Quirk::Rejects`], [`Quirk::RejectsRepeats`] or [`Quirk::ReplaysErrors`] |
/// | responds "pending", or always times out | `.with(…)` with [`Quirk::Pending`] or [`Quirk::LosesReplies`] |
///
/// A test with `RejectsRepeats` or `ReplaysErrors` needs a reconciliation function, because no retry can succeed.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Provider {
    stage: Stage,
    name: String,
    has_keys: bool,
    allows_repeats: bool,
    allows_unknown_outcomes: bool,
    declines: bool,
    is_shared: bool,
    quirk: Option<Quirk>,
}

/// A way in which a real provider differs from one that responds at once and for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Quirk {
    /// A key that it has carried out gets [`ProviderError::Rejected`].
    RejectsRepeats,
    /// Every call gets [`ProviderError::Rejected`], and nothing is done.
    Rejects,
    /// In place of a refusal or a lost reply, it gives [`ProviderError::Internal`], and then replays that for the key.
    ReplaysErrors,
    /// A call is added to the ledger, and gets [`ProviderError::Pending`].
    Pending,
    /// Every call is carried out and times out. So the faults of the trials meet your [`void`](Provider::void)
    /// or your reconciliation.
    LosesReplies,
}

/// The error of a [`Provider`]. Turn it into what the client of the real provider returns in this case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProviderError {
    /// Nothing was done, as after a refused connection.
    #[error("the provider refused the call")]
    Refused,
    /// No reply came, so the caller cannot know what was done.
    #[error("the provider did not reply")]
    TimedOut,
    /// The provider has given a definite no, as for a declined card. Only a [declining](Provider::declining) one does.
    #[error("the provider declined the call")]
    Declined,
    /// The provider has refused this request, as with a 400. That says nothing about an earlier one.
    #[error("the provider rejected the request")]
    Rejected,
    /// The provider has failed, as with a 500. The call may be in the ledger.
    #[error("the provider has an internal error")]
    Internal,
    /// The provider has accepted the call, and will decide later. [`Provider::find`] has its id.
    #[error("the call is pending at the provider")]
    Pending,
}

/// A call that has reached a provider.
struct Call<'a> {
    /// How the story names it.
    name: &'a str,
    key: String,
    input: String,
}

impl Provider {
    pub(super) fn new(stage: Stage, name: String) -> Self {
        Self {
            stage,
            name,
            has_keys: true,
            allows_repeats: false,
            allows_unknown_outcomes: false,
            declines: false,
            is_shared: true,
            quirk: None,
        }
    }

    /// Carries out every call. The key is then only a reference for [`find`](Self::find), and may be empty.
    #[must_use]
    pub fn without_keys(self) -> Self {
        Self { has_keys: false, ..self }
    }

    /// Does not fail the test if a retry has an input carried out again. For `Effect::repeatable`.
    #[must_use]
    pub fn allow_repeats(self) -> Self {
        Self { allows_repeats: true, ..self }
    }

    /// Does not fail the test if an effect returns a value although the reply to this call was lost. That is
    /// harmless for a call that moves no money, such as an SMS.
    ///
    /// A call that moves money may return an unknown outcome as a value only if the handler books it as pending, keeps
    /// its reservation, and something is sure to settle it, such as a job that asks the provider. A webhook alone is
    /// not enough, since the provider sends none for a call that never arrived. The test checks none of these three
    /// conditions by itself, so assert them.
    #[must_use]
    pub fn allow_unknown_outcomes(self) -> Self {
        Self { allows_unknown_outcomes: true, ..self }
    }

    /// Declines every call with [`ProviderError::Declined`], and adds nothing to the ledger. Calls are still refused,
    /// and lose their replies.
    #[must_use]
    pub fn declining(self) -> Self {
        Self { declines: true, ..self }
    }

    /// Says that the provider keeps the keys of your accounts apart, or that you have only one account. Otherwise the
    /// test fails if the provider gets the key of an HTTP client, which the client of another account may send too.
    #[must_use]
    pub fn for_one_account(self) -> Self {
        Self { is_shared: false, ..self }
    }

    /// Lets the provider behave in this way, in place of an earlier quirk.
    #[must_use]
    pub fn with(self, quirk: Quirk) -> Self {
        Self { quirk: Some(quirk), ..self }
    }

    /// Adds `input` to the ledger and returns the id of the entry, such as `bank_1`. A repeated key gets the
    /// first id and adds nothing.
    ///
    /// # Errors
    /// The test injects `Refused` in one trial, and `TimedOut` in another. The call also returns `Refused`
    /// for a known key with another input, and the errors of the provider's [quirk](Quirk).
    ///
    /// # Cancel safety
    /// A dropped call may be in the ledger.
    pub async fn call(
        &self,
        key: impl Display + Send,
        input: impl Display + Send,
    ) -> Result<String, ProviderError> {
        let (stage, key, input) = (&self.stage, key.to_string(), input.to_string());
        let failed = |stop| {
            if self.quirk != Some(Quirk::ReplaysErrors) || matches!(stop, Stop::Killed) {
                return error(stop);
            }
            stage.change(|state| state.stored_errors.insert((self.name.clone(), key.clone())));
            ProviderError::Internal
        };
        // A real call lets concurrent ones start.
        tokio::task::yield_now().await;
        let name = format!("the call {}({input:?})", self.name);
        let plan = stage.reach(Point::Call);
        stage.pass(plan, Side::Before, &name).await.map_err(failed)?;
        let id = stage.change(|state| self.answer(state, Call { name: &name, key: key.clone(), input }));
        let is_carried_out = matches!(id, Ok(_) | Err(ProviderError::Pending | ProviderError::TimedOut));
        let passed = stage.pass(plan, Side::After, &name).await;
        let is_lost = matches!(passed, Err(Stop::Failed(_))) || id == Err(ProviderError::TimedOut);
        if is_carried_out && is_lost && !self.allows_unknown_outcomes {
            stage.change(|state| state.unknown.lose_reply(&self.name, &key));
        } else if is_carried_out && (self.has_keys || self.allows_repeats) {
            self.tell(Some(&key));
        }
        passed.map_err(failed)?;
        id
    }

    /// Takes the entry with this key out of the ledger, if there is one. The test fails if a call with this key
    /// follows, even if the void has not arrived.
    ///
    /// # Errors
    /// The test injects `Refused` in one trial, and `TimedOut` in another, if the trial without a fault sends
    /// the void too.
    ///
    /// # Cancel safety
    /// A dropped void may have arrived.
    pub async fn void(&self, key: impl Display + Send) -> Result<(), ProviderError> {
        let (stage, voided) = (&self.stage, (self.name.clone(), key.to_string()));
        let (name, plan) = (format!("the void at {}", self.name), stage.reach(Point::Call));
        stage.change(|state| _ = state.voids.entry(voided.clone()).or_default());
        stage.pass(plan, Side::Before, &name).await.map_err(error)?;
        stage.change(|state| {
            state.note(&format!("{name}: done"));
            state.voids.insert(voided.clone(), true);
        });
        stage.pass(plan, Side::After, &name).await.map_err(error)?;
        self.tell(Some(&voided.1));
        Ok(())
    }

    /// Returns the id of the first entry with this key, for a reconciliation.
    pub fn find(&self, key: impl Display) -> Option<String> {
        let key = key.to_string();
        self.tell(Some(&key));
        self.stage.read(|state| Some(self.standing(state).find(|entry| entry.key == key)?.id.clone()))
    }

    /// Returns the inputs that were carried out, the oldest first.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
    /// # async fn example(trial: &idem::testing::Trial<idem::testing::MemoryHarness>) -> Result<(), idem::BoxError> {
    /// let bank = trial.provider("bank");
    /// // Give a clone of `bank` to your application, and send the request. Then:
    /// assert_eq!(bank.ledger(), ["a book"]);
    /// # Ok(()) }
    /// ```
    pub fn ledger(&self) -> Vec<String> {
        self.tell(None);
        self.stage.read(|state| self.standing(state).map(|entry| entry.input.clone()).collect())
    }

    /// Notes that the caller now knows what became of the calls with this key, or of all calls.
    fn tell(&self, key: Option<&str>) {
        self.stage.change(|state| state.unknown.learn(&self.name, key));
    }

    fn own<'a>(&self, ledger: &'a [Entry]) -> impl Iterator<Item = &'a Entry> {
        ledger.iter().filter(|entry| entry.provider == self.name)
    }

    fn standing<'a>(&self, state: &'a State) -> impl Iterator<Item = &'a Entry> {
        let stands =
            |entry: &&Entry| state.voids.get(&(entry.provider.clone(), entry.key.clone())) != Some(&true);
        self.own(&state.seen.ledger).filter(stands)
    }

    fn answer(&self, state: &mut State, call: Call<'_>) -> Result<String, ProviderError> {
        let named = (self.name.clone(), call.key.clone());
        if state.voids.contains_key(&named) {
            state.blame(format!(
                "{} got a call again after its void was sent; use `Operation::void`",
                self.name
            ));
        }
        let is_known = self.has_keys && self.own(&state.seen.ledger).any(|entry| entry.key == call.key);
        let refusal = match self.quirk {
            _ if self.has_keys && state.stored_errors.contains(&named) => ProviderError::Internal,
            Some(Quirk::Rejects) => ProviderError::Rejected,
            Some(Quirk::RejectsRepeats) if is_known => ProviderError::Rejected,
            Some(Quirk::Pending) => return self.book(state, call).and(Err(ProviderError::Pending)),
            Some(Quirk::LosesReplies) => {
                state.needs_finding = true;
                return self.book(state, call).and(Err(ProviderError::TimedOut));
            }
            Some(Quirk::RejectsRepeats | Quirk::ReplaysErrors) | None => return self.book(state, call),
        };
        state.note(&format!("{}: {refusal}", call.name));
        state.needs_finding = true;
        Err(refusal)
    }

    fn book(&self, state: &mut State, call: Call<'_>) -> Result<String, ProviderError> {
        let Call { name: call, key, input } = call;
        let name = &self.name;
        if self.could_be_shared(state, &key) {
            state.blame(format!(
                "{name} got the client's own key, so two accounts could share one call; pass on the key that the effect \
                 is given, or call `for_one_account`"
            ));
        }
        if self.declines {
            state.note(&format!("{call}: declined"));
            return Err(ProviderError::Declined);
        }
        let known = self.own(&state.seen.ledger).find(|entry| self.has_keys && entry.key == key).cloned();
        if let Some(Entry { input: first, id, .. }) = known {
            state.note(&format!("{call}: the key of {id}"));
            if first == input {
                return Ok(id);
            }
            state.blame(format!("{name} got another input under the same key: {first:?}, then {input:?}"));
            return Err(ProviderError::Refused);
        }
        if let Some(why) = self.twice(state, &input) {
            let advice = if state.seen.jobs.len() > state.usual.jobs.len() && state.plan.is_some() {
                format!("; a job came under a further key, so {}", super::store::FROM_ROW)
            } else {
                String::new()
            };
            state.blame(format!("{name} did {input:?} twice: {why}{advice}"));
        }
        let id = format!("{name}_{}", self.own(&state.seen.ledger).count() + 1);
        state.note(&format!("{call}: done as {id}"));
        let is_marked = state.journals.values().flatten().any(|(_, is_done)| !is_done);
        let is_apart = state.queued.map_or(state.has_ended, |job| job == Queued::Other);
        let entry = Entry { provider: name.clone(), key, input, id: id.clone(), is_marked, is_apart };
        state.seen.ledger.push(entry);
        Ok(id)
    }

    /// Whether the key is the client's, with nothing added but punctuation and the names of effects.
    fn could_be_shared(&self, state: &State, key: &str) -> bool {
        let (Some(id), Some(path)) = (&state.id, &state.path) else { return false };
        // An id in the path names one of the server's objects, which belongs to one account.
        if !self.has_keys || !self.is_shared || path.split('/').any(|part| part == id.key().as_str()) {
            return false;
        }
        let Some((before, after)) = key.split_once(id.key().as_str()) else { return false };
        let is_name = |word: &str| {
            word.is_empty() || state.journals.get(id).is_some_and(|names| names.contains_key(word))
        };
        let is_common = |text: &str| is_name(text.trim_matches(|it: char| !it.is_alphanumeric()));
        // A test may have one fake for each account.
        is_common(before) && is_common(after) && !has_word(&self.name, id.scope().as_str())
    }

    /// Returns the likely cause if one more entry with this input is one too many.
    fn twice(&self, state: &State, input: &str) -> Option<String> {
        let is_judged = state.turn.is_some() || state.queued == Some(Queued::Followed);
        if !is_judged || self.allows_repeats {
            return None;
        }
        let same = || self.counted(&state.seen.ledger).filter(|entry| entry.input == input);
        let earlier = same().last()?;
        if state.turn == Some(Turn::Replay) {
            return Some("the call is outside the operation, so a replay makes it too".to_owned());
        }
        if state.plan.is_none() || same().count() < self.usual_count(state, input) {
            return None;
        }
        if let Some(effect) = &state.denied {
            return Some(format!(
                "reconciliation found that `{effect}` did not happen; it has to look for exactly what the call \
                 sends, and an effect may make only one call"
            ));
        }
        let why = match (earlier.is_marked, self.has_keys) {
            (false, _) => "the call is outside an effect, or in a repeatable one",
            (true, true) => {
                "the second call had another key; pass on the key of an effect with a stable name"
            }
            (true, false) => {
                "it has no keys, so the effect has to be `at_most_once`, and a call that may have arrived \
                 must not be repeated or reported as not done"
            }
        };
        Some(why.to_owned())
    }

    /// Returns how often the trial without a fault has carried out this input. An input with a random id
    /// differs in each trial, so the one that came at the same place among the inputs stands for it.
    fn usual_count(&self, state: &State, input: &str) -> usize {
        let seen = self.inputs(&state.seen.ledger);
        let usual = self.inputs(&state.usual.ledger);
        let counterpart = if usual.contains(&input) {
            Some(input)
        } else {
            let place = seen.iter().position(|it| *it == input);
            place.and_then(|place| usual.get(place).copied()).filter(|it| !seen.contains(it))
        };
        self.counted(&state.usual.ledger).filter(|entry| Some(&*entry.input) == counterpart).count()
    }

    /// Returns the different inputs, in the order of their first entries.
    fn inputs<'a>(&self, ledger: &'a [Entry]) -> Vec<&'a str> {
        let mut known = HashSet::new();
        self.counted(ledger).map(|entry| entry.input.as_str()).filter(|input| known.insert(*input)).collect()
    }

    /// Returns the entries among which a repeat is looked for.
    fn counted<'a>(&self, ledger: &'a [Entry]) -> impl Iterator<Item = &'a Entry> {
        self.own(ledger).filter(|entry| !entry.is_apart)
    }
}

/// `bank_a` and `bank1` have the words `a` and `1`, and `bank` and `bank12` have neither.
fn has_word(name: &str, word: &str) -> bool {
    let joins = |one: Option<char>, other: Option<char>| {
        one.zip(other).is_some_and(|(one, other)| {
            one.is_alphabetic() && other.is_alphabetic() || one.is_numeric() && other.is_numeric()
        })
    };
    name.match_indices(word).any(|(at, _)| {
        let (before, rest) = name.split_at(at);
        let after = rest.strip_prefix(word).unwrap_or_default();
        !joins(before.chars().last(), word.chars().next())
            && !joins(word.chars().last(), after.chars().next())
    })
}

fn error(stop: Stop) -> ProviderError {
    match stop {
        Stop::Failed(Side::Before) => ProviderError::Refused,
        Stop::Failed(Side::After) | Stop::Killed => ProviderError::TimedOut,
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider").field("name", &self.name).finish_non_exhaustive()
    }
}
