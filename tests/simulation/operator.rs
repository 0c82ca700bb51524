//! What the people who run the service do. They follow the manual, and use the code of the command `idem`.

use idem::{
    admin::{self, Decided, Stuck, copy},
    encryption::{Keyring, usage},
};
use idem_console::{CaseFile, Choice, Condition, Desk, Refused};

use crate::{
    database::{Store, on_either},
    facts::{Facts, Key, Row},
    features::Feature as F,
    handler::response,
    judge::{Backlog, Open, Symptom},
    process::Release,
    story::{DAY, PROCESSES, Story},
    world::World,
};

/// The deploys of docs/guides/stored-data.md. `C` is a key that only a wrong deploy has.
const KEYRINGS: [&str; 6] = ["", "A, read-only", "A", "A, B", "B, A", "B"];

/// The places in [`KEYRINGS`] at which a story can begin.
const PLAIN: usize = 0;
const READS_ONLY: usize = 1;
const SEALS: usize = 2;

/// Choices that come from the seed itself, so that they use up none of the story's random numbers.
impl Story {
    /// In one of four stories with rotations, the first rotation turns encryption on.
    fn turns_encryption_on(&self) -> bool {
        self.on.has(F::Rotations) && self.seed.is_multiple_of(4)
    }

    /// In every other story, the operator gives a stopped operation back to the worker before deciding about it.
    fn operator_retries_first(&self) -> bool {
        self.seed % 2 == 1
    }
}

/// How far each process has come in [`KEYRINGS`].
pub(crate) struct Keys {
    stages: [usize; PROCESSES],
    is_lost: [bool; PROCESSES],
    /// Some content may be sealed with `C`.
    has_strayed: bool,
}

fn keyring(letters: &str) -> Option<String> {
    let text = ["A", "B", "C"]
        .iter()
        .fold(letters.to_owned(), |text, key| text.replace(key, &key.to_lowercase().repeat(64)));
    (!text.is_empty()).then_some(text)
}

impl Keys {
    pub(crate) fn of(story: &Story) -> Self {
        let stage = match (story.on.has(F::Encryption), story.turns_encryption_on()) {
            (false, _) => PLAIN,
            (true, true) => READS_ONLY,
            (true, false) => SEALS,
        };
        Self { stages: [stage; PROCESSES], is_lost: [false; PROCESSES], has_strayed: false }
    }

    pub(crate) fn of_process(&self, number: usize) -> Option<String> {
        let stray = if self.has_strayed { ", C" } else { "" };
        keyring(&format!("{}{stray}", KEYRINGS[self.stages[number]]))
    }

    pub(crate) fn deployed(&mut self, number: usize, release: &Release) {
        self.is_lost[number] = release.keyring != self.of_process(number);
    }

    fn lowest(&self) -> usize {
        self.stages.into_iter().min().unwrap()
    }

    /// Writes what every process can read, and reads everything.
    fn of_operator(&self) -> Option<String> {
        let first = KEYRINGS[self.lowest().max(READS_ONLY)];
        keyring(&format!("{first}, A, B, C")).filter(|_| self.stages != [PLAIN; PROCESSES])
    }
}

impl Facts {
    fn decided(&mut self, key: Key) {
        self.meet(key, F::Decisions);
        self.of(key).last_wanted = self.now;
        self.of(key).decisions += 1;
        self.of(key).is_refused = false;
    }

    pub(crate) fn dropped(&mut self, records: u64) {
        if records > 0 {
            self.all_meet(F::DroppedContent);
            self.note(format!("the content of {records} ended operations is dropped"));
            self.has_dropped_content = true;
        }
    }
}

