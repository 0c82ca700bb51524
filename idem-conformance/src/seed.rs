//! Seeds, which make random runs repeatable.

use std::env;

use proptest::{
    strategy::{Strategy, ValueTree as _},
    test_runner::{Config, RngAlgorithm, RngSeed, TestRunner},
};

/// Draws one value from `seed` alone. Writes no files.
pub(crate) fn config(seed: u64) -> Config {
    Config {
        cases: 1,
        rng_seed: RngSeed::Fixed(seed),
        // This generator is good enough for choosing calls, and much faster in a debug build.
        rng_algorithm: RngAlgorithm::XorShift,
        failure_persistence: None,
        ..Config::default()
    }
}

pub(crate) fn draw<S: Strategy>(strategy: &S, seed: u64) -> S::Value {
    let tree = strategy.new_tree(&mut TestRunner::new(config(seed)));
    tree.unwrap_or_else(|why| panic!("no calls could be drawn: {why}")).current()
}

/// The number in this environment variable.
pub(crate) fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number; seen={text}")))
}
