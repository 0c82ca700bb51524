//! A limit for the retries to each server, so that they do not overload one in trouble.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

/// The price of a retry. Each answered operation earns 1.
const PRICE: u32 = 10;

/// How many servers in trouble are remembered. A sender of webhooks meets any number of them.
const SERVERS: usize = 10_000;

/// How many retries a client makes to one server, in addition to one for every ten operations that got their
/// response.
///
/// Retries multiply: three layers with three attempts each send 27 requests. When every request fails, the
/// budget is soon used up. Each call of `send` then stops after its first failed attempt, and reports
/// [`Doubt::Budget`](crate::Doubt::Budget).
///
/// The default is 100 retries. A client remembers the partly used budgets of up to 10,000 servers. When one
/// more server needs to be remembered, the budgets of all the others are refilled.
///
/// **Source:** Amazon Builders' Library, "Timeouts, retries, and backoff with jitter" (token bucket).
#[derive(Debug)]
pub struct Budget {
    left: u32,
    most: u32,
}

impl Budget {
    /// A budget that allows so many retries at once.
    pub const fn new(retries: u32) -> Self {
        let most = retries.saturating_mul(PRICE);
        Self { left: most, most }
    }

    /// Whether the budget allows one more retry.
    pub fn has_some(&self) -> bool {
        self.left >= PRICE
    }

    /// Pays for one retry.
    pub(crate) fn spend(&mut self) {
        self.left = self.left.saturating_sub(PRICE);
    }

    /// Earns a tenth of a retry, for an answered operation.
    pub(crate) fn earn(&mut self) {
        self.left = self.left.saturating_add(1).min(self.most);
    }
}

impl Default for Budget {
    /// 100 retries.
    fn default() -> Self {
        Self::new(100)
    }
}

/// A budget for each server. Full ones are not stored.
#[derive(Default)]
pub(crate) struct Budgets {
    each: Budget,
    used: Mutex<HashMap<String, Budget>>,
}

impl Budgets {
    pub(crate) fn new(each: Budget) -> Self {
        Self { each, used: Mutex::default() }
    }

    pub(crate) fn with<T>(&self, server: &str, act: impl FnOnce(&mut Budget) -> T) -> T {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let most = self.each.most;
        let mut budget = used.remove(server).unwrap_or(Budget { left: most, most });
        let result = act(&mut budget);
        if budget.left < most {
            if used.len() >= SERVERS {
                used.clear();
            }
            used.insert(server.to_owned(), budget);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_runs_dry_and_fills_with_answers() {
        let mut budget = Budget::new(2);
        budget.spend();
        assert!(budget.has_some());
        budget.spend();
        assert!(!budget.has_some());
        for _ in 0..9 {
            budget.earn();
        }
        assert!(!budget.has_some(), "nine answers do not pay for a retry");
        budget.earn();
        assert!(budget.has_some());
        for _ in 0..100 {
            budget.earn();
        }
        budget.spend();
        budget.spend();
        assert!(!budget.has_some(), "it never holds more than it began with");
    }
}
