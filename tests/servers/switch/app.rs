//! A club whose members pay when they join, and again in each period.

use std::time::{Duration, SystemTime};

use axum::{Extension, extract::State};
use idem::{error::Invalid, prelude::*};
use idem_test_kit::{Execute as _, OperationTx as _, TestStore};
use serde::{Deserialize, Serialize};

use crate::{bank::BankClient, process::Release, wiring::RENEWAL};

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

/// It outlasts the default retention.
const PERIOD: Duration = days(59);

pub(super) fn renewal(due: Due, delay: Duration) -> Result<Message, Invalid> {
    RENEWAL.message_at(due.clone(), due, SystemTime::now() + delay)
}

impl<S: TestStore> App<S> {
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
    tx.emit(renewal((member, 1), PERIOD)?).await?;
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
    tx.emit(renewal((member, period + 1), PERIOD)?).await?;
    Ok(tx.finish(()).await?)
}

/// Returns the rows, sorted.
pub(super) async fn booked(store: &impl TestStore) -> Vec<String> {
    let mut rows = store.texts("SELECT what FROM payments").await;
    rows.sort();
    rows
}
