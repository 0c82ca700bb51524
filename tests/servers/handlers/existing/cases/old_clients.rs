//! Old and new clients pay one invoice, as `docs/guides/old-clients.md` describes.

use std::time::Duration;

use axum::{Router, middleware::from_fn_with_state, routing::post};
use futures_util::future::join_all;

use super::{
    Bank as _, authenticate,
    crashes::{Victim, kill_at},
    mishaps::Mishap,
    old_pay_invoice, old_restock,
    rig::{DAY, Rig, payment, restock, send, without_key},
    settle_old_holds,
};

const OLD: Option<&str> = None;
const NEW: Option<&str> = Some("payment-1");
const ANOTHER_NEW: Option<&str> = Some("payment-2");

pub(super) async fn with_invoice() -> Rig {
    let rig = Rig::new().await;
    rig.tables.add_invoice().await;
    rig
}

async fn pay(rig: &Rig, key: Option<&str>) -> u16 {
    rig.send(payment(key)).await.0
}

/// Returns the number of charges at the bank, the invoice's holder, and the number of bookings.
pub(super) async fn state(rig: &Rig) -> String {
    format!("{} charged, {}", rig.books().await.0.len(), rig.tables.invoice().await)
}

pub(super) async fn operator_settles(rig: &Rig) {
    settle_old_holds(&rig.app, async |_, key| Ok(rig.bank.find(&key))).await.unwrap();
}

#[tokio::test]
async fn whoever_pays_first_books_the_invoice_and_the_other_is_refused() {
    for (first, second, holder) in [(OLD, NEW, "old"), (NEW, OLD, "idem")] {
        let rig = with_invoice().await;
        assert_eq!(pay(&rig, first).await, 201);
        assert_eq!([pay(&rig, second).await, pay(&rig, OLD).await], [422, 422]);
        assert_eq!(state(&rig).await, format!("1 charged, {holder}, 1 booked"));
    }
}

#[tokio::test]
async fn whoever_is_declined_releases_the_invoice_for_the_next_client() {
    for (first, second, holder) in [(OLD, NEW, "idem"), (NEW, OLD, "old"), (OLD, OLD, "old")] {
        let rig = with_invoice().await;
        rig.plan("before charge", Mishap::Refusal);
        assert_eq!(pay(&rig, first).await, 402);
        assert_eq!(state(&rig).await, "0 charged, free, 0 booked");
        assert_eq!(pay(&rig, second).await, 201);
        assert_eq!(state(&rig).await, format!("1 charged, {holder}, 1 booked"));
    }
}

#[tokio::test]
async fn during_a_payment_the_other_kind_of_client_is_refused_and_the_holder_books() {
    for (first, second, holder) in [(OLD, NEW, "old"), (NEW, OLD, "idem")] {
        for point in ["after reserve_invoice", "after charge", "after book_invoice"] {
            let rig = with_invoice().await;
            let stalled = rig.stall(point);
            let first = tokio::spawn(send(rig.router(), payment(first)));
            stalled.wait().await;
            assert_eq!(pay(&rig, second).await, 422, "{point}");
            stalled.wait().await;
            assert_eq!(first.await.unwrap().0, 201, "{point}");
            assert_eq!(state(&rig).await, format!("1 charged, {holder}, 1 booked"), "{point}");
        }
    }
}

#[tokio::test]
async fn an_old_clients_retry_overtakes_its_first_request_and_books_their_one_charge() {
    for point in ["after reserve_invoice", "after charge"] {
        let rig = with_invoice().await;
        let stalled = rig.stall(point);
        let first = tokio::spawn(send(rig.router(), payment(OLD)));
        stalled.wait().await;
        let retry = rig.send(payment(OLD)).await;
        assert_eq!((retry.0, &*rig.tables.invoice().await), (201, "old, 1 booked"), "{point}");
        stalled.wait().await;
        assert_eq!(first.await.unwrap(), retry, "{point}");
        assert_eq!(state(&rig).await, "1 charged, old, 1 booked", "{point}");
    }
}

#[tokio::test]
async fn of_many_clients_at_once_one_kind_charges_and_books() {
    let rig = with_invoice().await;
    let until_final = async |key| loop {
        let status = pay(&rig, key).await;
        if status < 500 {
            return status;
        }
    };
    let statuses = join_all([OLD, NEW, OLD, ANOTHER_NEW, OLD].map(until_final)).await;
    assert!(statuses.contains(&201) && statuses.iter().all(|it| [201, 422].contains(it)), "{statuses:?}");
    let state = state(&rig).await;
    assert!(["1 charged, old, 1 booked", "1 charged, idem, 1 booked"].contains(&&*state), "{state}");
}

