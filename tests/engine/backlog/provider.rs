//! A provider with an outage, and the books of what became of each order.

use std::{
    future::pending,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::time::{Instant, sleep};

/// What becomes of an order's calls. Its client's own call always fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The provider replays its error for good.
    Bad,
    /// One repeat after the outage finishes it.
    Old,
    /// Like a bad one, but an operator settles it.
    Settled,
    /// It begins after the outage, and one repeat finishes it.
    Fresh,
    /// It is paid, and its booking fails for good.
    Unbookable,
    /// An operator settles it, and its booking fails for good.
    SettledUnbookable,
    Hanging,
}

pub(crate) struct Order {
    pub(crate) kind: Kind,
    /// When it could first have been booked.
    pub(crate) ready: Instant,
    pub(crate) first_repeat: Option<Instant>,
    pub(crate) booked: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Books {
    pub(crate) orders: Vec<Order>,
    /// When each call or question of a worker began.
    pub(crate) calls: Vec<Instant>,
    under_way: usize,
    pub(crate) most_under_way: usize,
}

#[derive(Clone)]
pub(crate) struct Provider {
    books: Arc<Mutex<Books>>,
    pub(crate) back_at: Instant,
    /// Whether bad orders succeed too after the outage.
    pub(crate) heals: bool,
    pub(crate) failure_takes: Duration,
}

const SUCCESS_TAKES: Duration = Duration::from_millis(200);

impl Provider {
    pub(crate) fn down_for(outage: Duration) -> Self {
        Self {
            books: Arc::default(),
            back_at: Instant::now() + outage,
            heals: false,
            failure_takes: SUCCESS_TAKES,
        }
    }

    pub(crate) fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().unwrap()
    }

    pub(crate) fn change<T>(&self, order: usize, change: impl FnOnce(&mut Order) -> T) -> T {
        change(self.books().orders.get_mut(order).unwrap())
    }

    /// A worker's call or question. Returns whether the provider gives a result.
    pub(crate) async fn call(&self, order: usize) -> bool {
        let now = Instant::now();
        let kind = self.change(order, |order| {
            order.first_repeat.get_or_insert(now);
            order.kind
        });
        let _under_way = UnderWay::begin(self);
        let works = match kind {
            Kind::Hanging => pending().await,
            Kind::Old | Kind::Fresh | Kind::Unbookable => now >= self.back_at,
            Kind::Bad => now >= self.back_at && self.heals,
            Kind::Settled | Kind::SettledUnbookable => false,
        };
        // Between 75 and 125 percent, so that calls do not end in step.
        let percent = u32::try_from(75 + order * 7919 % 51).unwrap();
        sleep(if works { SUCCESS_TAKES } else { self.failure_takes } * percent / 100).await;
        works
    }
}

struct UnderWay<'a>(&'a Provider);

impl<'a> UnderWay<'a> {
    fn begin(provider: &'a Provider) -> Self {
        let mut books = provider.books();
        books.calls.push(Instant::now());
        books.under_way += 1;
        books.most_under_way = books.most_under_way.max(books.under_way);
        Self(provider)
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.books().under_way -= 1;
    }
}
