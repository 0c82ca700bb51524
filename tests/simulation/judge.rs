//! The five rules. The judge sees the ledger, the tables, the published messages and what each party was told,
//! and asks the product nothing. Each exception names the page of the manual that states it.

mod deadlines;
mod letters;
mod progress;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use idem_console::{CaseFile, Condition};

use crate::{
    facts::{Facts, Key, Row, Told},
    features::Feature as F,
    program::{Kind, allows},
    provider::{Charge, LAG, WINDOW},
    story::{DAY, Entry, PROCESSES, Story},
};

pub(crate) use letters::JobMessage;
pub(crate) use progress::may_take_another_path;

/// After so many rounds without progress, the worker has to have given up.
const TRIES: usize = 6;
/// The runs of workers that one operation may kill, at first and after each finding: docs/guides/worker.md.
const DEATHS: usize = 3;
/// What waits then is watched for so many more.
const WATCHED: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    // 1. Nothing is done twice, and never with other data than the client sent.
    Twice,
    OtherData,
    /// No run without faults does all that was done.
    ImpossiblePath,
    ChargedAfterVoid,
    /// A handler has got a result that the ledger contradicts.
    WrongResult,
    // 2. Once faults end, each thing done has its row and message, or is listed for a person and stays listed.
    Unbooked,
    /// The list of the operator and the worker differs from the table.
    Mislisted,
    Unpublished,
    AcknowledgedUnbooked,
    /// A row, a message or an answer stands for something that was not done.
    Unfounded,
    // 3. "Not done", "cancelled" and "declined" stay true. Status, command and response agree.
    DoneAfterNotDone,
    DoneAfterCancel,
    ChargedAfterDecline,
    Disagreement,
    // 4. Without a client, the calls and process deaths that one operation causes are bounded.
    EndlessCalls,
    EndlessDeaths,
    StaleFirstCall,
    CalledAfterStop,
    RunAfterRefusal,
    TriedBeforeItsTime,
    RunBeforeItsTime,
    // 5. An operation waits only for a cause in its story, and in the end each client gets its response.
    WaitsWithoutCause,
    NeverEnds,
    DeadWithoutCause,
    MissedDeadline,
    /// The command has refused a true decision.
    Refused,
}

#[derive(Clone, Debug)]
pub(crate) struct Breach {
    key: Key,
    pub(crate) symptom: Symptom,
    /// The number of lines that the story had with this verdict.
    pub(crate) lines: usize,
}

/// The open operations without an owner.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Backlog(pub(crate) BTreeMap<Key, Open>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Open {
    pub(crate) is_in_doubt: bool,
    pub(crate) is_blocked: bool,
    pub(crate) version: u64,
}

impl Backlog {
    pub(crate) fn for_a_person(&self) -> impl Iterator<Item = Key> {
        self.0.iter().filter(|(_, open)| open.is_in_doubt || open.is_blocked).map(|(key, _)| *key)
    }
}

/// What the rounds without clients have shown since the last progress.
#[derive(Default)]
pub(crate) struct Rest {
    progress: usize,
    rounds: usize,
    /// The rounds in a row in which each operation was left alone, or was listed before and afterwards.
    idle: usize,
    samples: Vec<Backlog>,
    /// The aborts of each key after the first round.
    aborts: BTreeMap<Key, usize>,
    /// The calls and aborts of each key when the watch began.
    counts: BTreeMap<Key, (usize, usize)>,
}

impl Rest {
    /// Takes the open operations before and after a round.
    pub(crate) fn watch(&mut self, facts: &Facts, rows: &[Row], lists: [Backlog; 2]) {
        let first_charges: BTreeSet<_> =
            facts.provider.ledger.iter().map(|it| (it.request.key, it.request.call.number)).collect();
        // A death ends the pass for all operations, so each one that is allowed starts the rounds anew.
        let deaths = facts.keys.iter().map(|(key, it)| {
            (it.aborts - *self.aborts.entry(*key).or_insert(it.aborts)).min(DEATHS * (1 + it.found))
        });
        let progress =
            deaths.sum::<usize>() + first_charges.len() + rows.iter().collect::<BTreeSet<_>>().len();
        self.rounds =
            if std::mem::replace(&mut self.progress, progress) == progress { self.rounds + 1 } else { 0 };
        let is_listed = |key: &Key| lists.iter().all(|list| list.for_a_person().any(|listed| listed == *key));
        let stands =
            lists[0].0.iter().all(|(key, entry)| lists[1].0.get(key) == Some(entry) || is_listed(key));
        self.idle = if stands && self.rounds > 0 { self.idle + 1 } else { 0 };
        if self.rounds <= TRIES {
            self.counts =
                facts.keys.iter().map(|(key, history)| (*key, (history.calls, history.aborts))).collect();
            self.samples = vec![lists[1].clone()];
        } else {
            self.samples.extend(lists);
        }
    }

