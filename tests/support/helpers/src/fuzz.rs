//! Fuzzes a private parser in a unit test. A package cannot name this crate, so such a test needs the feature `__test`.
//!
//! An ordinary build makes a short run of seeded mutations. With `--cfg fuzzing`, as in tests/verification/fuzz,
//! libFuzzer makes the inputs, guided by coverage.

#![cfg_attr(fuzzing, allow(dead_code, unreachable_code, reason = "libFuzzer does not return"))]

use std::panic::{AssertUnwindSafe, catch_unwind};

const INPUTS: u64 = 3000;
const MAX_INPUT: usize = 4096;
const MAX_CORPUS: usize = 256;

/// Pieces that mean something to one of the parsers, separated by spaces.
const TOKENS: &[u8] =
    b"\" \\ \\ud800 \\u0000 { } [ ] [] , : - . e 0 e9223372036854775807 null & = % %ff + ; \
    \r\n -- \0 \0\0\0\0 \xff\xff\xff\xff \xef\xbb\xbf \xf0\x9f\x92\xb6";

/// Calls `parse` with mutations of `valid`. It returns whether it accepted the input; those are mutated further.
///
/// # Panics
/// If `parse` panics, refuses a valid input, or accepts too few of the others.
pub fn run(name: &str, valid: &[&[u8]], parse: impl Fn(&[u8]) -> bool) {
    assert!(valid.iter().all(|input| parse(input)), "{name}: a valid input is refused");
    #[cfg(fuzzing)]
    guided(valid, &parse);
    let mut random = Random(1);
    let tokens: Vec<_> = TOKENS.split(|byte| *byte == b' ').collect();
    let mut corpus: Vec<_> = valid.iter().cycle().take(MAX_CORPUS).map(|input| input.to_vec()).collect();
    let mut accepted = 0;
    for number in 0..INPUTS {
        let mut input = corpus[random.below(MAX_CORPUS)].clone();
        for _ in 0..=random.below(3) {
            let (token, other) = (tokens[random.below(tokens.len())], &corpus[random.below(MAX_CORPUS)]);
            random.mutate(&mut input, token, other);
        }
        let parsed = catch_unwind(AssertUnwindSafe(|| parse(&input)));
        if parsed.unwrap_or_else(|_| panic!("{name}, input {number}: {}", input.escape_ascii())) {
            accepted += 1;
            // The first quarter stays, so that the inputs do not all drift away from the valid ones.
            corpus[MAX_CORPUS - 1 - random.below(MAX_CORPUS / 4 * 3)] = input;
        }
    }
    assert!(accepted > INPUTS / 50, "{name}: too few inputs get through the parser");
}

/// Adds the valid inputs to the corpus in the folder `IDEM_FUZZ_CORPUS`, and hands the process over to libFuzzer.
#[cfg(fuzzing)]
fn guided(valid: &[&[u8]], parse: &impl Fn(&[u8]) -> bool) {
    let corpus = std::env::var("IDEM_FUZZ_CORPUS").expect("a folder");
    for (number, input) in valid.iter().enumerate() {
        std::fs::write(format!("{corpus}/valid-{number}"), input).expect("a writable folder");
    }
    let parse = AssertUnwindSafe(parse);
    bolero::check!().with_max_len(MAX_INPUT).for_each(|input: &[u8]| _ = (*parse)(input));
}

/// A linear congruential generator, so that a seed gives the same inputs after every update of a dependency.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }

    fn mutate(&mut self, input: &mut Vec<u8>, token: &[u8], other: &[u8]) {
        let at = self.below(input.len() + 1);
        let end = input.len().min(at + 1 + self.below(8));
        let (end, new) = match self.below(9) {
            0 => (input.len(), Vec::new()),
            1 => (end, Vec::new()),
            2 => (at, token.to_vec()),
            3 => (input.len().min(at + token.len()), token.to_vec()),
            4 => (at, input[at..end].repeat(1 << self.below(8))),
            5 => {
                (end, other.iter().skip(self.below(other.len() + 1)).take(self.below(64)).copied().collect())
            }
            _ => (input.len().min(at + 1), vec![input.get(at).unwrap_or(&0) ^ (1 << self.below(8))]),
        };
        input.splice(at..end, new);
        input.truncate(MAX_INPUT);
    }
}
