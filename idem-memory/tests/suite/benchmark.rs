//! The benchmark, on stores whose speed and defects are known. The clock of the runtime is simulated.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use idem_conformance::{
    Harness as _, MemoryHarness, async_trait,
    benchmark::{Benchmark, BenchmarkReport, Workload},
};
use idem_core::{
    BoxError, KeyStore as _, StoredResponse,
    admin::Admin,
    error::StoreError,
    store::{Claim, ClaimOutcome, ClaimRequest},
};
use idem_memory::MemoryStore;
use idem_test_helpers::{Hook, Hooked};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    None,
    SlowTail,
    Hangs,
    LosesAnswers,
    GrantsTwice,
}

/// A claim takes 10 ms, and a completion 30 ms.
#[derive(Debug)]
struct Timed(Arc<dyn Admin>, Defect, AtomicU32);

#[expect(clippy::disallowed_methods, reason = "the clock is simulated")]
#[async_trait]
impl Hook for Timed {
    fn store(&self) -> &dyn Admin {
        &*self.0
    }
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let millis = match (self.1, self.2.fetch_add(1, Ordering::Relaxed) % 20) {
            (Defect::Hangs, _) => 1 << 30,
            (Defect::SlowTail, 0) => 100,
            _ => 10,
        };
        tokio::time::sleep(Duration::from_millis(millis)).await;
        match (self.1, self.0.claim(request).await?) {
            (Defect::LosesAnswers, ClaimOutcome::Completed(_))
            | (Defect::GrantsTwice, ClaimOutcome::InProgress { .. }) => {
                MemoryStore::new().claim(request).await
            }
            (_, outcome) => Ok(outcome),
        }
    }
    async fn complete(
        &self,
        claim: &Claim,
        answer: &StoredResponse,
        keep: Duration,
    ) -> Result<(), StoreError> {
        tokio::time::sleep(Duration::from_millis(30)).await;
        self.0.complete(claim, answer, keep).await
    }
}

async fn measure(defects: &[Defect]) -> Result<BenchmarkReport, BoxError> {
    let mut benchmark = Benchmark::new().in_flight([8, 1, 8])?;
    for &defect in defects {
        let wrap = move |store| Arc::new(Hooked(Timed(store, defect, AtomicU32::new(0)))) as _;
        benchmark = benchmark.wrapped("<a>&\n", MemoryHarness::start().await, wrap);
    }
    benchmark.run().await
}

#[tokio::test(start_paused = true)]
async fn the_figures_are_those_of_the_store() {
    let report = measure(&[Defect::None, Defect::SlowTail]).await.unwrap();
    let steady = report.measurements.iter().step_by(2);
    let steady = steady.map(|it| {
        format!("{} {} {:.1} {:?} {:?}", it.workload.name(), it.in_flight, it.rate, it.p50, it.p99)
    });
    assert_eq!(
        steady.collect::<Vec<_>>(),
        [
            "new_keys 1 25.0 40ms 40ms",
            "new_keys 8 200.0 40ms 40ms",
            "replays 1 100.0 10ms 10ms",
            "replays 8 800.0 10ms 10ms",
            "contended 1 100.0 10ms 10ms",
            "contended 8 800.0 10ms 10ms",
        ]
    );
    let tail = &report.measurements[7];
    assert_eq!((&*tail.store, tail.workload), ("<a>&  2", Workload::Replays));
    assert_eq!((tail.p50.as_millis(), tail.p99.as_millis()), (10, 100));
    let svg = report.svg();
    assert_eq!(svg.matches("&lt;a&gt;&amp;").count(), 12);
    assert_eq!(svg.matches("<circle cx='200.0'").count(), 2, "100 is in the middle of 10 and 1000");
}

