//! Crash tests for your handlers.
//!
//! [`crash_test`] runs your test once to find the points of a request: the claim, each start record, call,
//! result and step, each commit of the handler's own, and the commit of the response. Then it runs the test
//! again for each fault at each point. Each run of the test is a *trial*.
//!
//! ```
//! # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
//! use std::time::Duration;
//! use idem::testing::{Harness, MemoryHarness, crash_test};
//! use idem::{Effect, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse};
//!
//! # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
//! crash_test(MemoryHarness::start().await, async |trial| {
//!     let (engine, policy, bank) = (trial.engine(), Policy::default(), trial.provider("bank"));
//!     let id = KeyId::new(Scope::new("payouts")?, "message-1".parse()?);
//!     let _answer = trial.run(|| {
//!         let (bank, same) = (bank.clone(), Fingerprint::of("payouts").finish());
//!         engine.run(id.clone(), same, &policy, async move |mut op: Operation| {
//!             let keyed = Effect::keyed(Duration::from_hours(6));
//!             let paid = op.effect("pay", keyed, async |key| Ok(bank.call(key, "5 EUR").await?)).await?;
//!             op.complete(StoredResponse::json(200, &paid)?).await
//!         })
//!     }).await?;
//!     assert_eq!(bank.ledger(), ["5 EUR"]);
//!     Ok(())
//! }).await;
//! # });
//! # Ok::<_, std::io::Error>(())
//! ```
//!
//! For a router, use [`Trial::send`]. The guide `docs/guides/testing.md` lists the faults, and [`Trial`]
//! describes how workers and jobs are tested. The test moves the store's clock instead of waiting for leases to expire.
//!
//! # Your own harness
//!
//! To test a service that comes from `Service::new`, your harness has to implement [`Harness::job_store`],
//! through which the trial reads the queued jobs.
//!
//! Your harness also needs [`Harness::tables`] and [`Harness::fail_writes`]. Without `tables`, no trial kills
//! the handler after a commit that the handler makes itself. Unless the harness has both methods, none of
//! your statements fails, so a handler that ignores such an error passes. The test then prints "skipped" once
//! to standard error.
//!
//! # Servers in Docker
//!
//! With the feature `testcontainers`, `PostgresContainer` and `RedisContainer` start their own server in
//! Docker. They are tested only with images built from Debian's packages, and not with their default images.

#![doc = ""]
#![doc = include_str!("testing.md")]

mod plan;
mod provider;
mod stage;
mod store;
mod trial;
mod unknown;
mod writes;

use std::{
    io::{self, Write as _},
    panic::AssertUnwindSafe,
    sync::Mutex,
};

use futures_util::FutureExt as _;
use idem_core::BoxError;

pub use crate::MemoryHarness;
#[cfg(all(feature = "testcontainers", feature = "postgres"))]
pub use crate::PostgresContainer;
#[cfg(feature = "postgres")]
pub use crate::PostgresHarness;
#[cfg(all(feature = "testcontainers", feature = "redis-cache"))]
pub use crate::RedisContainer;
#[cfg(feature = "redis-cache")]
pub use crate::RedisHarness;
#[cfg(feature = "sqlite")]
pub use crate::SqliteHarness;
pub use crate::{Harness, Tables};
use plan::{Plan, Point};
pub use provider::{Provider, ProviderError, Quirk};
use stage::{Seen, Stage};
pub use trial::Trial;

const WITHOUT_TABLES: &str = "skipped the kills after the handler's own commits and the failures of its \
    statements, since the harness lacks `Harness::tables`";
const WITHOUT_FAILED_WRITES: &str =
    "skipped failures of the handler's statements, since `Harness::fail_writes` is false";

