//! The suites of all abilities beyond keys. `keys.rs` runs `suite!` itself.

mod backend;
mod crash_hooks;
mod faulty;

use std::sync::Arc;

use idem_conformance::{
    SqliteHarness, async_trait,
    inbox::InboxHarness,
    linear, lockstep,
    outbox::OutboxHarness,
    search::SearchHarness,
    transactions::{Play, Transactions, Twist, Written},
};
use idem_core::{
    Error, Operation,
    admin::Search,
    engine::Completed,
    error::{StoreError, StoreErrorKind},
    outbox::{Message, MessageId},
};
use idem_sqlite::SqliteStore;
use idem_test_helpers::{emit, rounds};
use sqlx::SqliteConnection;

use crate::{harness::Sqlite, rig::ORDER};

#[test]
fn sqlite_goes_in_step_with_the_state_functions() {
    let walks = rounds(10, 30);
    println!("{}{}", lockstep::run::<SqliteHarness>(walks, 40), lockstep::run::<Sqlite>(walks, 40));
}

#[test]
fn every_history_is_explained_by_an_order_of_its_calls() {
    let histories = rounds(15, 40);
    for tally in [linear::run::<SqliteHarness>(histories), linear::run::<Sqlite>(histories)] {
        assert!(tally.of("overlap", "claim") > 0, "{tally}");
    }
}

idem_conformance::transactions!(Sqlite);
idem_conformance::outbox!(Sqlite);
idem_conformance::jobs!(SqliteHarness);
idem_conformance::inbox!(Sqlite);
idem_conformance::search!(Sqlite);
idem_conformance::listing!(Sqlite);
idem_conformance::lifecycle!(Sqlite);
idem_conformance::lifecycle_messages!(Sqlite);

#[async_trait]
impl OutboxHarness for Sqlite {
    type Store = SqliteStore;

    fn outbox_store(&self) -> SqliteStore {
        self.rig.store.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        self.rig.harness.add(messages, commits).await
    }
}

#[async_trait]
impl InboxHarness for Sqlite {
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error> {
        let mut tx = self.rig.store.pool().begin().await.unwrap();
        let new = self.rig.store.inbox().once_each(&mut tx, consumer, events).await;
        if commits {
            self.rig.store.commit(tx).await.unwrap();
        }
        new
    }
}

impl SearchHarness for Sqlite {
    fn search_store(&self) -> Arc<dyn Search> {
        Arc::new(self.rig.store.clone())
    }
}

impl Sqlite {
    /// Inserts the row, and makes the database play the next twist.
    async fn order(&self, tx: &mut SqliteConnection) -> Option<Twist> {
        sqlx::query(ORDER).execute(&mut *tx).await.unwrap();
        let twist = self.twist.lock().unwrap().take();
        let sql = match twist {
            Some(Twist::DatabaseRollsBack) => "ROLLBACK",
            Some(Twist::MessageFails) => {
                "CREATE TRIGGER twist BEFORE INSERT ON idempotency_key_outbox
                 BEGIN SELECT RAISE(ABORT, 'a twist'); END"
            }
            Some(Twist::RecordFails) => {
                "CREATE TRIGGER twist BEFORE UPDATE ON idempotency_key
                 BEGIN SELECT RAISE(ABORT, 'a twist'); END"
            }
            Some(Twist::CommitFails) => {
                "CREATE TABLE twist (id REFERENCES orders DEFERRABLE INITIALLY DEFERRED);
                 INSERT INTO twist VALUES (-1)"
            }
            _ => return twist,
        };
        sqlx::query(sql).execute(tx).await.unwrap();
        twist
    }
}

#[async_trait]
impl Transactions for Sqlite {
    async fn tx(&self, operation: Operation, play: Play) -> Result<Completed, Error> {
        let mut tx = self.rig.store.begin(operation).await?;
        play.meanwhile.await;
        let twist = self.order(&mut tx).await;
        emit!(tx, play, twist);
        if twist == Some(Twist::WorkRollsBack) {
            drop(tx.rollback().await);
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        if play.gives_up {
            return Err(StoreError::new(StoreErrorKind::Unavailable, "tx").into());
        }
        tx.complete(Play::answer()).await
    }

    async fn step(&self, operation: &mut Operation, name: &'static str, play: Play) -> Result<u64, Error> {
        let step = self.rig.store.step(operation, name, async |tx| {
            play.meanwhile.await;
            let twist = self.order(tx).await;
            emit!(tx, play, twist);
            let rows = sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&mut **tx).await?;
            let gives_up = play.gives_up || twist == Some(Twist::WorkRollsBack);
            if gives_up { Err("given up".into()) } else { Ok(rows) }
        });
        step.await
    }

    async fn written(&self) -> Written {
        let ids = sqlx::query_scalar("SELECT id FROM idempotency_key_outbox ORDER BY seq");
        Written {
            rows: self.rig.count("orders").await,
            messages: ids.fetch_all(self.rig.store.pool()).await.unwrap(),
        }
    }

    async fn lose_commit(&self, happens: bool) {
        *self.lost.lock().unwrap() = Some(happens);
    }

    async fn twist(&self, twist: Twist) -> bool {
        *self.twist.lock().unwrap() = Some(twist);
        true
    }
}