#[tokio::test(start_paused = true)]
async fn a_wrong_store_gets_no_figures() {
    for (defects, cause) in [
        (&[Defect::Hangs][..], "1 in flight: new_keys: no answer within a minute"),
        (&[Defect::LosesAnswers], "replays: a wrong answer"),
        (&[Defect::GrantsTwice], "contended: each key needs one owner"),
        (&[], "at least one"),
    ] {
        let error = measure(defects).await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn equal_stores_differ_by_noise_and_a_slower_one_by_its_ratio() {
    let report = measure(&[Defect::None, Defect::None, Defect::SlowTail]).await.unwrap();
    let text = report.to_string();
    let replays = text.lines().filter(|line| line.starts_with("replays            1"));
    let replays: Vec<_> = replays.map(|line| line.split_once("ms* ").unwrap().1.trim()).collect();
    assert_eq!(replays[..2], ["100 to 100", "100 to 100     1.00 noise"], "{text}");
    let slow = &report.measurements[8];
    assert!(slow.rates.contains(&slow.rate) && *slow.rates.end() < 80.0, "{slow:?}");
    assert!(replays[2].ends_with(&format!(" {:.2}", slow.rate / 100.0)), "{text}");
    assert!(text.contains("\nnoise: ") && text.contains("\n*: the slowest of fewer than 100"), "{text}");
    let marked = text.lines().filter(|line| line.contains("ms* ")).count();
    assert_eq!(marked, report.measurements.iter().filter(|it| it.operations < 100).count());
    assert!(marked < report.measurements.len());
}

#[tokio::test(start_paused = true)]
async fn a_ratio_without_the_mark_of_noise_may_still_be_chance() {
    let unequal = measure(&[Defect::None, Defect::SlowTail]).await.unwrap();
    assert!(unequal.to_string().contains("one ratio in ten"), "{unequal}");
    assert!(!unequal.json().contains("one ratio in ten"), "the JSON stays as it was released");

    let alone = measure(&[Defect::None]).await.unwrap();
    assert!(!alone.to_string().contains("one ratio in ten"), "{alone}");
}

/// Answers every second claim of a busy key itself.
#[derive(Debug)]
struct Cache(Timed, AtomicU32);

#[async_trait]
impl Hook for Cache {
    fn store(&self) -> &dyn Admin {
        self.0.store()
    }
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let is_busy = matches!(self.store().look(request).await?, Some(ClaimOutcome::InProgress { .. }));
        if is_busy && self.1.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
            return Ok(ClaimOutcome::InProgress { retry_after: Duration::from_secs(1) });
        }
        Hook::claim(&self.0, request).await
    }
}

#[tokio::test(start_paused = true)]
async fn the_table_of_a_cache_has_the_claims_that_it_kept_from_the_store() {
    let timed = |store| Timed(store, Defect::None, AtomicU32::new(0));
    let benchmark = Benchmark::new().in_flight([1]).unwrap();
    let benchmark =
        benchmark.wrapped("bare", MemoryHarness::start().await, move |it| Arc::new(Hooked(timed(it))));
    let cached = move |store| Arc::new(Hooked(Cache(timed(store), AtomicU32::new(0)))) as _;
    let report = benchmark.wrapped("cached", MemoryHarness::start().await, cached).run().await.unwrap();
    let text = report.__pairs();
    assert!(text.ends_with("spared     49 %\n"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn the_table_compares_with_the_first_durable_store_and_the_json_with_the_first() {
    let timed = |defect| move |store| Arc::new(Hooked(Timed(store, defect, AtomicU32::new(0)))) as _;
    let benchmark = Benchmark::new().in_flight([1]).unwrap();
    let benchmark = benchmark.wrapped("memory", MemoryHarness::start().await, timed(Defect::SlowTail));
    let benchmark = benchmark.wrapped("one", super::Wrapped::start().await, timed(Defect::None));
    let report =
        benchmark.wrapped("two", super::Wrapped::start().await, timed(Defect::None)).run().await.unwrap();
    let text = report.to_string();
    assert!(text.contains("faster than one,"), "{text}");
    assert_eq!(
        text.lines().filter(|line| line.contains(" two ") && line.ends_with("1.00 noise")).count(),
        3,
        "{text}"
    );
    // Only replays are slow in the first store.
    let json: serde_json::Value = serde_json::from_str(&report.json()).unwrap();
    let is_replay_of_two = |it: &&serde_json::Value| it["store"] == "two" && it["workload"] == "replays";
    let replays = json["measurements"].as_array().unwrap().iter().find(is_replay_of_two).unwrap();
    assert!(replays["ratio"].as_f64() > Some(1.2) && replays["is_noise"] == false, "{json}");
}