/// Runs `test` without a fault, and then once for each fault. Returns the number of faults that it survived.
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
/// use idem::testing::{Harness, MemoryHarness, crash_test};
/// # async fn buy_a_book(_: &idem::testing::Trial<MemoryHarness>, _: &idem::testing::Provider) -> Result<(), idem::BoxError> { Ok(()) }
///
/// # async fn example() {
/// crash_test(MemoryHarness::start().await, async |trial| {
///     let bank = trial.provider("bank");
///     buy_a_book(trial, &bank).await?; // yours: starts the service in the trial, and sends a request
///     assert_eq!(bank.ledger(), ["a book"]);
///     Ok(())
/// })
/// .await;
/// # }
/// ```
///
/// `examples/crash_test.rs` has a whole test of an axum handler on SQLite.
///
/// Each [`Trial`] begins with an empty store. So `test` creates its tables, providers and application, sends
/// one request or runs its jobs through the trial, and asserts what has to be true afterwards.
///
/// # Panics
/// With the story of the first trial that fails. A trial fails if:
///
/// * `test` panics or returns an error;
/// * the request never reaches [`Trial::engine`];
/// * no retry can finish the operation, or a replay differs from the response;
/// * a [`Provider`] does something twice, gets two inputs under one key, or gets the client's own key;
/// * the handler goes on while the outcome of a call is unknown, or an effect's closure returns a value after
///   the provider's reply was lost;
/// * the trial's worker lacks the route of the stored request;
/// * the request is not stored, and the trial's worker has a handler that does not store its requests;
/// * a service makes one of the mistakes that [`Trial::start`] names.
///
/// # Cancel safety
/// Dropping the future ends the test without a verdict.
pub async fn crash_test<H: Harness>(
    harness: H,
    mut test: impl AsyncFnMut(&Trial<H>) -> Result<(), BoxError>,
) -> usize {
    let (mut harness, usual) = play(harness, Stage::new(None, Seen::default()), &mut test).await;
    assert!(
        usual.stored_route.is_some() || usual.unstored_routes.is_empty(),
        "the worker can finish no request of {:?}, since their handlers store none; remove `never_finished`",
        usual.unstored_routes
    );
    let (mut faults, mut progress) = (0, 0);
    let mut skipped = (harness.has_tables() && harness.tables().is_none()).then_some(WITHOUT_TABLES);
    // Without a retry, the worker comes first in every trial.
    let has_two_orders = usual.has_worker && !usual.has_client_left;
    let mut plans = Plan::all(&usual.points, usual.booked().count(), has_two_orders);
    if usual.has_worker {
        plans.extend(usual.give_ups.iter().copied().map(Plan::give_up));
    }
    for plan in plans {
        let seen;
        (harness, seen) = play(harness, Stage::new(Some(plan), usual.clone()), &mut test).await;
        faults += usize::from(seen.fault.is_some());
        progress += seen.progress;
        if plan.point == Point::Statement && seen.fault.is_none() {
            skipped = Some(WITHOUT_FAILED_WRITES);
        }
    }
    if let Some(skipped) = skipped {
        // Not `eprintln!`, whose output the test runner shows only after a failure.
        let _ = writeln!(io::stderr(), "crash_test: {skipped}");
    }
    if let Some(route) = usual.stored_route.as_ref().filter(|_| usual.has_worker) {
        assert!(
            progress > 0,
            "the worker took up the stored request in none of {faults} trials; it is stored as {route:?}, and the \
             worker has {:?}{}",
            usual.worker_routes,
            usual.missing_job().unwrap_or_default()
        );
    }
    faults
}

async fn play<H: Harness>(
    harness: H,
    stage: Stage,
    test: &mut impl AsyncFnMut(&Trial<H>) -> Result<(), BoxError>,
) -> (H, Seen) {
    let trial = Trial {
        harness: harness.emptied().await,
        stage: stage.clone(),
        worker: Mutex::default(),
        queue: Mutex::default(),
    };
    let verdict = match AssertUnwindSafe(Box::pin(test(&trial))).catch_unwind().await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(format!("the test returned an error: {error}")),
        Err(panic) => Some(crate::panics::message(&*panic).unwrap_or("the test panicked").to_owned()),
    };
    // This also follows a failed assertion, since it may find the cause. The stage keeps what it finds.
    let checked = AssertUnwindSafe(Box::pin(trial.check_jobs())).catch_unwind().await;
    let verdict = verdict.or(checked.err().map(|_| "the check of the queued jobs panicked".to_owned()));
    match stage.verdict(verdict) {
        Ok(seen) => (trial.harness, seen),
        Err(story) => panic!("{story}"),
    }
}