    pub(crate) fn is_reached(&self) -> bool {
        self.rounds >= TRIES + WATCHED || self.idle > PROCESSES
    }
}

pub(crate) struct Judge {
    story: Arc<Story>,
    pub(crate) breaches: Vec<Breach>,
}

/// What has happened under one key.
struct Deeds<'a> {
    /// Without repeatable calls, which may happen twice: docs/reference/twice.md.
    charges: Vec<&'a Charge>,
    has_repeatable: bool,
    rows: Vec<&'a Row>,
    messages: Vec<&'a Row>,
}

impl<'a> Deeds<'a> {
    fn of(facts: &'a Facts, rows: &'a [Row], key: Key) -> Self {
        let ledger = facts.provider.ledger.iter().filter(|charge| charge.request.key == key);
        let (repeatable, charges): (Vec<_>, _) =
            ledger.partition(|it| it.request.call.kind == Kind::Repeatable);
        Self {
            charges,
            has_repeatable: !repeatable.is_empty(),
            rows: rows.iter().filter(|row| row.key == key).collect(),
            messages: facts.published.values().filter(|row| row.key == key).collect(),
        }
    }

    fn numbers(&self) -> Vec<u8> {
        let steps = self.rows.iter().filter_map(|row| row.step());
        self.charges.iter().map(|charge| charge.request.call.number).chain(steps).collect()
    }

    fn is_any(&self) -> bool {
        !self.charges.is_empty() || !self.rows.is_empty()
    }

    /// A whole handler notes a decline outside the store, and a reconciliation that asks the provider still
    /// finds it not done. The operator ends a stopped order with a row, also if the service has done nothing.
    fn belie_not_done(&self, entry: Entry) -> bool {
        let is_outside = |row: &Row| entry == Entry::WholeHandler && row.what.starts_with("declined ");
        let counts = |row: &&Row| !is_outside(row) && row.what != "by hand";
        !self.charges.is_empty() || self.rows.iter().any(counts)
    }

    fn ends(&self) -> Vec<&str> {
        self.rows.iter().filter(|row| row.step().is_none()).map(|row| &*row.what).collect()
    }
}

type Verdicts = Vec<(Symptom, String)>;

fn has_duplicate<T: Ord>(list: &[T]) -> bool {
    list.iter().collect::<BTreeSet<_>>().len() < list.len()
}

impl Judge {
    pub(crate) fn new(story: Arc<Story>) -> Self {
        Self { story, breaches: Vec::new() }
    }

    fn record(&mut self, facts: &mut Facts, key: Key, verdicts: Verdicts) {
        for (symptom, words) in verdicts {
            if !self.breaches.iter().any(|known| (known.key, known.symptom) == (key, symptom)) {
                facts.lines.push(format!("WRONG: {key} {words}."));
                self.breaches.push(Breach { key, symptom, lines: facts.lines.len() });
            }
        }
    }

    /// Rules 1 and 3, and the age in rule 4.
    pub(crate) fn at_any_time(&mut self, facts: &mut Facts, rows: &[Row]) {
        for (key, symptom, words) in std::mem::take(&mut facts.wrongs) {
            self.record(facts, key, vec![(symptom, words)]);
        }
        for key in facts.keys.keys().copied().collect::<Vec<_>>() {
            let deeds = Deeds::of(facts, rows, key);
            let entry = self.story.purchases[key.purchase].entry;
            let verdicts =
                [self.of_deeds(facts, key, &deeds), of_answers(facts, key, entry, &deeds)].concat();
            self.record(facts, key, verdicts);
        }
    }

