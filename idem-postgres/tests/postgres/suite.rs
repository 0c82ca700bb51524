//! Postgres passes the suite, agrees with the state functions, and has histories that one order of the calls explains.

use std::{sync::Arc, time::Duration};

use idem_conformance::{
    Harness, inbox::InboxHarness, linear, lockstep, outbox::OutboxHarness, search::SearchHarness,
};
use idem_core::{
    Error,
    admin::{Admin, Search},
};
use idem_postgres::{Message, MessageId, PostgresStore};

use crate::rig::Rig;

/// Postgres as it is, or with a trigger that gives each new owner the token of the previous one.
struct Postgres<const FORGETS: bool = false> {
    rig: Rig,
    second: PostgresStore,
}

#[idem_conformance::async_trait]
impl<const FORGETS: bool> Harness for Postgres<FORGETS> {
    async fn start() -> Self {
        let rig = Rig::new().await;
        if FORGETS {
            rig.sql(
                "CREATE FUNCTION forget() RETURNS trigger LANGUAGE plpgsql AS
                   'BEGIN NEW.token := OLD.token; RETURN NEW; END';
                 CREATE TRIGGER forget BEFORE UPDATE ON idempotency_key
                   FOR EACH ROW WHEN (NEW.token > OLD.token) EXECUTE FUNCTION forget()",
            )
            .await;
        }
        Self { second: rig.another(4).await, rig }
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.rig.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Arc::new(self.second.clone())
    }

    async fn emptied(self) -> Self {
        self.rig.sql("DELETE FROM idempotency_key").await;
        self
    }

    fn most_rounds() -> usize {
        idem_test_support::race_rounds()
    }

    async fn elapse(&self, by: Duration) {
        self.rig.elapse(by).await;
    }
}

idem_conformance::suite!(Postgres);
idem_conformance::outbox!(Postgres);
idem_conformance::inbox!(Postgres);
idem_conformance::search!(Postgres);

#[idem_conformance::async_trait]
impl OutboxHarness for Postgres {
    type Store = PostgresStore;

    fn outbox_store(&self) -> PostgresStore {
        self.rig.store.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        let mut tx = self.rig.store.pool().begin().await.unwrap();
        let ids = self.rig.store.outbox().add_all(&mut tx, messages).await.unwrap();
        if commits {
            tx.commit().await.unwrap();
        }
        ids
    }
}

#[idem_conformance::async_trait]
impl InboxHarness for Postgres {
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error> {
        let mut tx = self.rig.store.pool().begin().await.unwrap();
        let new = self.rig.store.inbox().once_each(&mut tx, consumer, events).await;
        if commits {
            tx.commit().await.unwrap();
        }
        new
    }
}

impl SearchHarness for Postgres {
    fn search_store(&self) -> Arc<dyn Search> {
        Arc::new(self.rig.store.clone())
    }
}

#[test]
fn postgres_goes_in_step_with_the_state_functions() {
    println!("{}", lockstep::run::<Postgres>(idem_test_support::rounds(20, 60), 40));
}

#[test]
fn every_history_of_postgres_is_explained_by_an_order_of_its_calls() {
    let tally = linear::run::<Postgres>(50);
    println!("{tally}");
    for (call, answer) in [
        ("claim", "new"),
        ("claim", "taken over"),
        ("claim", "completed"),
        ("claim", "in progress"),
        ("complete", "ok"),
        ("overlap", "claim"),
        ("overlap", "complete"),
        ("overlap", "checkpoint"),
    ] {
        assert!(tally.of(call, answer) > 0, "no history came to {call}: {answer}\n{tally}");
    }
}

#[test]
fn a_walk_shows_in_a_few_calls_that_a_postgres_forgets() {
    let difference = lockstep::check::<Postgres<true>>(0..60, 40).expect_err("60 walks found no fault");
    println!("{difference}");
    assert!((1..=8).contains(&difference.calls()), "{difference}");
    let text = difference.to_string();
    assert!(text.contains("token: 1") && text.contains("token: 2"), "{text}");
}
