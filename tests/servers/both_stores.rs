//! What a service sees on SQLite and on Postgres alike. Such a test goes here, unless a folder has its subject.

#![expect(clippy::unwrap_used, reason = "clippy does not know that a generic function is a test")]

use std::time::Duration;

use idem::{
    BoxError, Effect, Engine, Fault, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse,
    admin::Notes,
    engine::{Answer, Ending},
};
use idem_test_kit::{Mood, OperationTx as _, TestStore, on_both, shop::Shop};

on_both! {
    a_payout_whose_reply_is_lost_is_paid_and_booked_once,
    no_refusal_hides_a_charge,
}

async fn a_payout_whose_reply_is_lost_is_paid_and_booked_once<S: TestStore>() {
    let shop = Shop::<S>::open().await;

    shop.bank.books().mood = Mood::HidesPayment;
    shop.payout.run("order 7", 500).await.unwrap_err();
    shop.bank.books().mood = Mood::Pays;
    shop.elapse(Duration::from_mins(5)).await;
    for _ in 0..2 {
        shop.payout.run("order 7", 500).await.unwrap();
    }

    assert_eq!(shop.bank.books().calls, 2);
    assert_eq!(shop.bank.ledger(), ["500"]);
    assert_eq!(shop.booked().await, [500]);
}

/// How a handler comes to its 409 after its call.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Refusal {
    InDroppedTransaction,
    ByCompletingOverOpenCall,
    ByTransactionOverOpenCall,
    OfDecline,
    OfDeclineWithRows,
    AfterRollbackAndRefund,
}

async fn refuse<S: TestStore>(store: S, mut op: Operation, way: Refusal) -> Result<Ending, BoxError> {
    let (keyed, refusal) = (Effect::keyed(Duration::from_hours(6)), StoredResponse::new(409, "no")?);
    let times_out = matches!(way, Refusal::ByCompletingOverOpenCall | Refusal::ByTransactionOverOpenCall);
    let call = async |_| if times_out { Err(Fault::unknown("timed out")) } else { Ok(()) };
    drop(op.effect("charge", keyed, call).await);
    match way {
        Refusal::InDroppedTransaction => drop(store.begin(op).await?),
        Refusal::ByCompletingOverOpenCall | Refusal::OfDecline => {
            return Ok(op.complete(refusal).await?.into());
        }
        Refusal::ByTransactionOverOpenCall | Refusal::OfDeclineWithRows => {
            return Ok(store.begin(op).await?.complete(refusal).await?.into());
        }
        Refusal::AfterRollbackAndRefund => {
            let mut op = store.begin(op).await?.rollback().await;
            op.effect("refund", keyed, async |_| Ok(())).await?;
        }
    }
    Ok(refusal.into())
}

async fn no_refusal_hides_a_charge<S: TestStore>() {
    let (store, _place) = S::open().await;
    let (engine, policy) = (Engine::new(store.clone()), Policy::default());
    for (way, cause) in [
        (Refusal::InDroppedTransaction, Some("After a decline, refuse before `begin`")),
        (Refusal::ByCompletingOverOpenCall, Some("the operation cannot end")),
        (Refusal::ByTransactionOverOpenCall, Some("the operation cannot end")),
        (Refusal::OfDecline, None),
        (Refusal::OfDeclineWithRows, None),
        (Refusal::AfterRollbackAndRefund, None),
    ] {
        let id = KeyId::new(Scope::new(1).unwrap(), format!("{way:?}").parse().unwrap());
        let own = store.clone();
        let same = Fingerprint::of("order").finish();
        let answer = engine.run(id.clone(), same, &policy, move |op| refuse(own, op, way)).await;
        assert_eq!(matches!(answer, Ok(Answer::Executed(_))), cause.is_none(), "{way:?}: {answer:?}");
        let record = store.find(&id).await.unwrap().unwrap();
        assert_eq!(record.state.ended_at().is_some(), cause.is_none(), "{way:?}");
        let notes = Notes::of(&record);
        assert!(cause.is_none_or(|cause| notes.failure().unwrap().contains(cause)), "{way:?}: {notes:?}");
    }
}
