//! A provider whose behaviour the test chooses. It never forgets a key.

use std::sync::Mutex;

use async_trait::async_trait;
use idem::prelude::*;

use crate::provider::{Bill, Outcome, Provider};

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Mode {
    #[default]
    Works,
    Declines,
    RateLimits,
    LosesRequests,
    LosesReplies,
    /// A bank debit, which is pending until the mode changes.
    Pending,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Charge {
    /// It is also the id.
    pub key: String,
    pub period: i64,
    pub cents: i64,
}

#[derive(Default)]
pub struct Bank {
    mode: Mutex<Mode>,
    charges: Mutex<Vec<Charge>>,
}

impl Bank {
    pub fn set(&self, mode: Mode) {
        *self.mode.lock().unwrap() = mode;
    }

    pub fn charges(&self) -> Vec<Charge> {
        self.charges.lock().unwrap().clone()
    }

    pub fn periods(&self) -> Vec<i64> {
        self.charges().iter().map(|charge| charge.period).collect()
    }
}

#[async_trait]
impl Provider for Bank {
    async fn charge(&self, key: &ProviderKey, bill: &Bill) -> Result<Outcome, Fault> {
        let mode = *self.mode.lock().unwrap();
        match mode {
            Mode::Declines => return Ok(None),
            Mode::RateLimits => return Err(Fault::not_done("429")),
            Mode::LosesRequests => return Err(Fault::unknown("502")),
            Mode::Works | Mode::LosesReplies | Mode::Pending => {}
        }
        let charge = Charge { key: key.hex(), period: bill.period, cents: bill.cents };
        let mut charges = self.charges.lock().unwrap();
        match charges.iter().find(|known| known.key == charge.key) {
            Some(known) => assert_eq!(*known, charge, "one key has two bills"),
            None => charges.push(charge),
        }
        if mode == Mode::Works { Ok(Some(key.hex())) } else { Err(Fault::unknown("timed out, or pending")) }
    }

    async fn find(&self, key: &ProviderKey) -> Result<Finding<Outcome>, BoxError> {
        let is_charged = self.charges().iter().any(|charge| charge.key == key.hex());
        Ok(match *self.mode.lock().unwrap() {
            _ if !is_charged => Finding::DidNotHappen,
            Mode::Pending => Finding::StillUnknown,
            Mode::Declines => Finding::Happened(None),
            _ => Finding::Happened(Some(key.hex())),
        })
    }
}
