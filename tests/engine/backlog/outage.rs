//! The story of an outage.
//!
//! While the provider is down, the bad orders arrive, and among them 50 old ones and 50 that an operator settles
//! later. After the outage, a fresh order fails each minute, by a crash and by a lost reply in turn.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use crate::{
    provider::{Kind, Provider},
    shop::Shop,
    store::Store,
};

/// Its times are minutes since the start of the outage.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct Outage {
    pub(crate) bad: u32,
    /// The orders of the outage arrive until this minute.
    pub(crate) arrivals_end: u32,
    pub(crate) provider_is_back: u32,
    pub(crate) operator_settles: u32,
    pub(crate) fresh_orders: u32,
    pub(crate) end: u32,
    pub(crate) processes: u32,
    /// Whether all processes start in the same instant.
    pub(crate) are_in_step: bool,
    pub(crate) restart_every: Option<u32>,
    pub(crate) heals: bool,
    pub(crate) failure_takes: Duration,
    pub(crate) reconciles: bool,
    pub(crate) has_ties: bool,
    /// After the outage, 100 orders of this kind arrive each minute.
    pub(crate) stream: Option<Kind>,
    /// So many of the bad orders are settled too, and their booking fails.
    pub(crate) settled_unbookable: u32,
}

const MINUTE: Duration = Duration::from_mins(1);

impl Outage {
    pub(crate) const LARGE: Self = Self {
        bad: 2000,
        arrivals_end: 10,
        provider_is_back: 10,
        operator_settles: 30,
        fresh_orders: 60,
        end: 80,
        processes: 1,
        are_in_step: false,
        restart_every: None,
        heals: false,
        failure_takes: Duration::from_millis(200),
        reconciles: false,
        has_ties: false,
        stream: None,
        settled_unbookable: 0,
    };

    /// It still has more orders than a first list.
    pub(crate) const SMALL: Self = Self {
        bad: 1100,
        arrivals_end: 2,
        provider_is_back: 5,
        operator_settles: 7,
        fresh_orders: 4,
        end: 14,
        ..Self::LARGE
    };

    /// Plays the story to its end.
    pub(crate) async fn play(self) -> Shop {
        let start = Instant::now();
        let mut provider = Provider::down_for(self.provider_is_back * MINUTE);
        provider.heals = self.heals;
        provider.failure_takes = self.failure_takes;
        let shop = Shop { store: Store::new(self.has_ties), provider, reconciles: self.reconciles };
        for process in 0..self.processes {
            tokio::spawn(self.run_process(shop.clone(), process));
        }
        tokio::spawn(self.send_fresh_orders(shop.clone()));
        tokio::spawn(self.send_stream(shop.clone()));
        let to_settle = self.send_orders_of_outage(&shop).await;
        sleep_until(start + self.operator_settles * MINUTE + Duration::from_secs(2)).await;
        for order in to_settle {
            tokio::spawn(shop.clone().settle(order));
        }
        sleep_until(start + self.end * MINUTE).await;
        shop
    }

    async fn run_process(self, shop: Shop, number: u32) {
        if !self.are_in_step {
            sleep(number * Duration::from_millis(3100)).await;
        }
        loop {
            let running = shop.worker().spawn();
            sleep(self.restart_every.unwrap_or(2 * self.end) * MINUTE).await;
            running.stop(Duration::from_secs(10)).await;
            // Its last runs end before the next process starts.
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns the orders that the operator will settle.
    async fn send_orders_of_outage(self, shop: &Shop) -> Vec<usize> {
        let start = Instant::now();
        let count = self.bad + 100;
        let mut unbookable = 0..self.settled_unbookable;
        let mut to_settle = Vec::new();
        for number in 0..count {
            sleep_until(start + self.arrivals_end * MINUTE * number / count).await;
            let percent = number * 100 / count;
            let ends_percent = percent < (number + 1) * 100 / count;
            let kind = match (ends_percent, percent % 2) {
                (true, 0) => Kind::Settled,
                (true, _) => Kind::Old,
                (false, _) => unbookable.next().map_or(Kind::Bad, |_| Kind::SettledUnbookable),
            };
            let order = shop.fail("pay", kind).await;
            if matches!(kind, Kind::Settled | Kind::SettledUnbookable) {
                to_settle.push(order);
            }
        }
        to_settle
    }

    async fn send_fresh_orders(self, shop: Shop) {
        sleep_until(shop.provider.back_at + Duration::from_secs(3)).await;
        for number in 0..self.fresh_orders {
            sleep(MINUTE).await;
            if number % 2 == 0 {
                shop.crash().await;
            } else {
                shop.fail("pay", Kind::Fresh).await;
            }
        }
    }

    async fn send_stream(self, shop: Shop) {
        let Some(kind) = self.stream else { return };
        sleep_until(shop.provider.back_at).await;
        loop {
            shop.fail("pay", kind).await;
            sleep(MINUTE / 100).await;
        }
    }
}
