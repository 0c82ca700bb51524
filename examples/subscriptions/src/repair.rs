//! Finds and repairs the rows whose job an operator has discarded, cancelled or answered.

use chrono::{TimeDelta, Utc};
use idem::{KeyId, prelude::*};

use crate::renewal::{RENEWAL, Renewal, book, renew, renewal_at};
use crate::subscription::{Due, Subscription};
use crate::{app::App, provider::Outcome};

/// Its key is the `Due` that it books.
pub const BOOK_BY_HAND: JobName<(Due, Outcome), Renewal> = JobName::new("book renewal by hand");

const OVERDUE_AFTER: TimeDelta = TimeDelta::hours(1);

const OVERDUE: &str = "SELECT id, period, version FROM subscriptions
    WHERE (active OR charging) AND due_at < $1 ORDER BY due_at LIMIT 1000";
/// An early payment can be stuck long before its row is overdue.
const SUSPECTS: &str = "SELECT id FROM subscriptions
    WHERE charging OR (active AND due_at < $1) ORDER BY due_at LIMIT 1000";
const RAISE_VERSION: &str = "UPDATE subscriptions SET version = version + 1
    WHERE (id, period, version) = ($1, $2, $3) AND NOT charging AND active RETURNING id, period, version";

/// Alert if this returns any row. idem's own alerts cannot see a job that is missing.
pub async fn overdue(app: &App) -> sqlx::Result<Vec<Due>> {
    let cutoff = Utc::now() - OVERDUE_AFTER;
    sqlx::query_as(OVERDUE).bind(cutoff.timestamp()).fetch_all(app.store.pool()).await
}

/// The renewals that a repair leaves to a person.
#[derive(Debug, Default, PartialEq)]
pub struct Left {
    /// A person has to ask the provider about these.
    pub unclear: Vec<Due>,
    /// These are open, but stopped. Each has the name that `idem retry` takes.
    pub stopped: Vec<(Due, String)>,
}

/// Queues the jobs of overdue rows again.
pub async fn repair(app: &App) -> Result<Left, BoxError> {
    let cutoff = Utc::now() - OVERDUE_AFTER;
    let suspects = sqlx::query_scalar::<_, String>(SUSPECTS).bind(cutoff.timestamp());
    let mut left = Left::default();
    for id in suspects.fetch_all(app.store.pool()).await? {
        let row = Subscription::load(&app.store, &id).await?;
        match job_status(app, &row.due()).await? {
            KeyStatus::Unknown if !row.charging => queue_again(app, &row).await?,
            KeyStatus::Cancelled if !row.charging => queue_next_version(app, &row).await?,
            KeyStatus::NeedsRetry if row.due_at < cutoff => {
                left.stopped.push((row.due(), job_id(app, &row.due())?.name()));
            }
            status if is_open(&status) => {}
            _ => {
                // The job may have ended in the normal way since the row was read.
                if Subscription::load(&app.store, &id).await?.due() == row.due() {
                    left.unclear.push(row.due());
                }
            }
        }
    }
    Ok(left)
}

/// Books what a person has found at the provider, and lets the renewals go on.
pub async fn book_by_hand(op: Operation, app: App, found: (Due, Outcome)) -> Result<Renewal, BoxError> {
    let (due, outcome) = found;
    let (id, ..) = &due;
    // The row is read first, so that `book` fails if a job takes it after the check below.
    let row = Subscription::load(&app.store, id).await?;
    if is_open(&job_status(&app, &due).await?) {
        return Err(
            "the renewal is still open, and books its own outcome; if `repair` lists it as stopped, \
            run `idem retry`"
                .into(),
        );
    }
    book(op, &app, &due, &row, outcome).await
}

/// It keeps the key, because the provider may know a charge that a restore has lost.
async fn queue_again(app: &App, row: &Subscription) -> Result<(), BoxError> {
    let mut tx = app.store.pool().begin().await?;
    app.store.outbox().add(&mut tx, renewal_at(&row.due(), row.due_at)?).await?;
    Ok(app.store.commit(tx).await?)
}

/// A cancelled key has charged nothing, and must not be queued again.
async fn queue_next_version(app: &App, row: &Subscription) -> Result<(), BoxError> {
    let update = sqlx::query_as(RAISE_VERSION).bind(&row.id).bind(row.period).bind(row.version);
    let mut tx = app.store.pool().begin().await?;
    if let Some(due) = update.fetch_optional(&mut *tx).await? {
        app.store.outbox().add(&mut tx, renewal_at(&due, row.due_at)?).await?;
    }
    Ok(app.store.commit(tx).await?)
}

fn job_id(app: &App, due: &Due) -> Result<KeyId, BoxError> {
    Ok(RENEWAL.job(&app.engine, app.clone(), renew).id(due)?)
}

async fn job_status(app: &App, due: &Due) -> Result<KeyStatus, BoxError> {
    Ok(app.engine.status(&job_id(app, due)?).await?)
}

fn is_open(status: &KeyStatus) -> bool {
    matches!(status, KeyStatus::Running | KeyStatus::InDoubt | KeyStatus::NeedsRetry)
}