#[tokio::test]
async fn a_late_decline_of_the_old_code_does_not_release_a_newer_reservation() {
    let rig = with_invoice().await;
    let stalled = rig.stall("after reserve_invoice");
    let slow = tokio::spawn(send(rig.router(), payment(OLD)));
    stalled.wait().await;
    rig.plan("before charge", Mishap::Refusal);
    assert_eq!(pay(&rig, OLD).await, 402);
    rig.plan("after charge", Mishap::Error);
    assert_eq!(pay(&rig, NEW).await, 503);

    stalled.wait().await;
    assert_eq!(slow.await.unwrap().0, 402);
    assert_eq!(pay(&rig, OLD).await, 422);
    rig.work().await;
    assert_eq!(state(&rig).await, "1 charged, idem, 1 booked");
}

async fn killed(key: Option<&str>, point: &str, is_declined: bool) -> Rig {
    let rig = with_invoice().await;
    kill_at(&rig, point, Victim::Payment { key: key.map(str::to_owned), is_declined }).await;
    rig
}

#[tokio::test]
async fn after_a_kill_of_the_new_handler_the_worker_books_or_releases() {
    for (point, is_declined, expected) in [
        ("after reserve_invoice", false, "1 charged, idem, 1 booked"),
        ("after charge", false, "1 charged, idem, 1 booked"),
        ("after book_invoice", false, "1 charged, idem, 1 booked"),
        ("after charge", true, "0 charged, free, 0 booked"),
    ] {
        let rig = killed(NEW, point, is_declined).await;
        assert_eq!(pay(&rig, OLD).await, 422, "{point}");
        rig.work().await;
        assert_eq!(state(&rig).await, expected, "{point}");
    }

    // The worker repeats the release, and leaves the old client's newer reservation alone.
    let rig = killed(NEW, "after release_invoice", true).await;
    rig.plan("after charge", Mishap::Error);
    assert_eq!(pay(&rig, OLD).await, 502);
    rig.work().await;
    assert_eq!(pay(&rig, NEW).await, 402);
    assert_eq!(state(&rig).await, "1 charged, old, 0 booked");
}

#[tokio::test]
async fn after_a_kill_of_the_old_handler_its_clients_retry_books_or_releases() {
    for (point, is_declined, status, expected) in [
        ("after reserve_invoice", false, 201, "1 charged, old, 1 booked"),
        ("after charge", false, 201, "1 charged, old, 1 booked"),
        ("after book_invoice", false, 422, "1 charged, old, 1 booked"),
        ("after charge", true, 402, "0 charged, free, 0 booked"),
    ] {
        let rig = killed(OLD, point, is_declined).await;
        let before = state(&rig).await;
        rig.work().await;
        assert_eq!(pay(&rig, NEW).await, 422, "{point}");
        assert_eq!(state(&rig).await, before, "neither the worker nor a new client finishes it");
        assert_eq!(pay(&rig, OLD).await, status, "{point}");
        assert_eq!(state(&rig).await, expected, "{point}");
    }

    let rig = killed(OLD, "after release_invoice", true).await;
    assert_eq!(pay(&rig, NEW).await, 201);
    assert_eq!(state(&rig).await, "1 charged, idem, 1 booked");
}

#[tokio::test]
async fn if_the_old_client_has_left_only_an_operator_books_or_releases() {
    for (point, is_declined, expected, next) in [
        ("after reserve_invoice", false, "0 charged, free, 0 booked", 201),
        ("after charge", false, "1 charged, old, 1 booked", 422),
        ("after charge", true, "0 charged, free, 0 booked", 201),
    ] {
        let rig = killed(OLD, point, is_declined).await;
        let before = state(&rig).await;
        rig.elapse(Duration::from_hours(5)).await;
        operator_settles(&rig).await;
        assert_eq!(state(&rig).await, before, "a last call may still be on its way");

        rig.elapse(DAY).await;
        rig.work().await;
        assert_eq!([pay(&rig, OLD).await, pay(&rig, NEW).await], [422, 422], "time alone releases nothing");
        settle_old_holds(&rig.app, async |_, _| Err("the search is down".into())).await.unwrap_err();
        assert_eq!(state(&rig).await, before, "{point}");

        operator_settles(&rig).await;
        assert_eq!(state(&rig).await, expected, "{point}");
        assert_eq!(pay(&rig, ANOTHER_NEW).await, next, "{point}");
        assert_eq!(rig.books().await.0, [900], "{point}");
    }
}

/// The release before any change reserves nothing. Its process dies before it books.
async fn original_release_charges(rig: &Rig) {
    rig.bank.charge("invoice-i1".to_owned(), 900).await.unwrap();
}

/// `$1` is the invoice, and `$2` the time of its charge in seconds.
const RESERVE_CHARGED: &str = "UPDATE invoices SET holder = 'old', held_since = $2 WHERE id = $1 AND NOT is_paid";

pub(super) async fn reserve_charged(rig: &Rig) {
    rig.tables.run(&RESERVE_CHARGED.replace("$1", "'i1'").replace("$2", "0")).await;
}

/// The first deploy has the old handlers with their reservations, and no idem.
fn reserving_release(rig: &Rig) -> Router {
    Router::new()
        .route("/invoices/{id}/payment", post(old_pay_invoice))
        .route("/stock", post(old_restock))
        .route_layer(from_fn_with_state(rig.app.clone(), authenticate))
        .with_state(rig.app.clone())
}

