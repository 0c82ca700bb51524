//! Each part of a statement is needed: for each mutation a test fails, or there is a reason why it is
//! equivalent.

mod find;
mod lane;
mod mutant;
mod plans;

use std::{
    collections::{BTreeMap, HashMap},
    env, fs,
    sync::{LazyLock, Mutex},
    time::Duration,
};

use tokio::time::Instant;

use lane::{Lane, cases_of, in_lanes, sections_of};
pub(super) use mutant::open;
use mutant::{Mutant, mutants};
use plans::planned_otherwise;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/sql/tests/mutations");
const COMMAND: &str = "IDEM_WRITE_MUTATIONS=1 cargo test -p idem-postgres --lib mutations -- --ignored";
const HELP: &str = "This finds a test for each new mutation, if there is one. A mutant that passes all tests needs a new test, or a \
    reason in equivalent.txt:";
/// Separates a mutation from the test that fails with it.
const KILLED_BY: &str = " — ";

/// Parts of the names of the mutants for which `equivalent.txt` has a reason.
static EQUIVALENT: LazyLock<Vec<String>> = LazyLock::new(|| {
    let reasons = fs::read_to_string(format!("{FOLDER}/equivalent.txt")).expect("it is committed");
    reasons.lines().filter_map(|line| line.strip_prefix("    ")).map(str::to_owned).collect()
});

/// The tests that are run with a mutant.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Search {
    /// Only the test that is known to fail with it.
    Known,
    /// After that one, all other tests.
    Every,
    /// All tests, also for mutants that count as equivalent: `IDEM_MUTATIONS=all`, which takes long.
    EvenEquivalent,
}

#[test]
#[ignore = "slow; tests/verification/run runs it"]
fn each_mutation_is_killed_by_a_test_or_equivalent_for_a_reason() {
    let writes = env::var_os("IDEM_WRITE_MUTATIONS").is_some();
    let search = match env::var("IDEM_MUTATIONS").as_deref() {
        Ok("all") => Search::EvenEquivalent,
        _ if writes => Search::Every,
        _ => Search::Known,
    };
    let path = format!("{FOLDER}/killers.txt");
    let (mutants, known) = (mutants(), fs::read_to_string(&path).unwrap_or_default());
    let (killers, mut complaints) = judge(&mutants, &known, search);
    if writes {
        fs::write(path, &killers).expect("it can be written");
    } else if search == Search::Known && complaints.is_empty() && killers != known {
        complaints.push("killers.txt has lines for mutations that no longer exist".to_owned());
    }
    for part in &*EQUIVALENT {
        if !mutants.iter().any(|mutant| mutant.has_in_name(part)) {
            complaints
                .push(format!("equivalent.txt has a reason for {part:?}, but no mutation has this name"));
        }
    }
    assert!(complaints.is_empty(), "{}\n\n{HELP}\n\n    {COMMAND}\n", complaints.join("\n"));
    let killed = killers.matches(KILLED_BY).count();
    println!("{} mutations: {killed} killed, {} equivalent", mutants.len(), mutants.len() - killed);
}

/// Returns the new text of `killers.txt`, and the complaints.
fn judge(mutants: &[Mutant], known: &str, search: Search) -> (String, Vec<String>) {
    let mutants = planned_otherwise(mutants);
    let known: HashMap<&str, &str> = known.lines().filter_map(|line| line.split_once(KILLED_BY)).collect();
    // How long a test takes with the shipped statements, and why it fails with them. A test that fails with
    // them kills no mutant.
    let shipped = Mutex::new(BTreeMap::new());
    let kills = |lane: &Lane, mutant: &Mutant, case: &str| {
        let is_killed = lane.failure(mutant, true, case).is_some();
        // A script has other sections for each statement.
        let test =
            if case.contains('.') { format!("{case} of {}", mutant.statement) } else { case.to_owned() };
        if is_killed && !shipped.lock().unwrap().contains_key(&test) {
            let start = Instant::now();
            let failure = lane.failure(mutant, false, case);
            shipped.lock().unwrap().insert(test.clone(), (start.elapsed(), failure));
        }
        is_killed && shipped.lock().unwrap()[&test].1.is_none()
    };
    let found = Mutex::new(known.clone());
    let killers = in_lanes(&mutants, |lane, mutant| {
        let mut cases = cases_of(&mutant.statement);
        match search {
            // Scripts are quick, so they also try the mutants that have a reason.
            _ if sections_of(&mutant.statement).next().is_some() && is_equivalent(mutant) => {}
            Search::Known | Search::Every if is_equivalent(mutant) => return None,
            Search::Known => cases = known.get(&*mutant.name).copied().into_iter().collect(),
            Search::Every | Search::EvenEquivalent => {
                // Tests that kill similar mutants come first, and among them the fast ones.
                let (found, shipped) = (found.lock().unwrap(), shipped.lock().unwrap());
                cases.sort_by_cached_key(|case| {
                    let killed = found.iter().filter(|(_, killer)| *killer == case);
                    let distance = killed.map(|(name, _)| mutant.distance(name)).min();
                    (distance.unwrap_or(u8::MAX), shipped.get(*case).map_or(Duration::MAX, |(time, _)| *time))
                });
            }
        }
        let killer = cases.into_iter().find(|case| kills(lane, mutant, case))?;
        found.lock().unwrap().insert(&mutant.name, killer);
        Some(killer)
    });

    let mut text = format!("Written by `{COMMAND}`: each mutation and a test that fails with it.\n");
    let mut complaints = Vec::new();
    for (case, (_, failure)) in shipped.into_inner().unwrap() {
        complaints.extend(failure.map(|why| format!("the shipped statements fail {case}: {why}")));
    }
    let mut statement = "";
    for (mutant, killer) in mutants.into_iter().zip(killers) {
        let name = &mutant.name;
        match (is_equivalent(mutant), killer) {
            (true, None) => {}
            (true, Some(killer)) => complaints.push(format!("{name}: not equivalent, {killer} fails")),
            (false, None) => complaints.push(format!("{name}: no test is known to fail")),
            (false, Some(killer)) => {
                text.push_str(if statement == mutant.statement { "" } else { "\n" });
                text.extend([name, KILLED_BY, killer, "\n"]);
                statement = &mutant.statement;
            }
        }
    }
    (text, complaints)
}

fn is_equivalent(mutant: &Mutant) -> bool {
    EQUIVALENT.iter().any(|part| mutant.has_in_name(part))
}

#[test]
fn a_mutant_that_passes_and_a_test_that_always_fails_are_reported() {
    let mutants: Vec<_> = mutants().into_iter().filter(|mutant| mutant.statement == "find").collect();
    let [scope, key] = &mutants[..] else { panic!("{mutants:?}") };
    let line = |mutant: &Mutant, case| [&mutant.name, KILLED_BY, case, "\n"].concat();
    let known = line(scope, "claim_first_takes_the_key") + &line(key, "no such case");
    let (killers, complaints) = judge(&mutants, &known, Search::Known);
    assert!(!killers.contains(KILLED_BY), "{killers}");
    assert!(complaints[0].starts_with("the shipped statements fail no such case: there is no case"));
    assert_eq!(complaints[1..], [scope, key].map(|it| format!("{}: no test is known to fail", it.name)));
    let known = line(scope, "claim_keeps_scopes_apart");
    let (killers, complaints) = judge(&mutants[..1], &known, Search::Known);
    assert!(killers.ends_with(&known) && complaints.is_empty(), "{killers}{complaints:?}");
}
