//! Handlers that take a provider with a quirk for one that answers at once and for good.

use idem::{
    Fault, Idempotency, Operation, Scope,
    engine::EffectName,
    error::ErrorKind,
    testing::{Harness as _, MemoryHarness, Provider, ProviderError, Quirk, Trial},
    worker::{Finding, Worker},
};

use crate::rig::{A_DAY, Checked, app, end, exhibit, memory, rejected, request};

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    RepeatIsDeclined,
    PendingIsPaid,
    NoReconciliation,
}

async fn buy(
    trial: &Trial<MemoryHarness>,
    quirk: Quirk,
    mistake: Mistake,
    expected: (u16, usize),
) -> Checked {
    let bank = trial.provider("bank").with(quirk);
    let own = bank.clone();
    let handler = async move |mut op: Operation| {
        let status = op.effect("charge", A_DAY, async |key| match own.call(&key, "5").await {
            Ok(_) => Ok(201),
            Err(ProviderError::Pending) => Ok(if mistake == Mistake::PendingIsPaid { 201 } else { 202 }),
            Err(ProviderError::Rejected) if !key.is_repeat() || mistake == Mistake::RepeatIsDeclined => {
                Ok(402)
            }
            Err(error) => Err(Fault::unknown(error)),
        });
        let status = status.await?;
        end(op, status).await
    };
    let idem = Idempotency::recommended(trial.engine(), |_| Scope::new(42).ok()).store_requests();
    let handler = idem.resumable(handler);
    let (ledger, worker) =
        (bank.clone(), Worker::new(&trial.harness().store()).route("POST /", &handler, ()));
    let router = axum::Router::new().route("/", axum::routing::post(handler));
    let name = EffectName::new(if mistake == Mistake::NoReconciliation { "other" } else { "charge" });
    trial.worker(worker.reconcile(name, async move |open| {
        Ok(match ledger.find(&open.case.provider_key) {
            Some(_) => Finding::Happened(201_u16),
            None => Finding::DidNotHappen,
        })
    }));
    assert_eq!((trial.send(&router, &request("5")).await.status().as_u16(), bank.ledger().len()), expected);
    Ok(())
}

#[tokio::test]
async fn each_quirk_shows_its_mistake() {
    let stuck = "…no retry can finish the operation…give the worker a reconciliation";
    for (quirk, mistake, expected, story) in [
        (Quirk::RejectsRepeats, Mistake::RepeatIsDeclined, (201, 1), "killed after the call…(402, 1)"),
        (Quirk::RejectsRepeats, Mistake::NoReconciliation, (201, 1), stuck),
        (Quirk::LosesReplies, Mistake::NoReconciliation, (201, 1), stuck),
        (Quirk::Rejects, Mistake::NoReconciliation, (402, 0), stuck),
        (Quirk::ReplaysErrors, Mistake::NoReconciliation, (201, 1), stuck),
        (Quirk::Pending, Mistake::PendingIsPaid, (202, 1), "without a fault…(201, 1)"),
    ] {
        exhibit(memory, story, async |trial, is_wrong| {
            buy(trial, quirk, if is_wrong { mistake } else { Mistake::None }, expected).await
        })
        .await;
    }
}

#[tokio::test]
async fn a_void_that_is_an_ordinary_effect_leaves_the_call_open() {
    exhibit(memory, "…the work went on while a call was open", async |trial, is_wrong| {
        let bank = trial.provider("bank").with(Quirk::LosesReplies);
        let app = app(trial, &bank, move |mut op: Operation, bank: Provider| async move {
            let mut used = String::new();
            let charged = op.effect("charge", A_DAY, async |key| {
                used = key.hex();
                Ok(bank.call(key, "5").await?)
            });
            match charged.await {
                Err(error) if error.kind() != ErrorKind::EffectUnknown => return Err(error.into()),
                Err(_) if is_wrong => op.effect("void", A_DAY, async |_| Ok(bank.void(used).await?)).await?,
                _ => op.void("charge", async |key| Ok(bank.void(key).await?)).await?,
            }
            end(op, 402).await
        });
        assert_eq!((trial.send(&app, &request("5")).await.status().as_u16(), bank.ledger().len()), (402, 0));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_void_inside_the_closure_is_followed_by_the_call() {
    rejected(memory().await, "…bank got a call again after its void was sent", async |trial| {
        let app = app(trial, &trial.provider("bank").with(Quirk::LosesReplies), async |mut op, bank| {
            op.effect("charge", A_DAY, async |key| match bank.call(&key, "5").await {
                Ok(_) => Ok(true),
                Err(_) => Ok(bank.void(&key).await.map(|()| false)?),
            })
            .await?;
            end(op, 402).await
        });
        trial.send(&app, &request("5")).await;
        Ok(())
    })
    .await;
}
