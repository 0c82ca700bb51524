//! What a service sees on SQLite and on Postgres alike. Such a test goes here, unless a folder has its subject.

#![expect(clippy::unwrap_used, reason = "clippy does not know that a generic function is a test")]

use std::time::Duration;

use idem::{Effect, Engine, Job, Operation};
use idem_test_kit::{Bank, Execute as _, Mood, OperationTx as _, TestStore, on_both};

on_both! {
    a_payout_whose_reply_is_lost_is_paid_and_booked_once
}

async fn a_payout_whose_reply_is_lost_is_paid_and_booked_once<S: TestStore>() {
    let (store, _place) = S::open().await;
    store.execute("CREATE TABLE payouts (cents bigint)").await;
    let bank = Bank::default();
    let payout = payout(store.clone(), bank.clone());

    bank.books().mood = Mood::HidesPayment;
    payout.run("order 7", 500).await.unwrap_err();
    bank.books().mood = Mood::Pays;
    store.elapse(Duration::from_mins(5)).await;
    for _ in 0..2 {
        payout.run("order 7", 500).await.unwrap();
    }

    assert_eq!(bank.books().calls, 2);
    assert_eq!(bank.ledger(), ["500"]);
    assert_eq!(store.numbers("SELECT cents FROM payouts").await, [500]);
}

fn payout(store: impl TestStore, bank: Bank) -> Job<i64, ()> {
    Job::new(&Engine::new(store.clone()), "pay out", async move |mut op: Operation, cents: i64| {
        let keyed = Effect::keyed(Duration::from_hours(6));
        op.effect("pay", keyed, async |key| bank.pay(key.hex(), cents.to_string()).await).await?;
        let mut tx = store.begin(op).await?;
        tx.execute_with("INSERT INTO payouts VALUES ($1)", cents).await?;
        Ok(tx.finish(()).await?)
    })
}
