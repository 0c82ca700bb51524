//! `tokio::time` on a clock that stands still until a test lets time pass.
//!
//! Time passes from one deadline to the next, and never past a deadline for which a task waits. The schedule decides when. So a
//! timer may fire before or after any step of any task, as on a machine with slow tasks.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    ops::{Add, Sub},
    pin::{Pin, pin},
    task::{Context, Poll, Waker},
    time::Duration,
};

use crate::point;

thread_local! {
    static CLOCK: RefCell<Clock> = RefCell::default();
}

#[derive(Default)]
struct Clock {
    now: Duration,
    timers: BTreeMap<(Duration, u64), Waker>,
    /// Never reused, because a timer of an earlier schedule may be dropped late.
    sleeps: u64,
    /// The task that lets time pass, while it waits for a deadline.
    passing: Option<Waker>,
}

fn clock<T>(step: impl FnOnce(&mut Clock) -> T) -> T {
    CLOCK.with_borrow_mut(step)
}

/// Sets the clock back to the start, for another schedule.
pub(crate) fn restart() {
    // Dropped after the clock is free again, because a waker may own a timer.
    drop(clock(|clock| std::mem::replace(clock, Clock { sleeps: clock.sleeps, ..Clock::default() })));
}

/// Lets time pass from deadline to deadline as soon as a task waits for one, but not past `end` (since the start).
///
/// This happens in a separate task, and the schedule decides when that task continues.
pub fn let_pass(end: Duration) {
    drop(crate::spawn(async move {
        loop {
            pass(end).await;
        }
    }));
}

async fn pass(end: Duration) {
    let due = std::future::poll_fn(|context| {
        point();
        clock(|clock| {
            let next = clock.timers.keys().next().map(|&(next, _)| next).filter(|&next| next <= end);
            let Some(next) = next else {
                clock.passing = Some(context.waker().clone());
                return Poll::Pending;
            };
            clock.now = clock.now.max(next);
            let later = clock.timers.split_off(&(clock.now, u64::MAX));
            Poll::Ready(std::mem::replace(&mut clock.timers, later))
        })
    });
    due.await.into_values().for_each(Waker::wake);
}

/// A time on this clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(Duration);

impl Instant {
    pub fn now() -> Self {
        Self(clock(|clock| clock.now))
    }

    pub fn elapsed(self) -> Duration {
        Self::now().saturating_duration_since(self)
    }

    pub fn saturating_duration_since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0 + span)
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0 - span)
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.saturating_duration_since(earlier)
    }
}

pub fn sleep(span: Duration) -> Sleep {
    sleep_until(Instant::now() + span)
}

pub fn sleep_until(deadline: Instant) -> Sleep {
    let number = clock(|clock| {
        clock.sleeps += 1;
        clock.sleeps
    });
    Sleep { key: (deadline.0, number) }
}

#[derive(Debug)]
#[must_use = "it waits when it is awaited"]
pub struct Sleep {
    key: (Duration, u64),
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let passing = clock(|clock| {
            if clock.now >= self.key.0 {
                return Err(());
            }
            clock.timers.insert(self.key, context.waker().clone());
            Ok(clock.passing.take())
        });
        match passing {
            Err(()) => Poll::Ready(()),
            Ok(passing) => {
                passing.into_iter().for_each(Waker::wake);
                Poll::Pending
            }
        }
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        drop(clock(|clock| clock.timers.remove(&self.key)));
    }
}

pub mod error {
    /// The time was over before the work ended.
    #[derive(Debug, PartialEq, Eq)]
    pub struct Elapsed;
}

/// # Errors
/// The time was over before the work ended.
pub async fn timeout<F: Future>(span: Duration, work: F) -> Result<F::Output, error::Elapsed> {
    timeout_at(Instant::now() + span, work).await
}

/// As in tokio, the work is polled before the clock.
///
/// # Errors
/// The time was over before the work ended.
pub async fn timeout_at<F: Future>(deadline: Instant, work: F) -> Result<F::Output, error::Elapsed> {
    let (mut work, mut over) = (pin!(work), pin!(sleep_until(deadline)));
    std::future::poll_fn(|context| {
        if let Poll::Ready(done) = work.as_mut().poll(context) {
            return Poll::Ready(Ok(done));
        }
        over.as_mut().poll(context).map(|()| Err(error::Elapsed))
    })
    .await
}
