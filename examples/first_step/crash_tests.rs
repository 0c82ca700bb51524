//! `crash_test` fails the wrapped handler at every point. It passes the safe handler, and finds three mistakes.

use std::sync::Arc;

use async_trait::async_trait;
use axum::{Router, handler::Handler, middleware::from_fn, routing::post};
use idem::{
    http::Extractors,
    prelude::*,
    testing::{Harness as _, Provider, SqliteHarness, Trial, crash_test},
};

use crate::{
    bank::Bank,
    mistakes,
    shop::{self, Shop, UNIQUE_INDEX, User, authenticate, pay},
};

#[async_trait]
impl Bank for Provider {
    async fn charge(&self, key: &str, card: &str, cents: i64) -> Result<Option<String>, BoxError> {
        Ok(Some(self.call(key, format!("{cents} from the {card} card")).await?))
    }
}

async fn test<T: Extractors<Shop>>(handler: impl Handler<T, Shop>) {
    let pay_deposit = async |trial: &Trial<SqliteHarness>| {
        let bank = trial.provider("bank");
        let shop = Shop::open(Arc::new(bank.clone()), UNIQUE_INDEX).await?;
        let idem =
            Idempotency::new(trial.engine(), |request| Scope::new(request.extensions.get::<User>()?.id).ok());
        let router = Router::new().route("/payments", post(idem.repeatable(handler.clone())));
        let router = router.route_layer(from_fn(authenticate)).with_state(shop.clone());

        let mut request = shop::request("deposit")?;
        request.headers_mut().insert("idempotency-key", "key-1".parse()?);
        assert_eq!(trial.send(&router, &request).await.status(), 201);
        assert_eq!((bank.ledger().len(), shop.bookings().await?), (1, 1));
        Ok::<_, BoxError>(())
    };
    assert!(crash_test(SqliteHarness::start().await, pay_deposit).await > 0);
}

#[tokio::test]
async fn the_safe_handler_passes() {
    test(pay).await;
}

#[tokio::test]
#[should_panic(expected = "twice")]
async fn a_random_key_fails() {
    test(mistakes::random_key).await;
}

#[tokio::test]
#[should_panic(expected = "twice")]
async fn a_key_that_counts_fails() {
    test(mistakes::counting_key).await;
}

#[tokio::test]
#[should_panic(expected = "409")]
async fn a_4xx_for_a_paid_payment_fails() {
    test(mistakes::already_paid).await;
}
