//! "Give up a request" in docs/guides/worker.md. `.ci/docs` checks that the page quotes this file.

use std::{collections::BTreeSet, time::Duration};

use axum::{Json, Router, extract::State, http::StatusCode};
use idem::{prelude::*, testing::crash_test};

use super::{Store as SqliteStore, keys, with_tables};
use crate::{
    manual::recipes::providers::{ask, charge_card, install, refund_charge},
    rig::{idem, request},
};

async fn rent_a_server(
    mut op: Operation,
    State(store): State<SqliteStore>,
) -> Result<Reply<Json<String>>, Problem> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    let Some(charge) = op.effect("charge", keyed, async |key| charge_card(4000, key).await).await? else {
        return Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "Your card was declined."));
    };

    let create = EffectName::new("create").give_up_after(Duration::from_mins(5), &None);
    if let Some(server) = op.effect(create, keyed, async |key| create_server(key).await).await? {
        return Ok(op.complete((StatusCode::CREATED, Json(server))).await?);
    }

    let refund = op.effect("refund", keyed, async |key| refund_charge(&charge, key).await).await?;
    let mut tx = store.begin(op).await?;
    let message = if refund.is_some() {
        "No server is available. Your card was refunded."
    } else {
        let owe = sqlx::query("INSERT INTO refunds_owed (charge) VALUES ($1)");
        owe.bind(&charge).execute(&mut *tx).await?;
        "No server is available. Your refund is outstanding, and we will contact you."
    };
    Ok(tx.complete(Err(Problem::new(StatusCode::GONE, message))).await?)
}

async fn create_server(key: ProviderKey) -> Result<Option<String>, Fault> {
    ask("create", "a server", key).await
}

/// Returns the ways in which the trials have ended, after checking each against the providers and the rows.
async fn endings(declining: &[&str]) -> Vec<&'static str> {
    let mut endings = BTreeSet::new();
    crash_test(keys().await, async |trial| {
        let store = with_tables(trial.harness(), "CREATE TABLE refunds_owed (charge text)").await;
        let providers = install(trial, ["charge", "create", "refund"], declining);
        let mut service = Service::new(&trial.engine(), &store, store.clone());
        let route = service.route("POST /", idem(trial).resumable(rent_a_server));
        let app: Router = route.with_state(store.clone());
        trial.start(service);
        let response = trial.send(&app, &request("{}")).await;
        let body = str::from_utf8(response.body())?;
        let (ending, expected) = match response.status().as_u16() {
            201 => ("delivered", ["4000", "a server", "", ""]),
            402 => ("declined", ["", "", "", ""]),
            410 if body.contains("was refunded") => ("refunded", ["4000", "", "charge_1", ""]),
            410 if body.contains("is outstanding") => ("owed", ["4000", "", "", "charge_1"]),
            status => panic!("{status} {body}"),
        };
        let owed: Vec<String> =
            sqlx::query_scalar("SELECT charge FROM refunds_owed").fetch_all(store.pool()).await?;
        let [charged, created, refunded] = providers.map(|provider| provider.ledger());
        assert_eq!([charged, created, refunded, owed].map(|list| list.join(", ")), expected, "{ending}");
        endings.insert(ending);
        Ok(())
    })
    .await;
    Vec::from_iter(endings)
}

#[tokio::test]
async fn a_server_is_delivered_or_its_charge_is_refunded_at_the_deadline() {
    assert_eq!(endings(&[]).await, ["delivered", "refunded"]);
}

#[tokio::test]
async fn a_declined_card_gets_no_server() {
    assert_eq!(endings(&["charge"]).await, ["declined"]);
}

#[tokio::test]
async fn a_declined_server_is_refunded() {
    assert_eq!(endings(&["create"]).await, ["refunded"]);
}

#[tokio::test]
async fn a_declined_refund_is_booked_as_owed() {
    assert_eq!(endings(&["create", "refund"]).await, ["owed"]);
}
