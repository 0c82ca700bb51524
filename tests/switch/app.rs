//! A club whose members pay when they join, and again in each period.

use std::time::{Duration, SystemTime};

use axum::{Extension, extract::State};
use idem::{error::Invalid, prelude::*};
use idem_test_kit::{Execute as _, OperationTx as _, TestStore};
use serde::{Deserialize, Serialize};

use crate::{
    bank::BankClient,
    process::Release,
    wiring::{self, RENEWAL},
};

pub(super) const TABLE: &str = "CREATE TABLE payments (what text)";

/// The key and the input of a renewal: the member and the period.
pub(super) type Due = (String, u32);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Account(pub(super) String);

#[derive(Clone)]
pub(super) struct App<S> {
    pub(super) store: S,
    pub(super) engine: Engine,
    pub(super) bank: BankClient,
    pub(super) release: Release,
}

pub(super) const fn days(days: u64) -> Duration {
    Duration::from_hours(24 * days)
}

impl<S: TestStore> App<S> {
    /// Returns the job of a release that is wired by hand.
    pub(super) fn job_by_hand(&self) -> Option<Job<Due, ()>> {
        match self.release {
            Release::ByHand => Some(wiring::renewal(self)),
            Release::Service => None,
            Release::BackWithName => Some(wiring::renewal_with_name(self)),
            Release::BackWithoutName => Some(wiring::renewal_without_name(self)),
        }
    }

    pub(super) fn message(&self, due: Due, delay: Duration) -> Result<Message, Invalid> {
        let time = SystemTime::now() + delay;
        match self.job_by_hand() {
            Some(job) => job.message_at(due.clone(), due, time),
            None => RENEWAL.message_at(due.clone(), due, time),
        }
    }

    /// Both periods outlast the default retention. The first release would refuse the later one.
    fn period(&self) -> Duration {
        if self.release == Release::ByHand { days(44) } else { days(59) }
    }

    async fn charge(&self, op: &mut Operation, what: String) -> Result<(), idem::Error> {
        let keyed = Effect::keyed(Duration::from_hours(6));
        op.effect("charge", keyed, async |key| self.bank.charge(key.hex(), what).await).await
    }
}

pub(super) async fn join<S: TestStore>(
    mut op: Operation,
    State(app): State<App<S>>,
    Extension(Account(member)): Extension<Account>,
) -> Result<Reply, Problem> {
    let what = format!("{member}/0");
    app.charge(&mut op, what.clone()).await?;
    let mut tx = app.store.begin(op).await?;
    tx.execute_with("INSERT INTO payments VALUES ($1)", what).await?;
    tx.emit(app.message((member, 1), app.period())?).await?;
    // The response says which release has finished the request.
    Ok(tx.complete(StoredResponse::new(201, format!("{:?}", app.release))?).await?.into())
}

pub(super) async fn renew(
    mut op: Operation,
    app: App<impl TestStore>,
    (member, period): Due,
) -> Result<(), BoxError> {
    let what = format!("{member}/{period}");
    app.charge(&mut op, what.clone()).await?;
    let mut tx = app.store.begin(op).await?;
    tx.execute_with("INSERT INTO payments VALUES ($1)", what).await?;
    tx.emit(app.message((member, period + 1), app.period())?).await?;
    Ok(tx.finish(()).await?)
}

/// Returns the rows, sorted.
pub(super) async fn booked(store: &impl TestStore) -> Vec<String> {
    let mut rows = store.texts("SELECT what FROM payments").await;
    rows.sort();
    rows
}
