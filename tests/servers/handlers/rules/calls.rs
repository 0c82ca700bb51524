//! Rules 1 to 3: how a call is made, what its response means, and for how long it may be repeated.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{Router, routing::post};
use idem::{
    prelude::*,
    testing::{Harness as _, Provider, ProviderError, SqliteHarness},
};
use tower::ServiceExt as _;
use uuid::Uuid;

use super::{Shop, book, compare};
use crate::rig::{Answer, end, request};

/// What the provider has decided. idem stores it as JSON.
#[derive(serde::Serialize, serde::Deserialize)]
pub(super) enum Outcome {
    Paid { charge: String },
    Declined,
}

pub(super) const CHARGE: EffectName<Outcome> = EffectName::new("charge");
pub(super) const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

#[derive(Debug, thiserror::Error)]
pub(super) enum BankError {
    #[error("the card was declined")]
    CardDeclined,
    #[error("the provider returned 400")]
    BadRequest,
    #[error("the connection was refused")]
    ConnectionRefused,
    #[error("the call timed out, or the provider returned 500")]
    Other,
}

/// The fake provider, with the errors of the page.
#[derive(Clone)]
pub(super) struct Bank(pub(super) Provider);

impl Bank {
    pub(super) async fn charge(&self, key: String, cents: i64) -> Result<String, BankError> {
        self.0.call(key, cents).await.map_err(|error| match error {
            ProviderError::Declined => BankError::CardDeclined,
            ProviderError::Rejected => BankError::BadRequest,
            ProviderError::Refused => BankError::ConnectionRefused,
            ProviderError::TimedOut | ProviderError::Internal | ProviderError::Pending | _ => {
                BankError::Other
            }
        })
    }
}

pub(super) fn classify(response: Result<String, BankError>, key: &ProviderKey) -> Result<Outcome, Fault> {
    match response {
        Ok(charge) => Ok(Outcome::Paid { charge }),
        Err(BankError::CardDeclined) => Ok(Outcome::Declined),
        Err(BankError::BadRequest) if !key.is_repeat() => Ok(Outcome::Declined),
        Err(BankError::ConnectionRefused) => Err(Fault::not_done("the connection was refused")),
        Err(other) => Err(Fault::unknown(other)),
    }
}

async fn respond(op: Operation, store: &SqliteStore, outcome: Outcome) -> Answer {
    match outcome {
        Outcome::Paid { charge } => book(op, store, &charge).await,
        Outcome::Declined => end(op, 402).await,
    }
}

#[tokio::test]
async fn a_call_goes_through_an_effect() {
    compare("…twice", async |mut op, Shop { store, bank, cents, is_wrong }| {
        let (bank, order) = (Bank(bank), "ORD-5501".to_owned());
        if is_wrong {
            let response = bank.charge(Uuid::new_v4().to_string(), cents).await;
            return book(op, &store, &response.map_err(Problem::from_error)?).await;
        }
        let call = async |key: ProviderKey| classify(bank.charge(key.hex(), cents).await, &key);
        let outcome = op.effect(CHARGE.reference(&order), KEYED, call).await?;
        respond(op, &store, outcome).await
    })
    .await;
}

#[tokio::test]
async fn an_unknown_outcome_is_no_decline() {
    compare("…breaks rule 2", async |mut op, Shop { store, bank, cents, is_wrong }| {
        let bank = Bank(bank);
        let call = async |key: ProviderKey| {
            let response = bank.charge(key.hex(), cents).await;
            if !is_wrong {
                return classify(response, &key);
            }
            match response {
                Ok(charge) => Ok(Outcome::Paid { charge }),
                Err(_) => Ok(Outcome::Declined),
            }
        };
        let outcome = op.effect(CHARGE, KEYED, call).await?;
        respond(op, &store, outcome).await
    })
    .await;
}

#[tokio::test]
async fn a_call_is_not_repeated_after_the_provider_has_forgotten_its_key() {
    /// Each call times out. Returns the status of a retry after 30 hours, and the number of calls.
    async fn late_retry(effect: Effect) -> (u16, usize) {
        let harness = SqliteHarness::start().await;
        let made = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&made);
        let pay = async move |mut op: Operation| {
            let call = async |_| {
                counter.fetch_add(1, Ordering::Relaxed);
                Err(Fault::unknown(BankError::Other))
            };
            op.effect(CHARGE, effect, call).await?;
            end(op, 201).await
        };
        let idem = Idempotency::new(Engine::new(harness.sqlite()), |_| Scope::new(42).ok());
        let app = Router::new().route("/", post(idem.never_finished().resumable(pay)));
        assert_eq!(app.clone().oneshot(request("{}")).await.unwrap().status(), 503);
        harness.elapse(Duration::from_hours(30)).await;
        let status = app.oneshot(request("{}")).await.unwrap().status();
        (status.as_u16(), made.load(Ordering::Relaxed))
    }

    let effect = Effect::keyed(Duration::from_hours(72));
    assert_eq!(late_retry(effect).await, (503, 2));
    let effect = Effect::keyed(Duration::from_hours(20));
    assert_eq!(late_retry(effect).await, (409, 1));
}
