//! The four tests that tell whether a handler is safe to run again. They run without idem.

use std::sync::Arc;

use axum::{
    Router,
    middleware::from_fn,
    routing::{MethodRouter, post},
};
use idem::BoxError;
use tower::ServiceExt as _;

use crate::{
    bank::FakeBank,
    mistakes,
    shop::{self, Shop, UNIQUE_INDEX, authenticate, pay},
};

/// A new shop with the handler under test.
struct Trial {
    router: Router,
    shop: Shop,
    bank: Arc<FakeBank>,
}

impl Trial {
    async fn new(handler: MethodRouter<Shop>, index: &'static str) -> Result<Self, BoxError> {
        let bank = Arc::new(FakeBank::default());
        let shop = Shop::open(Arc::<FakeBank>::clone(&bank), index).await?;
        let router = Router::new().route("/payments", handler).route_layer(from_fn(authenticate));
        Ok(Self { router: router.with_state(shop.clone()), shop, bank })
    }

    /// Returns whether the response is a success.
    async fn pay(&self, payment: &str) -> Result<bool, BoxError> {
        Ok(self.router.clone().oneshot(shop::request(payment)?).await?.status().is_success())
    }

    async fn has_charged_and_booked(&self, payments: u8) -> Result<bool, BoxError> {
        let charges = self.bank.charges().await.len();
        Ok(charges == usize::from(payments) && self.shop.bookings().await? == i64::from(payments))
    }
}

async fn same_request_twice(trial: Trial) -> Result<bool, BoxError> {
    trial.pay("deposit").await?;
    let has_succeeded = trial.pay("deposit").await?;
    Ok(has_succeeded && trial.has_charged_and_booked(1).await?)
}

async fn lost_reply(trial: Trial) -> Result<bool, BoxError> {
    trial.bank.lose_next_reply().await;
    trial.pay("deposit").await?;
    let has_succeeded = trial.pay("deposit").await?;
    Ok(has_succeeded && trial.has_charged_and_booked(1).await?)
}

async fn webhook_before_the_retry(trial: Trial) -> Result<bool, BoxError> {
    trial.bank.lose_next_reply().await;
    trial.pay("deposit").await?;
    for charge in trial.bank.charges().await {
        trial.shop.book(&charge, "o1").await?;
    }
    let has_succeeded = trial.pay("deposit").await?;
    Ok(has_succeeded && trial.has_charged_and_booked(1).await?)
}

async fn second_payment_and_second_card(trial: Trial) -> Result<bool, BoxError> {
    for payment in ["deposit", "balance", "first card", "second card"] {
        trial.pay(payment).await?;
    }
    trial.has_charged_and_booked(3).await
}

/// Returns the numbers of the tests that the handler fails.
async fn failures(handler: &MethodRouter<Shop>, index: &'static str) -> Result<Vec<u8>, BoxError> {
    let trial = || Trial::new(handler.clone(), index);
    let passes = [
        same_request_twice(trial().await?).await?,
        lost_reply(trial().await?).await?,
        webhook_before_the_retry(trial().await?).await?,
        second_payment_and_second_card(trial().await?).await?,
    ];
    Ok((1..).zip(passes).filter(|(_, has_passed)| !has_passed).map(|(number, _)| number).collect())
}

pub(crate) async fn judge_all_handlers() -> Result<(), BoxError> {
    println!("The tests that each handler fails, without idem:");
    let handlers: [(&str, MethodRouter<Shop>, &str, &[u8]); 6] = [
        ("the payment's id as the key", post(pay), UNIQUE_INDEX, &[]),
        ("a random key", post(mistakes::random_key), UNIQUE_INDEX, &[1, 2, 3]),
        ("a key that counts", post(mistakes::counting_key), UNIQUE_INDEX, &[1, 3, 4]),
        ("the order's id as the key", post(mistakes::order_key), UNIQUE_INDEX, &[4]),
        ("no unique index", post(pay), "", &[1, 3]),
        ("409 for a paid payment", post(mistakes::already_paid), UNIQUE_INDEX, &[1, 3]),
    ];
    for (name, handler, index, expected) in handlers {
        let failed = failures(&handler, index).await?;
        println!("  {name:<28} {failed:?}");
        assert_eq!(failed, expected, "{name}");
    }
    Ok(())
}
