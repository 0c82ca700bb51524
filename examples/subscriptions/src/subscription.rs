//! A subscription's row, and how a payment or a decline changes it.

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;
use sqlx::Row as _;

use crate::{Store, calendar::paid_until};

pub const TABLES: &str = "
CREATE TABLE IF NOT EXISTS subscriptions (
    id text PRIMARY KEY,
    account text NOT NULL UNIQUE,
    cents bigint NOT NULL,
    due_at bigint NOT NULL, -- seconds since 1970
    period bigint NOT NULL DEFAULT 1,
    version bigint NOT NULL DEFAULT 0,
    declines bigint NOT NULL DEFAULT 0,
    active boolean NOT NULL DEFAULT true,
    charging boolean NOT NULL DEFAULT false,
    revivals bigint NOT NULL DEFAULT 0
);
CREATE TABLE IF NOT EXISTS invoices
    (subscription text NOT NULL, period bigint NOT NULL, charge text NOT NULL UNIQUE)";

const ADD_REVIVALS: &str = "ALTER TABLE subscriptions ADD revivals bigint NOT NULL DEFAULT 0";

const FIND: &str = "SELECT account, cents, due_at, period, version, declines, active, charging, revivals
    FROM subscriptions WHERE id = $1";

const RETRY_AFTER: TimeDelta = TimeDelta::days(3);
const MAX_DECLINES: i64 = 4;
/// The database's clock starts a job, and ours may be behind it.
const CLOCK_MARGIN: TimeDelta = TimeDelta::hours(1);

/// The key and the input of a renewal: the subscription's id, its period and its version.
pub type Due = (String, i64, i64);

#[derive(Clone, Serialize)]
pub struct Subscription {
    /// It is random, so that no new row gets the keys of one that a restore has lost.
    pub id: String,
    pub account: String,
    pub cents: i64,
    pub due_at: DateTime<Utc>,
    /// The number of the first month that is not paid.
    pub period: i64,
    /// Counts the changes and declines in this period. A job of an older version does nothing.
    pub version: i64,
    pub declines: i64,
    pub active: bool,
    /// A job has taken the row, and has not booked its outcome yet.
    pub charging: bool,
    /// How often the customer has ended a pause. A pause that names an older count is refused.
    pub revivals: i64,
}

impl Subscription {
    pub async fn load(store: &Store, id: &str) -> sqlx::Result<Self> {
        let row = sqlx::query(FIND).bind(id).fetch_one(store.pool()).await?;
        Ok(Self {
            id: id.to_owned(),
            account: row.try_get("account")?,
            cents: row.try_get("cents")?,
            due_at: decode_time(row.try_get("due_at")?)?,
            period: row.try_get("period")?,
            version: row.try_get("version")?,
            declines: row.try_get("declines")?,
            active: row.try_get("active")?,
            charging: row.try_get("charging")?,
            revivals: row.try_get("revivals")?,
        })
    }

    pub fn due(&self) -> Due {
        (self.id.clone(), self.period, self.version)
    }

    pub fn after_payment(&self, now: DateTime<Utc>) -> Self {
        Self {
            due_at: paid_until(self.due_at, now),
            period: self.period + 1,
            // So a change that a restore has lost does not alter the provider keys of later periods.
            version: 0,
            declines: 0,
            ..self.clone()
        }
    }

    pub fn after_decline(&self, now: DateTime<Utc>) -> Self {
        // A result is final for its key, so the next try needs a new one.
        let mut next = Self { version: self.version + 1, ..self.clone() };
        // An early payment that is declined neither counts nor moves the renewal.
        if self.due_at <= now + CLOCK_MARGIN {
            next.due_at = now + RETRY_AFTER;
            next.declines += 1;
        }
        next
    }

    pub fn has_tries_left(&self) -> bool {
        self.declines < MAX_DECLINES
    }
}

/// Creates the tables, and adds the column that an older database lacks.
pub async fn create_tables(store: &Store) -> sqlx::Result<()> {
    let execute = async |sql: &'static str| sqlx::raw_sql(sql).execute(store.pool()).await;
    let has_revivals = async || execute("SELECT revivals FROM subscriptions LIMIT 0").await.is_ok();
    execute(TABLES).await?;
    if has_revivals().await {
        return Ok(());
    }
    match execute(ADD_REVIVALS).await {
        // Another process may have added it first.
        Err(error) if !has_revivals().await => Err(error),
        _ => Ok(()),
    }
}

pub fn decode_time(seconds: i64) -> sqlx::Result<DateTime<Utc>> {
    DateTime::from_timestamp(seconds, 0).ok_or_else(|| sqlx::Error::Decode("the time is out of range".into()))
}
