//! The pages whose handlers run on any store.

use std::{cell::Cell, time::Duration};

use axum::{Extension, Json, Router, http::StatusCode, routing::post};
use idem::{
    Effect, Idempotency, Operation, Problem, Reply,
    engine::EffectName,
    testing::{Harness, ProviderError, crash_test},
    worker::Worker,
};

use super::{call, install};
use crate::rig::{app, idem, memory, postgres, request};

mod handlers {
    use std::collections::{BTreeMap, BTreeSet};

    use idem::{
        Fault,
        engine::ProviderKey,
        error::ErrorKind,
        testing::{Quirk, SqliteHarness},
    };

    use super::*;

    handlers_of!("handlers");
    include!("effects/till.rs");

    async fn pay_out(payee: &str, cents: u64, key: ProviderKey) -> Result<Option<String>, Fault> {
        Ok(Some(call(format!("{payee} {cents}"), &key.hex()).await?))
    }

    #[tokio::test]
    async fn each_payee_is_paid_once() {
        // More than run at once.
        let payouts: BTreeMap<_, _> = ('a'..='j').map(String::from).zip(1..).collect();
        let due: Vec<_> = payouts.iter().map(|(payee, cents)| format!("{payee} {cents}")).collect();
        crash_test(memory().await, async |trial| {
            let (bank, app) = (install(trial.provider("bank")), app(trial, &Json(payouts.clone()), pay_all));
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            let mut paid = bank.ledger();
            paid.sort();
            assert_eq!(paid, due);
            Ok(())
        })
        .await;
    }

    thread_local! {
        static IS_LATE: Cell<bool> = const { Cell::new(false) };
    }

    async fn charge_card(cents: i64, key: ProviderKey) -> Result<Option<String>, Fault> {
        match call(cents, &key.hex()).await {
            Ok(charge) => Ok(Some(charge)),
            Err(ProviderError::Declined) => Ok(None),
            Err(error @ ProviderError::Refused) => Err(Fault::not_done(error)),
            Err(error) => Err(Fault::unknown(error)),
        }
    }

    async fn cancel_charge(key: ProviderKey) -> Result<Option<String>, Fault> {
        let bank = super::super::BANK.with_borrow(Clone::clone).unwrap();
        let charge = bank.find(&key);
        if IS_LATE.get() && charge.is_some() {
            return Ok(charge);
        }
        bank.void(key).await?;
        Ok(None)
    }

    async fn the_till_says_what_the_bank_has(harness: impl Harness, declines: bool) {
        let mut statuses = BTreeSet::new();
        crash_test(harness, async |trial| {
            let bank = trial.provider("bank");
            let bank = install(if declines { bank.declining() } else { bank });
            let response = trial.send(&app(trial, &(), |op, ()| pay_at_the_till(op)), &request("{}")).await;
            assert_eq!(response.status(), if bank.ledger().is_empty() { 402 } else { 201 });
            statuses.insert(response.status().as_u16());
            Ok(())
        })
        .await;
        assert_eq!(Vec::from_iter(statuses), if declines { vec![402] } else { vec![201, 402] });
    }

    #[tokio::test]
    async fn a_charge_at_the_till_is_paid_declined_or_voided_on_both_stores() {
        for declines in [false, true] {
            the_till_says_what_the_bank_has(SqliteHarness::start().await, declines).await;
            the_till_says_what_the_bank_has(postgres().await, declines).await;
        }
    }

    #[tokio::test]
    async fn a_charge_at_the_till_stands_if_its_void_is_too_late() {
        IS_LATE.set(true);
        crash_test(memory().await, async |trial| {
            let bank = install(trial.provider("bank").with(Quirk::LosesReplies));
            let response = trial.send(&app(trial, &(), |op, ()| pay_at_the_till(op)), &request("{}")).await;
            assert_eq!(response.status(), if bank.ledger().is_empty() { 402 } else { 201 });
            Ok(())
        })
        .await;
    }

    #[tokio::test]
    async fn a_charge_at_the_till_stands_or_is_voided() {
        for quirk in [Quirk::LosesReplies, Quirk::RejectsRepeats, Quirk::ReplaysErrors] {
            crash_test(memory().await, async |trial| {
                let bank = install(trial.provider("bank").with(quirk));
                let response =
                    trial.send(&app(trial, &(), |op, ()| pay_at_the_till(op)), &request("{}")).await;
                let ended = (response.status().as_u16(), bank.ledger().len());
                assert!(
                    ended == (402, 0) || (ended == (201, 1) && quirk != Quirk::LosesReplies),
                    "{ended:?}"
                );
                Ok(())
            })
            .await;
        }
    }
}

mod abandoned {
    use idem::{
        Engine,
        service::Service,
        testing::{MemoryHarness, Trial},
    };

    use super::*;
    use crate::rig::Checked;

    handlers_of!("worker");

    async fn names_its_folder(trial: &Trial<MemoryHarness>, app: &Router) -> Checked {
        let mut request = request("5");
        *request.uri_mut() = "/v1/exports".parse()?;
        request.extensions_mut().insert(Account("42".to_owned()));
        request.extensions_mut().insert(Folder("exports/42".to_owned()));
        assert_eq!(trial.send(app, &request).await.body(), r#"["exports/42","5"]"#);
        Ok(())
    }

    #[tokio::test]
    async fn the_worker_gives_the_answer_that_the_client_would_get() {
        crash_test(memory().await, async |trial| {
            let engine = trial.engine();
            let mut service = Service::without_outbox(&engine, &trial.harness().store(), ());
            let app = routes(&mut service, engine);
            trial.start(service);
            names_its_folder(trial, &app).await
        })
        .await;
    }

    #[tokio::test]
    async fn a_worker_that_is_wired_by_hand_gives_the_same_answer() {
        crash_test(memory().await, async |trial| {
            let idem = idem(trial).store_requests().restore(|scope, extensions| {
                extensions.insert(Folder(format!("exports/{}", scope.as_str())));
            });
            let export = idem.resumable(export);
            trial.worker(Worker::new(&trial.harness().store()).route("POST /v1/exports", &export, ()));
            let app = Router::new().nest("/v1", Router::new().route("/exports", post(export)));
            names_its_folder(trial, &app).await
        })
        .await;
    }
}
