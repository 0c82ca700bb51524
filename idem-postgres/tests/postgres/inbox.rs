//! Consumers whose events are delivered twice, at the same time, late, or through a broken connection.

mod batch;
mod elsewhere;
mod lost;
mod names;
mod once;
mod races;
mod sweep;

use idem_core::{Error, error::ErrorKind};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::postgres;
use sqlx::PgTransaction;

use crate::rig::{RETENTION, Rig, patient};

pub(crate) const LEDGER: &str = "ledger";

/// A consumer whose effect happens again if its inbox does not prevent it.
impl Rig {
    pub(crate) async fn ledger() -> Self {
        Self::ledger_with(patient().inbox_retention(RETENTION).unwrap()).await
    }

    async fn ledger_with(settings: Settings) -> Self {
        let rig = Self::on(postgres(), 18, settings).await;
        rig.sql(EFFECTS).await;
        rig
    }

    async fn once(&self, tx: &mut PgTransaction<'_>, event: &str) -> Result<bool, Error> {
        self.store.inbox().once(tx, LEDGER, event).await
    }

    /// Delivers an event to the ledger: asks the inbox, has the effect on the first delivery, and commits.
    async fn deliver(&self, event: &str) -> Result<bool, Error> {
        deliver(&self.store, LEDGER, event).await
    }

    /// Counts the effects of the event.
    async fn effects(&self, event: &str) -> i64 {
        let sql = "SELECT count(*) FROM effect WHERE event = $1";
        sqlx::query_scalar(sql).bind(event).fetch_one(&self.direct).await.expect("a number")
    }
}

const EFFECTS: &str = "CREATE TABLE effect (consumer text NOT NULL, event text NOT NULL)";

pub(crate) async fn deliver(store: &PostgresStore, consumer: &str, event: &str) -> Result<bool, Error> {
    let mut tx = store.pool().begin().await.expect("a transaction");
    let first = store.inbox().once(&mut tx, consumer, event).await?;
    if first {
        act(&mut tx, consumer, event).await;
    }
    tx.commit().await.expect("it commits");
    Ok(first)
}

/// The effect of an event.
async fn act(tx: &mut PgTransaction<'_>, consumer: &str, event: &str) {
    let sql = "INSERT INTO effect (consumer, event) VALUES ($1, $2)";
    sqlx::query(sql).bind(consumer).bind(event).execute(&mut **tx).await.expect("the effect");
}

fn kind(answer: &Result<bool, Error>) -> Option<ErrorKind> {
    answer.as_ref().err().map(Error::kind)
}
