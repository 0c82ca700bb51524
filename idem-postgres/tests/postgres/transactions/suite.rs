//! Runs the suite for transactions that record a step or end an operation.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use idem_conformance::{
    Harness, async_trait,
    transactions::{Play, Transactions, Written},
};
use idem_core::{
    BoxError, Error, Operation,
    admin::Admin,
    engine::Completed,
    error::{StoreError, StoreErrorKind},
};
use idem_postgres::{Message, MessageId};
use idem_test_support::Fault;
use uuid::Uuid;

use super::shop::{Shop, insert};

idem_conformance::transactions!(Shop);

#[async_trait]
impl Harness for Shop {
    async fn start() -> Self {
        Self::new().await
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.rig.another(4).await)
    }

    async fn elapse(&self, by: Duration) {
        self.rig.elapse(by).await;
    }
}

fn message() -> Message {
    Message::new("row", "text/plain", "row").expect("a message")
}

#[async_trait]
impl Transactions for Shop {
    async fn tx(&self, operation: Operation, play: Play) -> Result<Completed, Error> {
        let mut tx = self.store.begin(operation).await?;
        play.meanwhile.await;
        insert(&mut tx).await.expect("a row");
        play.emitted.tell(&tx.emit(message()).await?);
        if play.gives_up {
            drop(tx);
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        tx.complete(Play::answer()).await
    }

    async fn step(&self, operation: &mut Operation, name: &'static str, play: Play) -> Result<u64, Error> {
        let step = self.store.step(operation, name, async |tx| {
            play.meanwhile.await;
            insert(tx).await?;
            play.emitted.tell(&tx.emit(message()).await?);
            let rows: i64 = sqlx::query_scalar("SELECT count(*) FROM orders")
                .persistent(false)
                .fetch_one(&mut **tx)
                .await?;
            if play.gives_up { Err(BoxError::from("given up")) } else { Ok(rows.unsigned_abs()) }
        });
        step.await
    }

    async fn written(&self) -> Written {
        // Unnamed and in a transaction, for the run behind a pooler.
        let mut tx = self.rig.direct.begin().await.expect("a transaction");
        let ids: Vec<Uuid> = sqlx::query_scalar("SELECT id FROM idempotency_key_outbox ORDER BY seq")
            .persistent(false)
            .fetch_all(&mut *tx)
            .await
            .expect("messages");
        drop(tx);
        let messages = ids.into_iter().map(|id| MessageId::from(id).to_string()).collect();
        Written { rows: self.orders().await.unsigned_abs(), messages }
    }

    async fn lose_commit(&self, happens: bool) {
        // Behind a pooler, the claim before the order has a COMMIT too.
        let has_ordered = AtomicBool::new(false);
        let commit = move |sql: &str| {
            has_ordered.fetch_or(sql.starts_with("INSERT INTO orders"), Ordering::SeqCst) && sql == "COMMIT"
        };
        drop(self.proxy.next(commit, if happens { Fault::LoseReply } else { Fault::LoseRequest }));
    }
}