    fn of_deeds(&self, facts: &Facts, key: Key, deeds: &Deeds<'_>) -> Verdicts {
        let mut verdicts = Verdicts::new();
        let numbers = deeds.numbers();
        if has_duplicate(&numbers) {
            verdicts.push((Symptom::Twice, format!("has done a call or a step twice: {numbers:?}")));
        } else if deeds.ends().len() > 1 || has_duplicate(&deeds.messages) {
            verdicts.push((Symptom::Twice, "has its order or its message twice".to_owned()));
        }
        let booked = deeds.rows.iter().map(|row| row.cents);
        let mut amounts = deeds.charges.iter().map(|charge| charge.request.cents).chain(booked);
        if let Some(cents) = amounts.find(|cents| *cents != key.cents()) {
            verdicts
                .push((Symptom::OtherData, format!("was for {} cents, and not for {cents}", key.cents())));
        }
        // A repeatable call counts as begun only once it has a result: docs/guides/handlers.md.
        let history = &facts.keys[&key];
        let is_voided =
            |number: &u8| deeds.charges.iter().any(|it| it.request.call.number == *number && it.is_voided);
        let done =
            numbers.into_iter().filter(|it| !is_voided(it)).chain(history.results.iter().copied()).collect();
        if !allows(&self.story.purchases[key.purchase].program, &done) {
            verdicts.push((Symptom::ImpossiblePath, format!("has done {done:?}, which no single run does")));
        }
        if deeds.charges.iter().any(|charge| charge.request.follows_void && !charge.is_voided) {
            verdicts
                .push((Symptom::ChargedAfterVoid, "is charged by a call that follows its void".to_owned()));
        }
        // The time of an operator's order lies inside the journal, where virtual time cannot move it.
        // A finding is a result, which lifts the limit.
        let first = deeds
            .charges
            .iter()
            .find_map(|charge| charge.age)
            .filter(|_| !history.is_given_back && history.found == 0);
        // A call that was begun in time is repeated within its window, and a frozen run goes on when it thaws.
        let was_begun = history.asked.values().any(|at| *at < history.last_wanted + DAY);
        let allowances = [(was_begun, WINDOW), (history.met.has(F::Freezes), DAY / 3)];
        let limit = DAY + LAG + allowances.iter().filter(|it| it.0).map(|it| it.1).sum::<Duration>();
        if let Some(age) = first.filter(|age| *age > limit) {
            let words = format!("is first charged {} hours after anybody asked for it", age.as_secs() / 3600);
            verdicts.push((Symptom::StaleFirstCall, words));
        }
        if let Some(message) = deeds.messages.iter().find(|message| !deeds.rows.contains(message)) {
            verdicts
                .push((Symptom::Unfounded, format!("has the message \"{}\" without its row", message.what)));
        }
        verdicts
    }

    /// Rule 3, for a status and for what `idem show` says at the same time.
    pub(crate) fn compare(
        &mut self,
        facts: &mut Facts,
        rows: &[Row],
        key: Key,
        state: &str,
        shown: Option<&CaseFile>,
    ) {
        let condition = shown.map(CaseFile::condition);
        let words = shown.map_or("unknown", CaseFile::words);
        let mut verdicts = Verdicts::new();
        let is_any = Deeds::of(facts, rows, key).belie_not_done(self.story.purchases[key.purchase].entry);
        let symptom = match (state, condition) {
            // The command then says that the retention is over.
            ("unknown" | "expired", _) if shown.is_some_and(|case| case.record.is_expired(case.now)) => None,
            ("unknown", Some(Condition::Free)) if words == "not done" => None,
            ("needs_retry", Some(Condition::Free)) if words == "in need of a retry" => None,
            ("needs_retry", Some(Condition::Abandoned)) if words == "stopped" => None,
            ("unknown", None)
            | ("running", Some(Condition::Running | Condition::Abandoned))
            | ("in_doubt", Some(Condition::InDoubt))
            | ("done" | "cancelled" | "expired", Some(Condition::Completed)) => None,
            _ => Some(Symptom::Disagreement),
        };
        verdicts.extend(
            symptom
                .map(|it| (it, format!("is \"{state}\" for its client, and \"{words}\" for the operator"))),
        );
        if is_any && (state == "unknown" || condition == Some(Condition::Free)) {
            verdicts
                .push((Symptom::DoneAfterNotDone, "has done something, and is shown as unused".to_owned()));
        }
        self.record(facts, key, verdicts);
    }

    /// Rule 2, for what the product lists.
    pub(crate) fn compare_list(&mut self, facts: &mut Facts, table: &Backlog, listed: &Backlog) {
        for key in table.0.keys().chain(listed.0.keys()) {
            let [in_table, in_list] = [table, listed].map(|it| it.0.get(key));
            if in_table != in_list {
                let words = format!("is {in_table:?} in the table, and {in_list:?} in the list");
                self.record(facts, *key, vec![(Symptom::Mislisted, words)]);
            }
        }
    }

