//! Contestants that take turns on one server.

use std::{fmt::Debug, sync::Arc, time::Duration};

use async_trait::async_trait;
use idem::store::ClaimRequest;
use sqlx::{AssertSqlSafe, PgPool};
use tokio::{task::JoinSet, time::Instant};

use figures::{Spread, keys::request, take_turns};

/// A way to claim a key and complete its operation.
#[async_trait]
pub(crate) trait Contestant: Debug + Send + Sync {
    /// The name in the report.
    fn name(&self) -> &'static str;

    /// Does one operation and waits for both commits.
    async fn operation(&self, request: &ClaimRequest);
}

/// The length of a contest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Length {
    pub(crate) rounds: usize,
    /// For each contestant in each round.
    pub(crate) turn: Duration,
}

/// The figures of one turn.
#[derive(Debug)]
pub(crate) struct Turn {
    /// The time of each operation, the shortest first.
    times: Vec<Duration>,
    took: Duration,
}

#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
impl Turn {
    /// Operations per second.
    pub(crate) fn rate(&self) -> f64 {
        self.times.len() as f64 / self.took.as_secs_f64()
    }

    /// The time within which half of the operations end, in milliseconds.
    pub(crate) fn half(&self) -> f64 {
        self.time(50)
    }

    /// The time within which 99 of 100 operations end, in milliseconds.
    pub(crate) fn most(&self) -> f64 {
        self.time(99)
    }

    fn time(&self, percent: usize) -> f64 {
        self.times.get(self.times.len() * percent / 100).map_or(f64::NAN, |time| time.as_secs_f64() * 1000.0)
    }
}

/// The median of a figure of all turns.
pub(crate) fn median(turns: &[Turn], of: impl Fn(&Turn) -> f64) -> f64 {
    Spread::of(turns.iter().map(of).collect()).median
}

/// Measures each contestant once per round. The tables are empty at the start of each measurement.
pub(crate) async fn contest<const N: usize>(
    contestants: &[Arc<dyn Contestant>; N],
    (pool, tables): (&PgPool, &str),
    in_flight: usize,
    length: Length,
) -> [Vec<Turn>; N] {
    take_turns(length.rounds, contestants, async |contestant| {
        let clear = AssertSqlSafe(format!("TRUNCATE {tables}"));
        sqlx::raw_sql(clear).execute(pool).await.expect("empty tables");
        turn(contestant, in_flight, length.turn).await
    })
    .await
}

/// Runs `in_flight` tasks that each do one operation after the other.
async fn turn(contestant: &Arc<dyn Contestant>, in_flight: usize, span: Duration) -> Turn {
    let (mut tasks, begun) = (JoinSet::new(), Instant::now());
    for _ in 0..in_flight {
        let contestant = Arc::clone(contestant);
        tasks.spawn(async move {
            let mut times = Vec::new();
            while begun.elapsed() < span {
                let (request, begun) = (request(), Instant::now());
                contestant.operation(&request).await;
                times.push(begun.elapsed());
            }
            times
        });
    }
    let mut times = tasks.join_all().await.concat();
    let took = begun.elapsed();
    times.sort();
    Turn { times, took }
}
