//! Runs the cases: one by its name, or all as tests.

use std::{
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use futures_util::future::BoxFuture;

use crate::{
    Harness, TestCase,
    bench::Bench,
    guard::{guarded, runtime},
    trail::Trail,
};

/// A case that takes longer than this says where it is.
const SLOW: Duration = Duration::from_secs(20);

/// Every case, group by group.
pub fn cases() -> &'static [TestCase] {
    crate::cases::ALL
}

/// Runs one case against a fresh store. Needs a tokio runtime with more than one worker, because cases make calls at the same
/// time.
///
/// # Panics
/// Panics if the store breaks the promise: the message has the case's name, its promise and what was seen. Also panics if no case
/// has this name.
pub async fn run_case<H: Harness>(name: &str) {
    let Some(case) = cases().iter().find(|case| case.name == name) else {
        panic!("there is no case {name}; `cases()` lists them all");
    };
    case.__run_on(H::start()).await;
}

impl TestCase {
    /// Like [`run_case`], for a harness whose start needs arguments. Returns the hooks for lack of which the
    /// case was skipped. Not a stable interface.
    #[doc(hidden)]
    pub async fn __run_on(&self, start: impl Future<Output: Harness> + Send) -> Vec<&'static str> {
        let mut skipped = Vec::new();
        let trial = async {
            (self.run)(Bench::on(start.await).await).await;
            skipped = Trail::current().skipped();
        };
        judge(self.name, self.promise, Box::pin(trial)).await;
        skipped
    }
}

/// Runs a case and adds its name and promise to its panic message.
pub(crate) async fn judge(name: &str, promise: &str, trial: BoxFuture<'_, ()>) {
    let trail = Trail::of(name);
    let (watched, (_running, ended)) = (Arc::clone(&trail), mpsc::channel::<()>());
    // A thread, because a store that never yields also stops the timeout.
    thread::spawn(move || {
        if ended.recv_timeout(SLOW) == Err(RecvTimeoutError::Timeout) {
            watched.say(&format!("still running after {SLOW:?}{}", watched.last_events()));
        }
    });
    if let Err(failure) = guarded(&trail, trial).await {
        panic!("{name}: {promise}\n  {failure}{}", trail.lines());
    }
}

/// Runs one case in a runtime of its own. [`suite!`](crate::suite!) calls it in each test.
#[doc(hidden)]
pub fn run_alone(case: impl Future<Output = ()>) {
    runtime().block_on(case);
}

/// Makes the list of cases, the function that runs one of them, and the macro that makes a test of each. `$d` is a dollar sign.
macro_rules! group {
    (($d:tt) $group:ident, $bound:ident, $start:path; $($name:ident $promise:literal)+) => {
        /// The cases: their names and promises.
        pub const CASES: &[(&str, &str)] = &[$((stringify!($name), $promise),)+];

        /// Runs one case against a fresh store. Needs a tokio runtime with more than one worker, because cases make calls at the
        /// same time.
        ///
        /// # Panics
        /// Panics if the store breaks the promise: the message has the case's name, its promise and what was seen. Also panics if
        /// no case has this name.
        pub async fn run_case<H: $bound>(name: &str) {
            match name {
                $(stringify!($name) => $crate::suite::judge(name, $promise, Box::pin(async { $name(&$start().await).await })).await,)+
                _ => panic!("there is no case {name}; `CASES` lists them all"),
            }
        }

        $crate::suite::group! { ($d) tests of $group; $($name)+ }
    };
    (($d:tt) tests of $group:ident; $($name:ident)+) => {
        /// Makes one `#[test]` of every case in the module of this name, against this harness.
        #[macro_export]
        macro_rules! $group {
            ($d harness:ty) => {
                $(
                    #[test]
                    fn $name() {
                        $d crate::__run_alone($d crate::$group::run_case::<$d harness>(stringify!($name)));
                    }
                )+
            };
        }
    };
}

pub(crate) use group;
