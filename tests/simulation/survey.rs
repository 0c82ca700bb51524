//! Plays many seeds, and sums up what met and what failed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use idem_test_support::{postgres, redis};

use crate::{
    database::{Backend, Lab},
    features::{ALL, Feature, Features},
    judge::{Breach, Symptom},
    shrink::shrink,
    story::Story,
    world::{Played, play},
};

/// A kind of failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Failure {
    Of(Symptom),
    Panic,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Of(symptom) => write!(f, "the failure {symptom:?}"),
            Self::Panic => write!(f, "a panic"),
        }
    }
}

impl Played {
    pub(crate) fn failures(&self) -> BTreeSet<Failure> {
        self.breaches.iter().map(|breach| Failure::Of(breach.symptom)).collect()
    }

    pub(crate) fn breach(&self, failure: Failure) -> Option<&Breach> {
        self.breaches.iter().find(|breach| Failure::Of(breach.symptom) == failure)
    }
}

/// Shrinks the story of a seed that has this failure, and tells it up to the verdict.
pub(crate) fn tell(lab: &Lab, seed: u64, failure: Failure) -> String {
    let story = shrink(Story::of(seed), |story| play(lab, story).breach(failure).is_some());
    let played = play(lab, &story);
    let end = played.breach(failure).map_or(played.lines.len(), |breach| breach.lines);
    let lines = &played.lines[..end];
    // Most passes of the calm time have nothing to do.
    let has_acted = |at: usize| lines.get(at + 1).is_some_and(|next| next.starts_with(' '));
    let told =
        lines.iter().enumerate().filter(|(at, line)| !line.contains(" makes a pass ") || has_acted(*at));
    told.map(|(_, line)| format!("  {line}\n")).collect::<Vec<_>>().concat()
}

#[derive(Default)]
pub(crate) struct Survey {
    seeds: u64,
    /// For each pair of features: the stories in which both acted, and those in which they acted on one key.
    pairs: BTreeMap<(usize, usize), [u64; 2]>,
    pub(crate) failures: BTreeMap<Failure, Vec<u64>>,
}

impl Survey {
    pub(crate) fn of(backend: Backend, seeds: &[u64], threads: usize, most_failures: usize) -> Self {
        // A server that a pinned thread starts would stay on its core.
        let _ = (redis(), (backend == Backend::Postgres).then(postgres));
        let (survey, next) = (Mutex::new(Self::default()), AtomicUsize::new(0));
        let work = |core: usize| {
            if threads > 1 {
                pin_to(core);
            }
            let mut lab = Lab::new(backend);
            while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
                let played = catch_unwind(AssertUnwindSafe(|| play(&lab, &Story::of(seed)))).ok();
                if played.is_none() {
                    lab = Lab::new(backend);
                }
                let mut survey = survey.lock().unwrap();
                survey.add(seed, played.as_ref());
                if survey.failures.values().map(Vec::len).sum::<usize>() >= most_failures {
                    break;
                }
            }
        };
        thread::scope(|scope| (0..threads).for_each(|core| drop(scope.spawn(move || work(core)))));
        let mut survey = survey.into_inner().unwrap();
        survey.failures.values_mut().for_each(|seeds| seeds.sort_unstable());
        survey
    }

    fn add(&mut self, seed: u64, played: Option<&Played>) {
        self.seeds += 1;
        if self.seeds.is_multiple_of(5000) {
            println!("{} seeds", self.seeds);
        }
        for failure in played.map_or([Failure::Panic].into(), Played::failures) {
            let seeds = self.failures.entry(failure).or_default();
            if seeds.len() < 5 {
                println!("Seed {seed} has {failure}.");
            }
            seeds.push(seed);
        }
        let Some(played) = played else { return };
        for (one, other) in
            pairs(played.met.iter().fold(Features::default(), |all, (_, met)| all | *met).iter())
        {
            let [in_story, on_key] = self.pairs.entry((one as usize, other as usize)).or_default();
            *in_story += 1;
            *on_key += u64::from(played.met.iter().any(|(_, met)| met.has(one) && met.has(other)));
        }
    }

    /// Each pair with its two counts, the rarest first.
    pub(crate) fn pairs(&self) -> Vec<([u64; 2], Feature, Feature)> {
        let count = |one, other| self.pairs.get(&(one as usize, other as usize)).copied().unwrap_or_default();
        let mut all: Vec<_> =
            pairs(ALL.iter().map(|it| it.0)).map(|(one, other)| (count(one, other), one, other)).collect();
        // Two services have no consumers, and no worker's request passes their layers.
        all.retain(|(_, one, other)| ![*one, *other].contains(&Feature::TwoServices));
        // Equal requests count as shared keys. They take two of three purchases, and so seldom meet a job.
        all.retain(|(_, one, other)| ![*one, *other].contains(&Feature::EqualRequests));
        all.sort_by_key(|(counts, ..)| *counts);
        all
    }
}

/// A story talks to the threads of SQLite all the time, which is much faster on one core. They inherit this.
/// It does nothing where `taskset` is missing.
fn pin_to(core: usize) {
    if let Some(thread) = fs::read_link("/proc/thread-self").ok().as_deref().and_then(Path::file_name) {
        drop(Command::new("taskset").args(["-pc", &core.to_string()]).arg(thread).output());
    }
}

fn pairs(features: impl Iterator<Item = Feature> + Clone) -> impl Iterator<Item = (Feature, Feature)> {
    let all = features.clone();
    features.enumerate().flat_map(move |(at, one)| all.clone().skip(at + 1).map(move |other| (one, other)))
}

impl fmt::Display for Survey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.pairs();
        let [in_story, on_key] = [0, 1].map(|at| pairs.iter().filter(|(counts, ..)| counts[at] > 0).count());
        writeln!(f, "{} seeds. Of the {} pairs of {} features:", self.seeds, pairs.len(), ALL.len())?;
        writeln!(f, "  {in_story} have acted in one story, and {on_key} on one key. The rarest:")?;
        for ([stories, _], one, other) in &pairs[..3] {
            writeln!(f, "  {stories:7} stories: {one:?} and {other:?}")?;
        }
        if in_story == pairs.len() {
            let apart = pairs.iter().filter(|(counts, ..)| counts[1] == 0);
            let apart: Vec<_> = apart.map(|(_, one, other)| format!("{one:?} and {other:?}")).collect();
            writeln!(f, "  Never on one key: {}", apart.join(", "))?;
        }
        for (failure, seeds) in &self.failures {
            writeln!(
                f,
                "{:7} seeds, such as {:?}, have {failure}",
                seeds.len(),
                &seeds[..seeds.len().min(3)]
            )?;
        }
        Ok(())
    }
}
