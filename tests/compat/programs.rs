//! Programs in the forms of 0.1.2, judged by what the provider has done and what was booked.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, KeyId, KeyStatus, Operation, Policy, Scope, StoredResponse,
    engine::{Answer, EffectName, ProviderKey},
    store::Key,
    worker::{Finding, Worker},
};
use idem_console::{__command::Query, ConsoleStore, Desk};
use idem_test_support::postgres;

use crate::{backend::Backend, shop::Shop};

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

#[derive(Clone, Copy)]
enum Bank {
    Pays,
    Refuses,
    LosesReply,
}

/// The provider keys that were paid.
#[derive(Clone, Default)]
struct Ledger(Arc<Mutex<Vec<String>>>);

impl Ledger {
    fn pay(&self, bank: Bank, key: &ProviderKey) -> Result<bool, Fault> {
        let mut paid = self.0.lock().unwrap();
        if !matches!(bank, Bank::Refuses) && !paid.contains(&key.hex()) {
            paid.push(key.hex());
        }
        match bank {
            Bank::Pays => Ok(true),
            Bank::Refuses => Err(Fault::not_done("refused")),
            Bank::LosesReply => Err(Fault::unknown("timed out")),
        }
    }

    fn payouts(&self) -> usize {
        self.0.lock().unwrap().len()
    }

    /// The consumer of that manual. Returns the status of the answer if it acknowledges the message.
    async fn consume(&self, engine: &Engine, effect: Effect, bank: Bank) -> Option<u16> {
        let (same, ledger) = (Fingerprint::of("queue payouts").body(b"500").finish(), self.clone());
        let work = async move |mut op: Operation| {
            let is_paid = op.effect("payout", effect, async |key| ledger.pay(bank, &key)).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(if is_paid { 200 } else { 402 }, "")?).await?)
        };
        let answer = engine.run(message(), same, &policy(), work).await.ok()?;
        if let Answer::Executed(answer) | Answer::Replayed(answer) = answer {
            return Some(answer.status());
        }
        // The upgrade step: a consumer acknowledges these, and books nothing.
        matches!(answer, Answer::Cancelled | Answer::Expired | Answer::ExpiredUnfinished).then_some(410)
    }
}

fn message() -> KeyId {
    KeyId::new(Scope::new("queue payouts").unwrap(), Key::digest("message-1"))
}

fn policy() -> Policy {
    Policy::default().retention(Duration::from_hours(14 * 24))
}

macro_rules! on_both_stores {
    ($program:ident $(, $argument:expr)*) => {
        let (database, folder) = (postgres().database().await, tempfile::tempdir().unwrap());
        $program(Shop::start(&database).await.store $(, $argument)*).await;
        $program(Shop::open(folder.path()).await.store $(, $argument)*).await;
    };
}

#[tokio::test]
async fn a_consumer_never_pays_what_was_cancelled_or_erased() {
    async fn program(store: impl Backend, effect: Effect, first: Bank, is_erased: bool) {
        let (engine, ledger) = (Engine::new(store.clone()), Ledger::default());
        assert_eq!(ledger.consume(&engine, effect, first).await, None);
        if is_erased {
            store.erase_scope(message().scope(), false).await.unwrap();
        } else {
            assert_eq!(engine.cancel(&message(), &policy()).await.unwrap(), KeyStatus::Cancelled);
        }
        // The broker delivers it each day, and by then the bank has forgotten its key.
        ledger.0.lock().unwrap().clear();
        while ledger.consume(&engine, effect, Bank::Pays).await.is_none() {
            store.age_records(Duration::from_hours(24)).await;
        }
        assert_eq!(ledger.payouts(), 0);
    }
    on_both_stores!(program, KEYED, Bank::Refuses, false);
    on_both_stores!(program, KEYED, Bank::Refuses, true);
    on_both_stores!(program, Effect::repeatable(), Bank::LosesReply, true);
}

#[tokio::test]
async fn a_payout_whose_program_waits_on_running_is_booked_or_listed() {
    async fn program(store: impl Backend + ConsoleStore) {
        let (engine, ledger) = (Engine::new(store.clone()), Ledger::default());
        let mut booked = ledger.consume(&engine, Effect::repeatable(), Bank::LosesReply).await;
        if matches!(engine.status(&message()).await.unwrap(), KeyStatus::Unknown | KeyStatus::Running) {
            booked = ledger.consume(&engine, Effect::repeatable(), Bank::Pays).await;
        }
        let (desk, query) = (Desk::new(store), Query { state: "needs_retry".into(), ..Query::default() });
        let listed = async || desk.list(&query, 9, Duration::MAX).await.unwrap().0.len();
        assert_eq!((ledger.payouts(), usize::from(booked.is_some()) + listed().await), (1, 1));

        assert_eq!(ledger.consume(&engine, Effect::repeatable(), Bank::Pays).await, Some(200));
        assert_eq!((ledger.payouts(), listed().await), (1, 0));
    }
    on_both_stores!(program);
}

#[tokio::test]
async fn a_reconciliation_for_the_end_of_the_window_declines_no_paid_order() {
    async fn program(store: impl Backend) {
        let (engine, ledger) = (Engine::new(store.clone()), Ledger::default());
        for _ in 0..3 {
            assert_eq!(ledger.consume(&engine, KEYED, Bank::LosesReply).await, None);
        }
        store.age_records(Duration::from_mins(10)).await;
        // Its search lags by an hour, so it has nothing yet, and ends the order.
        let lagging = async |_| Ok(Finding::Happened(false));
        Worker::new(&store).reconcile(EffectName::new("payout"), lagging).pass().await.unwrap();
        assert_eq!((ledger.consume(&engine, KEYED, Bank::Pays).await, ledger.payouts()), (Some(200), 1));
    }
    on_both_stores!(program);
}