impl World<'_> {
    fn opened(&self) -> Store {
        self.store().clone().with(self.keys.of_operator().as_deref())
    }

    fn desk(&self) -> Desk {
        on_either!(self.opened(), store => Desk::new(store))
    }

    /// What `idem show` finds.
    pub(crate) fn show(&self, key: Key) -> Option<CaseFile> {
        match self.lab.runtime.block_on(self.desk().find_one(&self.story.id(key).name())) {
            Err(Refused::NotFound(_)) => None,
            found => Some(found.unwrap()),
        }
    }

    /// What `idem doubts` lists.
    pub(crate) fn listed(&self) -> Backlog {
        let stuck = self.lab.runtime.block_on(self.store().admin().stuck(100)).unwrap();
        let open =
            |it: &Stuck| Open { is_in_doubt: it.in_doubt, is_blocked: it.is_blocked(), version: it.version };
        Backlog(stuck.iter().map(|it| (self.story.key(&it.id), open(it))).collect())
    }

    /// Adds to the story why each operation is still open.
    pub(crate) fn note_failures(&self, backlog: &Backlog) {
        for key in backlog.0.keys() {
            if let Some(failure) = admin::Notes::of(&self.show(*key).unwrap().record).failure() {
                self.outside.facts().note(format!("{key}: its last failure is \"{failure}\""));
            }
        }
    }

    pub(crate) fn decide(&self) {
        for key in self.listed().for_a_person() {
            let (desk, case) = (self.desk(), self.show(key).unwrap());
            // The provider's dashboard shows a call that is not over.
            if self.outside.facts().provider.is_working_on(key) {
                continue;
            }
            let was_given_back = self.outside.facts().of(key).is_given_back;
            if self.story.operator_retries_first()
                && !was_given_back
                && Stuck::of(&case.record, case.now).is_stopped()
            {
                self.order(key, false);
                continue;
            }
            if let Err(refused) = self.lab.runtime.block_on(self.decide_on(&desk, &case, key)) {
                self.outside.facts().wrong(key, Symptom::Refused, format!("cannot be decided: {refused}"));
            }
        }
    }

    /// `idem stop` or `idem retry`.
    pub(crate) fn order(&self, key: Key, stops: bool) {
        let (store, seen) = (self.opened().admin(), self.show(key).unwrap().record);
        let decided = Decided::new("on-call", "a reason").unwrap();
        self.say(format!("The operator {} {key}.", if stops { "stops" } else { "lets the worker retry" }));
        // A run that is under way may still make the call that it has begun.
        let is_quiet = !self.is_busy();
        let mut facts = self.outside.facts();
        facts.meet(key, F::Stops);
        let history = facts.of(key);
        history.stopped_at = (stops && is_quiet).then_some(history.sent);
        history.is_stopped = stops;
        history.is_given_back |= !stops;
        drop(facts);
        let ordered = if stops {
            self.lab.runtime.block_on(admin::stop(&*store, &seen, &decided))
        } else {
            self.outside.facts().decided(key);
            self.lab.runtime.block_on(admin::retry(&*store, &seen, &decided))
        };
        ordered.unwrap();
    }

    /// Settles the open effects by the provider's ledger. If none is open, books the order by hand.
    async fn decide_on(&self, desk: &Desk, case: &CaseFile, key: Key) -> Result<(), Refused> {
        let find = |reference: &str| {
            let word = self.outside.facts().provider.find(|request| request.reference == reference)?;
            Some(format!("\"{word}\""))
        };
        let is_booked = self.store().rows().await.iter().any(|row| row.key == key);
        // Nobody says "not done" for ever about a call that the provider keeps refusing, or a run that aborts.
        let is_hopeless = {
            let facts = self.outside.facts();
            let history = &facts.keys[&key];
            history.decisions > 1
                && [F::RefusalsForGood, F::Replayed500s, F::Aborts].iter().any(|it| history.met.has(*it))
        };
        let findings = match case.choice() {
            Choice::Nothing | Choice::TooEarly(_) => return Ok(()),
            _ if is_hopeless => Vec::new(),
            Choice::Handler if find(&key.to_string()).is_none() && !is_booked => {
                vec![("handler".to_owned(), None)]
            }
            Choice::Handler | Choice::Answer => Vec::new(),
            Choice::Effects(open) => open
                .into_iter()
                .map(|name| (name.clone(), find(&case.provider_key(&name).unwrap().hex())))
                .collect(),
        };
        let list = if case.condition() == Condition::InDoubt { "in doubt" } else { "blocked" };
        let found = findings
            .iter()
            .map(|(name, result)| format!("{name} is {}", result.as_deref().unwrap_or("not done")));
        let found =
            found.reduce(|all, one| all + ", " + &one).unwrap_or("the order has to be booked by hand".into());
        self.say(format!("The operator sees that {key} is {list}, and finds that {found}."));
        self.outside.facts().decided(key);
        // Unlike real ones, these effects have similar names although their types differ.
        let any_shape = true;
        let ruling = if findings.is_empty() {
            let what =
                self.opened().book_once(Row { key, what: "by hand".to_owned(), cents: key.cents() }).await;
            self.outside.facts().rows = None;
            if case.is_job() {
                desk.answer(case, 200, serde_json::to_vec(&what).unwrap(), "application/json")?
            } else {
                desk.answer(case, response(&what).status(), what.into_bytes(), "text/plain")?
            }
        } else if self.story.on.has(F::NewKeys)
            && findings.iter().any(|(name, result)| result.is_none() && name != "handler")
        {
            desk.settle_with_new_keys(case, &findings, any_shape).await?
        } else {
            desk.settle(case, &findings, any_shape).await?
        };
        desk.decide(case, &ruling, &ruling.signed("on-call", "compared with the ledger")?).await
    }

    pub(crate) fn erase(&self, account: &str) {
        for key in
            self.listed().0.into_keys().filter(|key| self.story.purchases[key.purchase].account == account)
        {
            self.order(key, true);
        }
        self.say(format!("The operator erases the account {account}."));
        let erasing =
            async { self.opened().admin().erase_scope(&idem::Scope::new(account).unwrap(), false).await };
        self.lab.runtime.block_on(erasing).unwrap();
        let mut facts = self.outside.facts();
        let keys: Vec<_> = facts.keys.keys().copied().collect();
        for key in keys.into_iter().filter(|key| self.story.purchases[key.purchase].account == account) {
            facts.meet(key, F::Erasures);
            facts.of(key).is_erased = true;
        }
    }

    pub(crate) fn drop_content(&self) {
        self.say("The operator drops the content of what has ended an hour ago.");
        let dropped = self.lab.runtime.block_on(self.opened().admin().drop_answers(DAY / 24, 100));
        self.outside.facts().dropped(dropped.unwrap());
    }

    /// The move of docs/guides/backends.md. Until its last step, the operator may go back.
    pub(crate) fn copy(&mut self, goes_back: bool) {
        let then = if goes_back { "goes back to the old one" } else { "starts the service there" };
        self.say(format!("The operator stops the service, copies its store, and {then}."));
        (0..PROCESSES).for_each(|process| self.stop(process));
        let (from, to) = (self.store().clone(), &self.lab.databases[1 - self.current].store);
        let copied = self.lab.runtime.block_on(async {
            if !self.has_copy {
                to.empty().await;
            }
            let copied = copy::run(&*from.admin(), &*to.admin(), |_, _, _| {}).await.ok()?;
            // The command takes an empty source for swapped arguments.
            let is_swapped =
                copied.iter().all(|it| it.rows == 0) && copied.iter().any(|it| it.only_in_target > 0);
            to.replace_rows(&from.rows().await).await;
            (!is_swapped).then_some(())
        });
        let mut facts = self.outside.facts();
        facts.all_meet(if goes_back { F::Rehearsals } else { F::Moves });
        // After a refusal the operator empties the target, as the command advises. So does a move back.
        self.has_copy = copied.is_some() && goes_back;
        if copied.is_none() {
            facts.note("the copy is refused, and the service stays where it is");
        } else if !goes_back {
            self.current = 1 - self.current;
        }
    }

    pub(crate) fn rotate(&mut self, process: usize) {
        // Each deploy is finished on all processes before the next begins.
        let next = self.keys.lowest() + 1;
        let process = if self.keys.stages[process] < next { process } else { (process + 1) % PROCESSES };
        let is_mistaken = self.keys.is_lost.contains(&true);
        if !self.story.on.has(F::Encryption) || is_mistaken || next == KEYRINGS.len() {
            return;
        }
        if next == KEYRINGS.len() - 1 {
            let last: Keyring = keyring(KEYRINGS[next]).unwrap().parse().unwrap();
            let used = self.lab.runtime.block_on(usage(&*self.store().admin())).unwrap();
            if used.iter().filter_map(|it| it.key_id.as_ref()).any(|key| !last.key_ids().contains(key)) {
                return;
            }
        }
        self.keys.stages[process] = next;
        self.outside.facts().all_meet(F::Rotations);
        self.deploy_keys(process, &format!("with the keyring \"{}\"", KEYRINGS[next]));
    }

    pub(crate) fn lose_key(&mut self, process: usize, has_wrong_one: bool) {
        if self.keys.lowest() >= SEALS {
            let (letters, words) =
                if has_wrong_one { ("C", "with a wrong key") } else { ("", "without a keyring") };
            self.keys.has_strayed |= has_wrong_one;
            let release = Release { keyring: keyring(letters), ..self.releases[process] };
            self.deploy(process, words, release);
        }
    }

    pub(crate) fn restore_keys(&mut self) {
        for process in 0..PROCESSES {
            if self.releases[process].keyring != self.keys.of_process(process) {
                self.deploy_keys(process, "with all keys");
            }
        }
    }

    fn deploy_keys(&mut self, process: usize, words: &str) {
        self.deploy(
            process,
            words,
            Release { keyring: self.keys.of_process(process), ..self.releases[process] },
        );
    }
}