    /// Rules 2 and 4.
    pub(crate) fn at_rest(&mut self, facts: &mut Facts, rows: &[Row], rest: &Rest) {
        for key in facts.keys.keys().copied().collect::<Vec<_>>() {
            let (deeds, history, mut verdicts) =
                (Deeds::of(facts, rows, key), &facts.keys[&key], Verdicts::new());
            let lists = |backlog: &Backlog| backlog.for_a_person().any(|listed| listed == key);
            let stays_listed = !rest.samples.is_empty() && rest.samples.iter().all(lists);
            let is_owed = deeds.charges.iter().any(|charge| !charge.is_voided) || !deeds.rows.is_empty();
            // Only the broker continues an operation without a stored request: docs/guides/jobs.md.
            let is_consumed = self.story.purchases[key.purchase].entry == Entry::Consumer;
            let waits_for_broker = is_consumed && !history.told.contains(&Told::Acknowledged);
            if is_owed
                && deeds.ends().is_empty()
                && !stays_listed
                && !waits_for_broker
                && !history.is_dismissed
            {
                let words = "has done something, has no order, and is not steadily listed for a person";
                verdicts.push((Symptom::Unbooked, words.to_owned()));
            }
            if let Some(row) = deeds.rows.iter().find(|row| !deeds.messages.contains(row)) {
                verdicts.push((
                    Symptom::Unpublished,
                    format!("has the row \"{}\" without its message", row.what),
                ));
            }
            let (calls, aborts) = rest.counts.get(&key).copied().unwrap_or((history.calls, history.aborts));
            // The worker keeps trying an operation that is listed as blocked: docs/guides/worker.md.
            if !is_consumed && history.calls > calls && !stays_listed {
                let words =
                    format!("has caused {} calls, goes on, and is not steadily listed", history.calls);
                verdicts.push((Symptom::EndlessCalls, words));
            }
            if !is_consumed && history.aborts > aborts {
                verdicts.push((
                    Symptom::EndlessDeaths,
                    format!("has killed {} processes, and goes on", history.aborts),
                ));
            }
            // A finding begins the count anew, and a run that dies counts as a death: docs/reference/settings.md.
            let [failed, succeeded] = history.misses.map(|it| it.saturating_sub(history.deaths));
            if failed > 3 * (1 + history.findings) || succeeded > 1 + history.findings {
                let words =
                    format!("has reached a plain handler {} times", history.misses.iter().sum::<usize>());
                verdicts.push((Symptom::EndlessCalls, words));
            }
            self.record(facts, key, verdicts);
        }
    }
}

fn of_answers(facts: &Facts, key: Key, entry: Entry, deeds: &Deeds<'_>) -> Verdicts {
    let (history, ends, mut verdicts) = (&facts.keys[&key], deeds.ends(), Verdicts::new());
    if history.relies_on_not_done && deeds.belie_not_done(entry) {
        verdicts.push((Symptom::DoneAfterNotDone, "has done something after \"not done\"".to_owned()));
    }
    for number in ends.iter().filter_map(|what| what.strip_prefix("declined ")?.parse::<u8>().ok()) {
        if deeds.charges.iter().any(|charge| charge.request.call.number == number && !charge.is_voided) {
            verdicts
                .push((Symptom::ChargedAfterDecline, format!("is declined, and call {number} has charged")));
        }
    }
    for told in &history.told {
        verdicts.extend(match told {
            Told::Cancelled if deeds.is_any() || deeds.has_repeatable => {
                Some((Symptom::DoneAfterCancel, "is cancelled, and has done something".to_owned()))
            }
            Told::Final(what) if !ends.contains(&&**what) => {
                Some((Symptom::Unfounded, format!("has the answer \"{what}\" without such an order")))
            }
            // A cancel and an erase give the work up: docs/guides/stored-data.md.
            Told::Acknowledged
                if ends.is_empty() && !history.is_erased && !history.told.contains(&Told::Cancelled) =>
            {
                Some((Symptom::AcknowledgedUnbooked, "is acknowledged, and has no order".to_owned()))
            }
            // docs/guides/stored-data.md
            Told::Expired if !facts.has_dropped_content && !history.is_erased => {
                Some((Symptom::Disagreement, "is expired within its retention".to_owned()))
            }
            _ => None,
        });
    }
    verdicts
}
