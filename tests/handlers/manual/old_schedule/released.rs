//! The schedule as the guide of 0.1.6 had it. Do not copy this file.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem::{error::Invalid, prelude::*};
use subscriptions::{
    provider::{Bill, Provider},
    renewal::Renewal,
    subscription::Due,
};

use super::Store;

pub(super) const TABLES: &str = "
    CREATE TABLE subscriptions
        (id text PRIMARY KEY, cents bigint, active boolean, period bigint, attempt bigint, due_at bigint);
    CREATE TABLE invoices (subscription text, period bigint, charge text)";
const PRICE: &str =
    "SELECT cents FROM subscriptions WHERE id = $1 AND period = $2 AND attempt = $3 AND active";
pub(super) const PAID: &str = "UPDATE subscriptions
    SET period = period + 1, attempt = 0, due_at = $3 + 30 * 86400
    WHERE id = $1 AND period = $2 RETURNING id, period, attempt, due_at";
pub(super) const DECLINED: &str = "UPDATE subscriptions
    SET attempt = attempt + 1, active = active AND attempt < 3, due_at = $3 + 3 * 86400
    WHERE id = $1 AND period = $2 RETURNING id, period, attempt, due_at";
const MOVE: &str = "UPDATE subscriptions SET attempt = attempt + 1, due_at = $3
    WHERE id = $1 AND period = $2 RETURNING id, period, attempt, due_at";

#[derive(Clone)]
pub(super) struct Billing {
    pub(super) engine: Engine,
    pub(super) store: Store,
    pub(super) provider: Arc<dyn Provider>,
    /// These two statements are all that the correction changes in the job.
    pub(super) paid: &'static str,
    pub(super) declined: &'static str,
}

pub(super) fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed()
}

impl Billing {
    pub(super) fn job(&self) -> Job<Due, Renewal> {
        let billing = self.clone();
        let job = Job::new(&self.engine, "renewal", move |op, due| billing.renew(op, due));
        job.policy(Policy::default().retention(Duration::from_hours(90 * 24)))
    }

    pub(super) fn next_renewal(&self, row: (String, i64, i64, i64)) -> Result<Message, Invalid> {
        let (id, period, attempt, due_at) = row;
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(due_at.unsigned_abs());
        self.job().message_at((&id, period, attempt), (id.clone(), period, attempt), time)
    }

    async fn renew(self, mut op: Operation, due: Due) -> Result<Renewal, BoxError> {
        let (id, period, attempt) = due;
        let price = sqlx::query_scalar(PRICE).bind(&id).bind(period).bind(attempt);
        let read_price = async || Ok(price.fetch_optional(self.store.pool()).await?);
        let Some(cents) = op.record_with("price", read_price).await? else {
            return Ok(Renewal::NotDue);
        };

        let bill = Bill { account: id.clone(), period, cents };
        let keyed = Effect::keyed(Duration::from_hours(6));
        let charge = op.effect("charge", keyed, async |key| self.provider.charge(&key, &bill).await).await?;

        let mut tx = self.store.begin(op).await?;
        if let Some(charge) = &charge {
            let invoice = sqlx::query("INSERT INTO invoices VALUES ($1, $2, $3)");
            invoice.bind(&id).bind(period).bind(charge).execute(&mut *tx).await?;
        }
        let (update, result) =
            if charge.is_some() { (self.paid, Renewal::Paid) } else { (self.declined, Renewal::Declined) };
        let update = sqlx::query_as(update).bind(&id).bind(period).bind(now());
        if let Some(row) = update.fetch_optional(&mut *tx).await? {
            tx.emit(self.next_renewal(row)?).await?;
        }
        Ok(tx.finish(result).await?)
    }
}

pub(super) async fn move_renewal(billing: &Billing, due: &Due, due_at: i64) -> Result<bool, BoxError> {
    if billing.job().cancel(due).await? != KeyStatus::Cancelled {
        return Ok(false);
    }
    move_without_cancel(billing, due, due_at).await?;
    Ok(true)
}

pub(super) async fn move_without_cancel(billing: &Billing, due: &Due, due_at: i64) -> Result<(), BoxError> {
    let (id, period, _) = due;
    let mut tx = billing.store.pool().begin().await?;
    let row = sqlx::query_as(MOVE).bind(id).bind(period).bind(due_at).fetch_one(&mut *tx).await?;
    billing.store.outbox().add(&mut tx, billing.next_renewal(row)?).await?;
    Ok(billing.store.commit(tx).await?)
}

pub(super) async fn repair(billing: &Billing) -> Result<(), BoxError> {
    let active = sqlx::query_as("SELECT id, period, attempt, due_at FROM subscriptions WHERE active");
    for row in active.fetch_all(billing.store.pool()).await? {
        let mut tx = billing.store.pool().begin().await?;
        billing.store.outbox().add(&mut tx, billing.next_renewal(row)?).await?;
        billing.store.commit(tx).await?;
    }
    Ok(())
}