#[tokio::test]
async fn the_deploys_in_their_order_charge_once() {
    // During the first deploy, both releases send the same provider key.
    let rig = with_invoice().await;
    original_release_charges(&rig).await;
    assert_eq!(send(reserving_release(&rig), payment(OLD)).await.0, 201);
    assert_eq!(state(&rig).await, "1 charged, old, 1 booked");

    // During the second deploy, each release resumes the other's reservation. Then clients send keys.
    for is_idem_first in [false, true] {
        let rig = with_invoice().await;
        let mut instances = [reserving_release(&rig), rig.router()];
        instances.rotate_left(is_idem_first.into());
        let [first, second] = instances;
        rig.plan("after charge", Mishap::Error);
        assert_eq!(send(first, payment(OLD)).await.0, 502);
        assert_eq!(send(second, payment(OLD)).await.0, 201);
        assert_eq!(pay(&rig, NEW).await, 422);
        assert_eq!(state(&rig).await, "1 charged, old, 1 booked");
    }

    // Before that, an operator reserves what the original release has left. Later the same operator books it.
    let rig = with_invoice().await;
    original_release_charges(&rig).await;
    reserve_charged(&rig).await;
    assert_eq!(pay(&rig, NEW).await, 422);
    rig.elapse(DAY).await;
    operator_settles(&rig).await;
    assert_eq!(state(&rig).await, "1 charged, old, 1 booked");
}

#[tokio::test]
async fn an_uncertain_invoice_keeps_no_other_from_being_booked() {
    let rig = killed(OLD, "after charge", false).await;
    for pending in ["a", "z"] {
        rig.tables.run(&format!("INSERT INTO invoices VALUES ('{pending}', 7, 100, 0, false, 'old', 0)")).await;
    }
    // Postgres now lists the charged invoice last.
    rig.tables.run("UPDATE invoices SET cents = cents WHERE id = 'i1'").await;
    rig.elapse(DAY).await;
    let find = async |invoice: &str, key: String| {
        if invoice == "i1" { Ok(rig.bank.find(&key)) } else { Err("pending".into()) }
    };
    let error = settle_old_holds(&rig.app, find).await.unwrap_err().to_string();
    assert!(error.contains("a: pending") && error.contains("z: pending"), "{error}");
    assert_eq!(rig.tables.number("SELECT count(*) FROM payments").await, 1);
    assert_eq!(rig.tables.number("SELECT count(*) FROM invoices WHERE holder = 'old'").await, 3);
}

#[tokio::test]
async fn a_key_that_comes_before_its_deploy_does_the_work_twice() {
    let rig = with_invoice().await;
    original_release_charges(&rig).await;
    assert_eq!(pay(&rig, NEW).await, 201);
    assert_eq!(state(&rig).await, "2 charged, idem, 1 booked");

    // An instance without idem ignores the key, as it does after a rollback.
    assert_eq!(send(reserving_release(&rig), restock()).await.1, "11");
    assert_eq!(rig.send(restock()).await.1, "21");
}

#[tokio::test]
async fn a_delivery_without_a_key_is_added_each_time_as_before() {
    let rig = Rig::new().await;
    for (request, units) in
        [(without_key(restock()), "11"), (without_key(restock()), "21"), (restock(), "31"), (restock(), "31")]
    {
        assert_eq!(rig.send(request).await, (200, units.to_owned()));
    }
}

#[tokio::test]
async fn a_refusal_of_an_old_clients_booking_is_an_error_and_its_retry_books() {
    let rig = with_invoice().await;
    rig.plan("before book_invoice", Mishap::Refusal);
    assert_eq!(pay(&rig, OLD).await, 500);
    assert_eq!(state(&rig).await, "1 charged, old, 0 booked");
    assert_eq!(pay(&rig, OLD).await, 201);
    assert_eq!(state(&rig).await, "1 charged, old, 1 booked");
}

#[tokio::test]
async fn an_empty_id_books_no_invoice_of_an_old_client_and_holds_back_no_other() {
    let rig = with_invoice().await;
    for invoice in ["a", "b", "z"] {
        rig.tables.run(&format!("INSERT INTO invoices VALUES ('{invoice}', 7, 100, 0, false, 'old', 0)")).await;
    }
    rig.elapse(DAY).await;
    let find = async |invoice: &str, _| Ok(Some(if invoice == "z" { "py_1" } else { "" }.to_owned()));
    let error = settle_old_holds(&rig.app, find).await.unwrap_err().to_string();
    assert!(error.contains("a: the charge's id is empty") && error.contains("b: the charge's"), "{error}");
    assert_eq!(rig.tables.number("SELECT count(*) FROM payments WHERE charge = 'py_1'").await, 1);
    assert_eq!(rig.tables.number("SELECT count(*) FROM invoices WHERE is_paid").await, 1);
}
