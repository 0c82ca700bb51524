//! "Batches" in docs/guides/handlers.md.

use std::{collections::BTreeMap, time::Duration};

use axum::{Json, http::StatusCode};
use idem::{prelude::*, testing::crash_test};

use super::keys;
use crate::{
    manual::recipes::providers::{ask, install},
    rig::{app, request},
};

handlers_of!("handlers");

async fn pay_out(payee: &str, cents: u64, key: ProviderKey) -> Result<Option<String>, Fault> {
    ask(payee, cents, key).await
}

#[tokio::test]
async fn a_declined_payee_is_reported_and_holds_up_nobody() {
    let payouts =
        BTreeMap::from([("anna".to_owned(), 100), ("ben".to_owned(), 200), ("cleo".to_owned(), 300)]);
    crash_test(keys().await, async |trial| {
        let payees = install(trial, ["anna", "ben", "cleo"], &["ben"]);
        let response = trial.send(&app(trial, &Json(payouts.clone()), pay_all), &request("{}")).await;
        assert_eq!(response.status(), 201);
        assert_eq!(response.body(), r#"{"anna":"anna_1","ben":null,"cleo":"cleo_1"}"#);
        assert_eq!(payees.map(|payee| payee.ledger().join(", ")), ["100", "", "300"]);
        Ok(())
    })
    .await;
}
