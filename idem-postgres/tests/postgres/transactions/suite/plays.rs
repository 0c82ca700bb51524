//! The harness of transactions. The tests of Citus include this file too.

use std::sync::atomic::{AtomicBool, Ordering};

use idem_conformance::{
    async_trait,
    transactions::{Play, Transactions, Twist, Written},
};
use idem_core::{
    BoxError, Error, Operation,
    engine::Completed,
    error::{StoreError, StoreErrorKind},
    outbox::MessageId,
};
use idem_test_support::{Fault, emit, postgres_twist};
use sqlx::PgConnection;
use uuid::Uuid;

use super::Host;

const ORDER: &str = "INSERT INTO orders (item) VALUES (gen_random_uuid())";

impl Host {
    /// Inserts the row, and plays the next twist. Errors are left for the store to notice.
    async fn insert_row(&self, tx: &mut PgConnection) -> Option<Twist> {
        let twist = self.twist.lock().expect("a lock").take();
        for sql in [ORDER, postgres_twist!(twist)] {
            drop(sqlx::query(sql).persistent(false).execute(&mut *tx).await);
        }
        twist
    }
}

#[async_trait]
impl Transactions for Host {
    async fn tx(&self, operation: Operation, play: Play) -> Result<Completed, Error> {
        let mut tx = self.store.begin(operation).await?;
        play.meanwhile.await;
        let twist = self.insert_row(&mut tx).await;
        emit!(tx, play, twist);
        if twist == Some(Twist::WorkRollsBack) {
            drop(tx.rollback().await);
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        if play.gives_up {
            drop(tx);
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        tx.complete(Play::answer()).await
    }

    async fn step(&self, operation: &mut Operation, name: &'static str, play: Play) -> Result<u64, Error> {
        let step = self.store.step(operation, name, async |tx| {
            play.meanwhile.await;
            let rows: i64 = sqlx::query_scalar("SELECT count(*) + 1 FROM orders")
                .persistent(false)
                .fetch_one(&mut **tx)
                .await?;
            let twist = self.insert_row(tx).await;
            emit!(tx, play, twist);
            let gives_up = play.gives_up || twist == Some(Twist::WorkRollsBack);
            if gives_up { Err(BoxError::from("given up")) } else { Ok(rows.unsigned_abs()) }
        });
        step.await
    }

    async fn written(&self) -> Written {
        // Unnamed and in a transaction, for the run behind a pooler.
        let mut tx = self.direct().begin().await.expect("a transaction");
        let ids: Vec<Uuid> = sqlx::query_scalar("SELECT id FROM idempotency_key_outbox ORDER BY seq")
            .persistent(false)
            .fetch_all(&mut *tx)
            .await
            .expect("messages");
        let rows =
            sqlx::query("SELECT FROM orders").persistent(false).fetch_all(&mut *tx).await.expect("rows");
        let messages = ids.into_iter().map(|id| MessageId::from(id).to_string()).collect();
        Written { rows: rows.len() as u64, messages }
    }

    async fn lose_commit(&self, happens: bool) {
        // Behind a pooler, the claim before the order has a COMMIT too.
        let has_ordered = AtomicBool::new(false);
        let commit = move |sql: &str| {
            has_ordered.fetch_or(sql.starts_with("INSERT INTO orders"), Ordering::SeqCst) && sql == "COMMIT"
        };
        drop(self.proxy.next(commit, if happens { Fault::LoseReply } else { Fault::LoseRequest }));
    }

    async fn twist(&self, twist: Twist) -> bool {
        *self.twist.lock().expect("a lock") = Self::TWISTS.then_some(twist);
        Self::TWISTS
    }

    fn limits_stalls(&self) -> bool {
        true
    }
}
