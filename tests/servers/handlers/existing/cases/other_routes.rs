//! Code that is not converted, and that touches an order while a converted handler has reserved it.
//!
//! Each story runs twice. Code that ignores the reservation does what the shop never did before its conversion.

use idem::engine::data_layer::WriteId;

use super::{
    Bank as _, Refund,
    mishaps::Mishap,
    old_clients::{state, with_invoice},
    rig::{Rig, payment, refund, send},
};

const PRICE: u32 = 500;

/// It changes no row while a payment of the invoice may be under way.
const WAIVE_INVOICE: &str = "DELETE FROM invoices WHERE id = $1 AND holder IS NULL AND NOT is_paid";

async fn with_order() -> Rig {
    let rig = Rig::new().await;
    rig.tables.add_order().await;
    rig
}

async fn unrefunded(rig: &Rig) -> u32 {
    let booked = rig.tables.number("SELECT CAST(coalesce(sum(cents), 0) AS bigint) FROM refunds").await;
    PRICE - u32::try_from(booked).unwrap()
}

/// An administrator cancels the order, which refunds the rest of its price under a key of the order.
async fn cancel_order(rig: &Rig, respects_reservation: bool) -> u16 {
    let repository = &*rig.app.repository;
    let rest = Refund { order: "o1".to_owned(), cents: unrefunded(rig).await };
    if rest.cents == 0 {
        return 204;
    }
    // Its own earlier reservation does not refuse its retry.
    if respects_reservation
        && repository.reserve_refund(WriteId::without_operation("o1 cancel"), &rest).await.is_err()
        && repository.recall("o1 cancel").await.unwrap().is_none()
    {
        return 409;
    }
    let Ok(id) = rig.bank.refund("cancel-o1".to_owned(), "ch_1", rest.cents).await else { return 502 };
    let id = id.unwrap();
    repository.book_refund(WriteId::without_operation(format!("{id} book refund")), &rest, &id).await.unwrap();
    204
}

/// The bank's event `charge.refunded`. It books a refund that somebody has made in the bank's dashboard.
async fn refunded_webhook(rig: &Rig, respects_reservation: bool) -> u16 {
    let is_reserved = "SELECT count(*) FROM orders
        WHERE refundable + (SELECT coalesce(sum(cents), 0) FROM refunds WHERE order_id = orders.id) < 500";
    if respects_reservation && rig.tables.number(is_reserved).await > 0 {
        return 503;
    }
    let book = "INSERT INTO refunds SELECT 'py_0', 'o1', 200
        WHERE NOT EXISTS (SELECT 1 FROM refunds WHERE id = 'py_0')";
    rig.tables.run(book).await;
    200
}

#[tokio::test]
async fn a_cancel_after_the_lost_reply_of_a_refund_refunds_nothing_more() {
    for (respects_reservation, status, refunds) in [(true, 409, &[-500][..]), (false, 204, &[-500, -500])] {
        let rig = with_order().await;
        rig.plan("after refund", Mishap::Error);
        assert_eq!(rig.send(refund("refund-1", PRICE)).await.0, 503);
        assert_eq!(cancel_order(&rig, respects_reservation).await, status);
        rig.work().await;
        assert_eq!(rig.bank.payments(), refunds);
    }
}

#[tokio::test]
async fn the_reservation_of_a_cancel_holds_back_a_refund_but_not_its_own_retry() {
    let rig = with_order().await;
    rig.plan("after refund", Mishap::Error);
    assert_eq!(cancel_order(&rig, true).await, 502);
    assert_eq!(rig.send(refund("refund-1", 200)).await.0, 422);
    assert_eq!(cancel_order(&rig, true).await, 204);
    assert_eq!((rig.bank.payments(), rig.tables.refunds().await), (vec![-500], (1, 0)));
}

#[tokio::test]
async fn an_invoice_is_not_waived_while_the_worker_may_charge_it() {
    for (statement, waived) in [(WAIVE_INVOICE, 0), ("DELETE FROM invoices WHERE id = $1", 1)] {
        let rig = with_invoice().await;
        rig.plan("before charge", Mishap::Error);
        assert_eq!(rig.send(payment(Some("payment-1"))).await.0, 503);
        let waive = sqlx::query(statement).bind("i1").execute(&rig.tables.pool).await.unwrap();
        assert_eq!(waive.rows_affected(), waived);
        rig.work().await;
        assert_eq!(rig.bank.payments(), [900]);
    }

    // After a decline, the invoice is free again.
    let rig = with_invoice().await;
    rig.plan("before charge", Mishap::Refusal);
    assert_eq!(rig.send(payment(Some("payment-1"))).await.0, 402);
    assert_eq!(state(&rig).await, "0 charged, free, 0 booked");
    let waive = sqlx::query(WAIVE_INVOICE).bind("i1").execute(&rig.tables.pool).await.unwrap();
    assert_eq!(waive.rows_affected(), 1);
}

#[tokio::test]
async fn a_webhook_that_comes_before_the_reply_books_no_second_row() {
    for (respects_reservation, status, rows) in [(true, 503, 1), (false, 200, 2)] {
        let rig = with_order().await;
        let stalled = rig.stall("after refund");
        let request = tokio::spawn(send(rig.router(), refund("refund-1", 200)));
        stalled.wait().await;
        assert_eq!(refunded_webhook(&rig, respects_reservation).await, status);
        stalled.wait().await;
        assert_eq!(request.await.unwrap().0, 201);
        assert_eq!(refunded_webhook(&rig, respects_reservation).await, 200, "the bank sends it again");
        assert_eq!((rig.bank.payments(), rig.tables.refunds().await.0), (vec![-200], rows));
    }
}
