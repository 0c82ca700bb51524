//! What exists outside the service: the clock, the provider, the broker, and what each party was told.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use fastrand::Rng;

use crate::{
    features::{Feature, Features},
    judge::Symptom,
    provider::Provider,
};

/// An idempotency key: the letter of its purchase, and a number that grows with each new order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub(crate) purchase: usize,
    pub(crate) nth: u8,
}

impl Key {
    /// The amount that its client sends.
    pub(crate) fn cents(self) -> i64 {
        1999 + i64::try_from(self.purchase).unwrap()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", ["a", "b", "c"][self.purchase], self.nth)
    }
}

impl FromStr for Key {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self { purchase: usize::from(text.as_bytes()[0] - b'a'), nth: text[1..].parse()? })
    }
}

/// A row of the service's own table, and the payload of its message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) key: Key,
    /// `step N`, or the end of the order: `paid`, `pending`, `declined N` or `by hand`.
    pub(crate) what: String,
    pub(crate) cents: i64,
}

impl Row {
    pub(crate) fn step(&self) -> Option<u8> {
        self.what.strip_prefix("step ")?.parse().ok()
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.key, self.what, self.cents)
    }
}

impl FromStr for Row {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts: Vec<_> = text.split('/').collect();
        Ok(Self { key: parts[0].parse()?, what: parts[1].to_owned(), cents: parts[2].parse()? })
    }
}

/// What a client concludes from an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    /// The stored answer, whose body is the `what` of the order's row.
    Final(String),
    /// A final answer by which the handler shows an error or a refusal. It has no row.
    Shown,
    /// The consumer has acknowledged the message.
    Acknowledged,
    NotDone,
    Cancelled,
    Expired,
    /// The request may be carried out.
    Open,
    /// This attempt has changed nothing.
    Refused,
}

/// All that is known of one key.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct History {
    pub(crate) told: Vec<Told>,
    pub(crate) first_sent: Duration,
    /// The last request of its client, or the last decision of a person.
    pub(crate) last_wanted: Duration,
    pub(crate) sent: usize,
    pub(crate) in_flight: usize,
    /// The messages that have queued it as a job.
    pub(crate) queued: usize,
    /// Those that the judge has seen as dead letters.
    pub(crate) dead_letters: usize,
    /// A caller has run it as a job, without a message.
    pub(crate) is_called_directly: bool,
    /// Its client has last heard "not done", and none of its requests is under way.
    pub(crate) relies_on_not_done: bool,
    /// The calls that the service has sent, whether or not they arrived.
    pub(crate) calls: usize,
    pub(crate) aborts: usize,
    /// The processes that have died while they worked on it.
    pub(crate) deaths: usize,
    pub(crate) is_erased: bool,
    /// Repeatable calls leave no mark, so they count only once a handler has their result.
    pub(crate) results: BTreeSet<u8>,
    /// A crash of the database has lost an unsynced claim of it.
    pub(crate) has_lost_claim: bool,
    /// When a handler has first reached each effect.
    pub(crate) asked: BTreeMap<u8, Duration>,
    /// The number of requests when an operator stopped it, if nothing was running then.
    pub(crate) stopped_at: Option<usize>,
    /// The last order of an operator was a stop.
    pub(crate) is_stopped: bool,
    pub(crate) decisions: usize,
    /// An operator has let the worker retry.
    pub(crate) is_given_back: bool,
    /// How often a reconciliation has given a call its result.
    pub(crate) found: usize,
    /// The same, with those that say "did not happen".
    pub(crate) findings: usize,
    /// The client's requests that the layers have seen.
    pub(crate) passes: usize,
    /// The requests with another amount.
    pub(crate) changes: usize,
    /// The worker's requests that a flag has led to a plain handler since the faults ended, and those that succeeded.
    pub(crate) misses: [usize; 2],
    /// A run has reached the first action of its program.
    pub(crate) has_begun: bool,
    /// The last run has chosen to end without a row, in a way that the manual allows.
    pub(crate) is_dismissed: bool,
    /// The last run has meant its refusal to be final, and has made no call. Nobody has asked for the request since, and
    /// no fault may have kept that from the record.
    pub(crate) is_refused: bool,
    /// What has acted on this key. The judge takes only the causes of a delay from it.
    pub(crate) met: Features,
}

#[derive(Default)]
pub(crate) struct Facts {
    pub(crate) now: Duration,
    pub(crate) era: u8,
    pub(crate) is_calm: bool,
    /// The operator has come, after the calm time.
    pub(crate) is_repaired: bool,
    /// What a handler, a layer or the operator has seen that must not be. The judge takes it from here.
    pub(crate) wrongs: Vec<(Key, Symptom, String)>,
    pub(crate) has_dropped_content: bool,
    pub(crate) provider: Provider,
    /// The messages at the broker, by their id.
    pub(crate) published: BTreeMap<String, Row>,
    /// The service's table, unless a transaction has run since it was read.
    pub(crate) rows: Option<Vec<Row>>,
    /// The messages of delayed jobs by their id, each with its key and its time.
    pub(crate) delayed: BTreeMap<String, (Key, Duration)>,
    /// For each of them, the tries that are only claims of relays that were killed or are frozen.
    pub(crate) abandoned_claims: BTreeMap<String, i64>,
    pub(crate) keys: BTreeMap<Key, History>,
    pub(crate) lines: Vec<String>,
}

impl Facts {
    pub(crate) fn of(&mut self, key: Key) -> &mut History {
        self.keys.entry(key).or_default()
    }

    pub(crate) fn meet(&mut self, key: Key, feature: Feature) {
        let history = self.of(key);
        history.met = history.met | feature;
        history.is_refused &= ![Feature::Kills, Feature::Aborts, Feature::StoreErrors].contains(&feature);
    }

    pub(crate) fn wrong(&mut self, key: Key, symptom: Symptom, words: impl Into<String>) {
        self.wrongs.push((key, symptom, words.into()));
    }

    pub(crate) fn all_meet(&mut self, feature: Feature) {
        self.keys.values_mut().for_each(|history| history.met = history.met | feature);
    }

    pub(crate) fn note(&mut self, line: impl fmt::Display) {
        self.lines.push(format!("    {line}"));
    }

    /// For a line with which an outage would fill the story of an event.
    pub(crate) fn note_once(&mut self, line: String) {
        let mut of_event = self.lines.iter().rev().take_while(|it| it.starts_with(' '));
        if !of_event.any(|it| it.trim_start() == line) {
            self.note(line);
        }
    }

    pub(crate) fn draw(&self, seed: u64, key: Key, number: u8) -> Rng {
        Rng::with_seed(
            (seed << 24) + (u64::from(self.era) << 12) + ((key.purchase as u64) << 8) + u64::from(number),
        )
    }
}

#[derive(Clone, Default)]
pub(crate) struct Outside(Arc<Mutex<Facts>>);

impl Outside {
    pub(crate) fn facts(&self) -> MutexGuard<'_, Facts> {
        self.0.lock().unwrap()
    }
}

pub(crate) fn words(span: Duration) -> String {
    let units = [(86_400, "days"), (3600, "hours"), (60, "minutes"), (1, "seconds")];
    let seconds = span.as_secs();
    let (unit, name) = units.into_iter().find(|(unit, _)| seconds.is_multiple_of(*unit)).unwrap();
    format!("{} {name}", seconds / unit)
}
