//! Shared code of the benches that compare several ways of doing the same work: plans, turns, rates and their spread.

#![expect(
    clippy::expect_used,
    clippy::missing_panics_doc,
    clippy::print_stdout,
    reason = "a bench that cannot measure ends with the reason"
)]

pub mod keys;
pub mod shop;

use std::env;

use tokio::{runtime, task::JoinSet, time::Instant};

/// Runs the measurement with the plan `full` for `cargo bench`, and with the plan `tiny` if the bench itself is tested.
///
/// # Panics
///
/// Panics if the runtime does not start.
pub fn run<P>(name: &str, full: P, tiny: P, measure: impl AsyncFnOnce(P)) {
    let asked = |flag| env::args().any(|argument| argument == flag);
    if asked("--list") {
        if !asked("--ignored") {
            println!("{name}: test");
        }
        return;
    }
    let plan = if asked("--bench") && !asked("--test") {
        full
    } else {
        println!("one tiny round: the bench works, and its figures have no meaning");
        tiny
    };
    runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(measure(plan));
}

/// Measures each way once per round. The ways take turns, so that the noise of the machine affects them equally.
#[expect(clippy::future_not_send, reason = "it stays on the thread that measures")]
pub async fn take_turns<W, F, const N: usize>(
    rounds: usize,
    ways: &[W; N],
    measure: impl AsyncFn(&W) -> F,
) -> [Vec<F>; N] {
    let mut figures = [const { Vec::new() }; N];
    for round in 0..=rounds {
        let mut order: Vec<_> = ways.iter().zip(&mut figures).collect();
        // The order changes in every round, so that no way always runs after the same other one.
        if round % 2 == 1 {
            order.reverse();
        }
        for (way, figures) in order {
            let figure = measure(way).await;
            // The first round opens connections, prepares statements and fills caches, so it does not count.
            if round > 0 {
                figures.push(figure);
            }
        }
    }
    figures
}

/// Calls per second. Makes at least `times` calls in `in_flight` tasks, each with one call after the other.
#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
pub async fn rate<F, C>(times: usize, in_flight: usize, call: F) -> f64
where
    F: Fn() -> C + Clone + Send + 'static,
    C: Future<Output = ()> + Send,
{
    let (mut tasks, each, begun) = (JoinSet::new(), times.div_ceil(in_flight), Instant::now());
    for _ in 0..in_flight {
        let call = call.clone();
        tasks.spawn(async move {
            for _ in 0..each {
                call().await;
            }
        });
    }
    tasks.join_all().await;
    (each * in_flight) as f64 / begun.elapsed().as_secs_f64()
}

/// The median and the quartiles of some rounds.
#[derive(Debug)]
pub struct Spread {
    /// The first quartile.
    pub low: f64,
    /// The median.
    pub median: f64,
    /// The third quartile.
    pub high: f64,
}

impl Spread {
    /// The spread of these figures.
    pub fn of(mut rounds: Vec<f64>) -> Self {
        rounds.sort_by(f64::total_cmp);
        let quarter = |quarters: usize| rounds.get(rounds.len() * quarters / 4).copied().unwrap_or(f64::NAN);
        Self { low: quarter(1), median: quarter(2), high: quarter(3) }
    }

    /// The spread of the ratios within each round. Noise that slows a whole round down cancels out.
    pub fn of_ratios(of: &[f64], to: &[f64]) -> Self {
        Self::of(of.iter().zip(to).map(|(of, to)| of / to).collect())
    }
}
