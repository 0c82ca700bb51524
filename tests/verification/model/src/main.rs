//! Checks the state machine exhaustively, and checks the check itself.
//!
//! `idem-model` explores every interleaving of a few attempts on one key, with the shipped decisions
//! ([`idem_core::store::state`] and [`verdict`]). Then it breaks every rule once, and a promise must detect each
//! broken rule. See tests/verification/METHODS.md.
//!
//! | command (`cargo run --release -p idem-model -F explore -- …`) | does |
//! |---|---|
//! | (none) | the base configurations, then all mutants; exits with 1 if a check fails |
//! | `wide` | the wide configurations |
//! | `trace RULE` | the shortest sequence of events that shows why the rule is needed |
//! | `rules` | every mutant: its behaviour, and the promise that detects it |

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "these matches name the rules and calls that they change, and a table of mutants names all of them"
)]

mod action;
mod configuration;
mod ending;
mod lies;
mod machine;
mod model;
mod mutants;
mod owner;
mod promise;
mod reconciler;
mod rule;
mod run;
mod solo;
mod sometimes;
mod step;
mod store;
mod tell;
#[cfg(test)]
mod tests;
#[expect(dead_code, unused_imports, reason = "the model has no HTTP, no notes and no misuse")]
#[path = "../../../../idem-core/src"]
mod engine {
    pub(crate) mod verdict;
}
mod world;

use engine::verdict;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::{model::Model, mutants::Mutant, rule::Rule, run::explore, sometimes::Reached};

#[derive(Debug, Parser)]
#[command(about = "Checks the state machine exhaustively, and checks the check itself")]
struct Arguments {
    /// Threads of an exploration.
    #[arg(long, global = true, default_value_t = 2)]
    threads: usize,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Explores the wide configurations.
    Wide,
    /// Shows the shortest sequence of events that proves why a rule is needed.
    Trace {
        /// The rule's name, as `rules` prints it.
        rule: String,
    },
    /// Lists every mutant.
    Rules,
}

fn main() -> ExitCode {
    let Arguments { threads, command } = Arguments::parse();
    let good = match command {
        None => all(&configuration::base(), threads) & kill_all(threads),
        Some(Command::Wide) => all(&configuration::wide(), threads),
        Some(Command::Trace { rule }) => trace(&rule),
        Some(Command::Rules) => {
            list();
            true
        }
    };
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Explores each configuration, and checks that every state that must be reached was reached.
fn all(models: &[Model], threads: usize) -> bool {
    let (started, reached) = (run::clock(), Reached::default());
    let (mut states, mut violations) = (0, 0);
    for model in models {
        let outcome = explore(model, threads);
        println!("{outcome}");
        for (promise, steps) in &outcome.broken {
            println!("  {promise} is broken:\n{}", steps.join("\n"));
        }
        reached.add(&model.reached);
        states += outcome.states;
        violations += outcome.broken.len();
    }
    let (count, seconds) = (models.len(), started.elapsed().as_secs_f64());
    println!("{count} configurations, {states} states, {seconds:.1} s, {violations} violations");
    let missing = reached.missing();
    let sometimes = sometimes::ALL.len();
    println!("reached {} of {sometimes} states that must be reached", sometimes - missing.len());
    for missed in &missing {
        println!("  never reached: {missed}");
    }
    violations == 0 && missing.is_empty()
}

/// Checks that each broken rule is detected, and that no equivalent mutant is detected.
fn kill_all(threads: usize) -> bool {
    let started = run::clock();
    let (equal, killable): (Vec<_>, Vec<_>) = mutants::all().partition(|mutant| mutant.equivalent.is_some());
    let noticed = |mutant: &Mutant| !explore(&mutant.model(), threads).broken.is_empty();
    let mut killed = 0;
    for mutant in &killable {
        if noticed(mutant) {
            killed += 1;
        } else {
            println!("  lives: {}", mutant.text);
        }
    }
    let mut stale = 0;
    println!("equivalent, each explored to the end:");
    for mutant in &equal {
        println!("  {}: {}", mutant.text, mutant.equivalent.unwrap_or_default());
        if noticed(mutant) {
            stale += 1;
            println!("    but a promise detects it");
        }
    }
    let (total, seconds) = (killable.len(), started.elapsed().as_secs_f64());
    println!("mutants killed: {killed} of {total}, and {} equivalent, in {seconds:.1} s", equal.len());
    killed == total && stale == 0
}

/// Uses one thread, so that the first trace is one of the shortest.
fn trace(rule: &str) -> bool {
    let is = |broken: &Rule| format!("{broken:?}").eq_ignore_ascii_case(rule);
    let named = |mutant: &&Mutant| mutant.broken.iter().any(is);
    let mut told = false;
    for mutant in mutants::all().filter(named) {
        told = true;
        println!("{}", mutant.text);
        for (promise, steps) in explore(&mutant.model(), 1).broken {
            println!("  {promise}: {}\n{}", promise::wording(promise), steps.join("\n"));
        }
        if let Some(reason) = mutant.equivalent {
            println!("  no promise detects it: {reason}");
        }
    }
    if !told {
        println!("no rule is called {rule}; `rules` lists them");
    }
    told
}

fn list() {
    for mutant in mutants::all() {
        let noticed = match mutant.equivalent {
            Some(reason) => format!("not detected: {reason}"),
            None => format!("detected by {}", explore(&mutant.model(), 1).promises().join(" ")),
        };
        println!("{:?}: {}\n    {noticed}", mutant.broken, mutant.text);
    }
    println!("\npromises:");
    for &(_, promise, wording) in promise::ALL {
        println!("{promise:>8}  {wording}");
    }
}
