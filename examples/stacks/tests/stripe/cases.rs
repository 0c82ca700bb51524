//! Single orders of events that the thousand payments do not have.

use std::time::Duration;

use serde_json::json;
use stacks::stripe::Stripe;

use crate::{
    proxy::{Call, Fault, now, sign, text},
    world::{KEY, PAST_LEASE, SECRET, World, order, until},
};

/// Returns a world with a payment of 5,000 cents, its id, and the path for its refunds.
async fn paid() -> (World, String, String) {
    let world = World::new(true).await;
    let card = world.card("4242424242424242").await;
    let (status, body) = world.post("payment", "/payments", &order(5000, &card, "card")).await;
    assert_eq!(status, 201, "{body}");
    (world, text(&body["id"]), format!("/payments/{}/refunds", text(&body["id"])))
}

async fn until_it_has_ended_or_is_stopped(world: &World) {
    let open =
        "SELECT key FROM idempotency_key WHERE ended_at IS NULL AND recovery_point NOT LIKE '%idem:stopped%'";
    until(async || world.column(open).await.is_empty()).await;
}

async fn fail_three_times(world: &World, path: &str, cents: i64) {
    for _ in 0..3 {
        assert_eq!(world.post("refund", path, &json!(cents)).await.0, 503);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refund_that_stripe_carries_out_after_its_500_is_not_made_again() {
    let (mut world, intent, path) = paid().await;
    world.proxy.plan(Call::Refund, 100, &[Fault::FailBefore]);
    fail_three_times(&world, &path, 100).await;
    // Neither the worker nor the client may call with a new key.
    for looks in 1..=2 {
        world.restart(PAST_LEASE).await;
        until(async || world.proxy.counted("pages of refunds") >= looks).await;
        assert_eq!(world.post("refund", &path, &json!(100)).await.0, 503);
    }
    assert!(world.list("refunds").await.is_empty());

    let key = world.proxy.notes().failed_keys.iter().next().unwrap().clone();
    let form = [("payment_intent", intent.as_str()), ("amount", "100"), ("metadata[idem_key]", &key)];
    let late = world.at_fake("/v1/refunds", &form).await;
    world.restart(PAST_LEASE).await;
    world.until_the_worker_rests().await;
    assert_eq!(world.post("refund", &path, &json!(100)).await.1["id"], late["id"]);
    assert_eq!(world.list("refunds").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refund_that_never_arrived_is_made_after_the_window() {
    let (mut world, _, path) = paid().await;
    world.proxy.plan(Call::Refund, 100, &[Fault::LoseRequest; 3]);
    fail_three_times(&world, &path, 100).await;
    // No client comes back.
    world.restart(stacks::stripe::WINDOW + PAST_LEASE).await;
    until_it_has_ended_or_is_stopped(&world).await;
    assert_eq!((world.proxy.counted("pages of refunds"), world.list("refunds").await.len()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_equal_refund_is_not_taken_for_one_that_never_arrived() {
    let (mut world, _, path) = paid().await;
    // The reconciliation must not take this refund, which has the same payment and amount.
    assert_eq!(world.post("earlier", &path, &json!(100)).await.0, 201);
    world.proxy.plan(Call::Refund, 100, &[Fault::LoseRequest; 3]);
    fail_three_times(&world, &path, 100).await;
    // No client comes back.
    world.restart(stacks::stripe::WINDOW + PAST_LEASE).await;
    until_it_has_ended_or_is_stopped(&world).await;
    assert_eq!((world.proxy.counted("pages of refunds"), world.list("refunds").await.len()), (1, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_worker_confirms_no_intent_weeks_later() {
    let mut world = World::new(true).await;
    let card = world.card("4242424242424242").await;
    world.proxy.plan(Call::Confirm, 5000, &[Fault::Reject(429)]);
    assert_eq!(world.post("payment", "/payments", &order(5000, &card, "card")).await.0, 503);
    world.restart(Duration::from_hours(20 * 24)).await;
    until_it_has_ended_or_is_stopped(&world).await;
    assert_eq!(world.list("charges").await.len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_intent_that_is_given_up_cannot_be_paid_later() {
    let mut world = World::new(true).await;
    let body = order(5000, &world.card("4242424242424242").await, "card");
    world.proxy.plan(Call::Confirm, 5000, &[Fault::FailBefore, Fault::Reject(400)]);
    for _ in 0..3 {
        assert_eq!(world.post("payment", "/payments", &body).await.0, 503);
    }
    world.restart(PAST_LEASE).await;
    until_it_has_ended_or_is_stopped(&world).await;
    assert_eq!(world.post("payment", "/payments", &body).await.0, 402);
    assert_eq!(world.list("payment_intents").await[0]["status"], "canceled");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_whose_record_is_lost_finds_its_intent_again() {
    let world = World::new(true).await;
    let body = order(5000, &world.card("4242424242424242").await, "card");
    let first = world.post("payment", "/payments", &body).await;
    world.column("DELETE FROM idempotency_key RETURNING key").await;
    world.column("DELETE FROM payments RETURNING id").await;
    assert_eq!(world.post("payment", "/payments", &body).await, first);
    assert_eq!((first.0, world.list("payment_intents").await.len()), (201, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_fetch_does_not_overwrite_a_newer_status() {
    let (world, _, path) = paid().await;
    world.proxy.notes().shown.insert(100, "pending");
    let id = text(&world.post("refund", &path, &json!(100)).await.1["id"]);
    world.proxy.plan(Call::Fetch, 100, &[Fault::Overtake(Some("failed"))]);
    let event = json!({ "type": "refund.created", "data": { "object": { "id": id } } }).to_string();
    assert_eq!(world.proxy.send(event.as_bytes(), &sign(SECRET, now(), event.as_bytes())).await, 204);
    assert_eq!(world.rows().await[&id].1, "failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_time_of_a_charge_is_stored_for_the_audit() {
    let (world, intent, _) = paid().await;
    let charge = json!({ "id": "ch_1", "payment_intent": intent, "created": 1_796_115_600 });
    let event = json!({ "type": "charge.succeeded", "data": { "object": charge } }).to_string();
    assert_eq!(world.proxy.send(event.as_bytes(), &sign(SECRET, now(), event.as_bytes())).await, 204);
    let times = world.column("SELECT (charged_at AT TIME ZONE 'UTC')::text FROM statuses").await;
    assert_eq!(times, ["2026-12-01 09:00:00"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_are_refused() {
    let (world, intent, path) = paid().await;
    assert_eq!(world.post("a", "/payments", &order(100, "pm_missing", "card")).await.0, 422);
    assert_eq!(world.post("b", &path, &json!(-1)).await.0, 422);
    assert_eq!(world.post("c", "/payments/pi_of_another/refunds", &json!(1)).await.0, 404);

    let other = br#"{"type": "customer.created"}"#;
    assert_eq!(world.proxy.send(other, &sign(SECRET, now(), other)).await, 204);
    assert_eq!(world.proxy.send(other, &sign("whsec_wrong", now(), other)).await, 400);

    let stripe = Stripe::new(&world.proxy.url, KEY).unwrap();
    assert!(stripe.fetch_payment(&intent).await.is_ok());
    for id in [format!("../payment_intents/{intent}"), format!("{intent}#"), format!("{intent}?")] {
        assert!(stripe.fetch_payment(&id).await.is_err());
    }
    assert!(!format!("{stripe:?}").contains(KEY));
    assert!(Stripe::new(&world.proxy.url, "").is_err());
    assert!(Stripe::new("http://stripe.invalid", KEY).is_err()); // `new` sends nothing
}

#[tokio::test(flavor = "multi_thread")]
async fn refunds_at_stripe_stateful_mock() {
    let mut world = World::new(false).await;
    let form = [("amount", "5000"), ("currency", "eur"), ("source", "tok_visa")];
    let charge = text(&world.at_fake("/v1/charges", &form).await["id"]);
    for row in ["INSERT INTO payments VALUES ($1, '42')", "INSERT INTO statuses VALUES ($1, 'succeeded')"] {
        sqlx09::query(row).bind(&charge).execute(world.store.pool()).await.unwrap();
    }
    let path = format!("/payments/{charge}/refunds");

    // A lost refund is replayed, and so is a lost refusal of more than is left.
    for (cents, status, replay) in [(3000, 201, "replays of 200"), (2001, 422, "replays of 400")] {
        world.proxy.plan(Call::Refund, cents, &[Fault::LoseAnswer]);
        assert_eq!(world.post(&cents.to_string(), &path, &json!(cents)).await.0, 503);
        assert_eq!(world.post(&cents.to_string(), &path, &json!(cents)).await.0, status);
        assert_eq!(world.proxy.counted(replay), 1);
    }

    // The worker finds a refund among 100 earlier and 100 later ones, whichever way the list is sorted.
    let others = async |world: &World| {
        for _ in 0..100 {
            world.at_fake("/v1/refunds", &[("charge", &charge), ("amount", "1")]).await;
        }
    };
    // The mock sorts by whole seconds, and a tie could put ours on the first page.
    let next_second = async || {
        let second = now();
        until(async || now() > second).await;
    };
    others(&world).await;
    next_second().await;
    world.proxy.plan(Call::Refund, 1, &[Fault::LoseAnswer, Fault::Reject(400), Fault::Reject(400)]);
    fail_three_times(&world, &path, 1).await;
    next_second().await;
    others(&world).await;
    world.restart(PAST_LEASE).await;
    world.until_the_worker_rests().await;
    let (status, body) = world.post("refund", &path, &json!(1)).await;
    assert_eq!((status, world.proxy.counted("pages of refunds")), (201, 2));
    let refunds = world.list("refunds").await;
    let found = refunds.iter().find(|it| it["id"] == body["id"]).unwrap();
    assert!(found["amount"] == 1 && found["metadata"]["idem_key"].is_string());
    assert_eq!(refunds.len(), 202);
}
