//! Each order ends without a person, whenever its webhooks come.

use std::time::Duration;

use futures_util::future::join_all;

use super::{
    deadline::{DEADLINE, LAST_ROUND, deadline},
    mock::signed,
    remote::{Payment, Provider as _, Status},
    shop::{DAY, HOUR, RELEASED, RESERVED, SESSION, SHIPPED, Shop, checkout, order, send},
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Customer {
    PaysByCard,
    PaysWithSecondCard,
    Leaves,
    LeavesAfterDecline,
    Debit { succeeds: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Events {
    Prompt,
    Twice,
    /// After the order has ended.
    Late,
    /// Together, and the newest first.
    OutOfOrder,
    Never,
}

async fn play(customer: Customer, events: Events) -> String {
    let shop = Shop::with_session().await;
    let deliver = async || {
        if matches!(events, Events::Prompt | Events::Twice) {
            let new = shop.mock.take_events().await.unwrap();
            shop.deliver(new.clone()).await;
            shop.deliver(new.into_iter().filter(|_| events == Events::Twice)).await;
        }
    };
    let tries: &[Payment] = match customer {
        Customer::PaysByCard => &[Payment::Succeeded],
        Customer::PaysWithSecondCard => &[Payment::Failed, Payment::Succeeded],
        Customer::Leaves => &[],
        Customer::LeavesAfterDecline => &[Payment::Failed],
        Customer::Debit { .. } => &[Payment::Processing],
    };
    for payment in tries {
        assert!(shop.mock.pay(SESSION, *payment).await);
        deliver().await;
    }
    if let Customer::Debit { succeeds } = customer {
        for time in [HOUR, DAY, DAY] {
            shop.wait(time).await;
            assert_eq!(shop.books().await, RESERVED, "the money may still come");
        }
        shop.mock.end_debit(SESSION, succeeds).await;
        deliver().await;
    }
    if events == Events::OutOfOrder {
        shop.deliver(shop.mock.take_events().await.unwrap().into_iter().rev()).await;
    }

    shop.wait(Duration::ZERO).await;
    let has_left = matches!(customer, Customer::Leaves | Customer::LeavesAfterDecline);
    let needs_deadline = has_left || matches!(events, Events::Late | Events::Never);
    assert_eq!(shop.books().await == RESERVED, needs_deadline, "{customer:?} {events:?}");

    shop.wait(DAY).await;
    if events != Events::Never {
        shop.deliver(shop.mock.take_events().await.unwrap()).await;
    }
    assert!(!shop.mock.pay(SESSION, Payment::Succeeded).await, "the page is closed");
    assert_eq!(shop.wait(DAY).await, 0, "no job is left");
    shop.books().await
}

#[tokio::test]
async fn an_order_ends_if_its_events_come_twice_late_out_of_order_or_never() {
    for (customer, expected) in [
        (Customer::PaysByCard, SHIPPED),
        (Customer::PaysWithSecondCard, SHIPPED),
        (Customer::Leaves, RELEASED),
        (Customer::LeavesAfterDecline, RELEASED),
        (Customer::Debit { succeeds: true }, SHIPPED),
        (Customer::Debit { succeeds: false }, RELEASED),
    ] {
        for events in [Events::Prompt, Events::Twice, Events::Late, Events::OutOfOrder, Events::Never] {
            assert_eq!(play(customer, events).await, expected, "{customer:?} {events:?}");
        }
    }
}

#[tokio::test]
async fn after_an_early_event_the_deadline_ends_the_order() {
    for (payment, expected) in [(None, RELEASED), (Some(Payment::Succeeded), SHIPPED)] {
        let shop = Shop::open().await;
        shop.mock.0.lock().await.loses_next_reply = true;
        assert_eq!(send(&shop.router, checkout("cart-1")).await, 503);
        match payment {
            Some(payment) => assert!(shop.mock.pay(SESSION, payment).await),
            None => shop.mock.expire(SESSION).await.unwrap(),
        }
        shop.deliver(shop.mock.take_events().await.unwrap()).await;
        assert_eq!(shop.books().await, RESERVED);
        for _ in 0..2 {
            shop.wait(HOUR).await;
        }
        assert_eq!(shop.books().await, expected);
    }
}

#[tokio::test]
async fn an_event_after_a_declined_card_releases_nothing() {
    let shop = Shop::with_session().await;
    assert!(shop.mock.pay(SESSION, Payment::Failed).await);
    shop.deliver([event_about(SESSION)]).await;
    assert_eq!(shop.books().await, RESERVED);
    assert_eq!(send(&shop.router, checkout("cart-2")).await, 422);
}

#[tokio::test]
async fn events_and_the_deadline_at_once_return_one_unit_or_ship_one() {
    for (succeeds, expected) in [(false, RELEASED), (true, SHIPPED)] {
        let shop = Shop::with_session().await;
        shop.mock.pay(SESSION, Payment::Processing).await;
        shop.mock.end_debit(SESSION, succeeds).await;
        let events = shop.mock.take_events().await.unwrap();
        let job = DEADLINE.job(&idem::Engine::new(shop.app.store.clone()), shop.app.clone(), deadline);
        let due = (order(&shop.app).await, 0);
        let deliveries = join_all((0..4).map(|_| shop.deliver(events.clone())));
        tokio::join!(job.run(due.clone(), due.clone()), deliveries).0.unwrap();
        shop.wait(HOUR).await;
        assert_eq!(shop.books().await, expected);
    }
}

#[tokio::test]
async fn forged_and_foreign_events_change_nothing() {
    let shop = Shop::with_session().await;
    shop.mock.pay(SESSION, Payment::Succeeded).await;
    let mut forged = shop.mock.take_events().await.unwrap().remove(0);
    forged.body_mut().push(' ');
    assert_eq!(send(&shop.router, forged).await, 401);
    let balance = signed(r#"{"data": {"object": {"object": "balance"}}}"#.to_owned()).unwrap();
    shop.deliver([event_about("cs_other"), event_about("po_1"), balance]).await;
    assert_eq!(shop.books().await, RESERVED);
}

#[tokio::test]
async fn a_complete_session_without_a_payment_fails_its_first_deadline() {
    let shop = Shop::with_session().await;
    shop.mock.0.lock().await.sessions.get_mut(SESSION).unwrap().status = Status::Complete;
    assert_eq!((shop.wait(HOUR).await, &*shop.books().await), (0, RESERVED));
}

#[tokio::test]
async fn a_debit_that_outlasts_the_last_round_is_a_dead_letter_and_keeps_its_unit() {
    let shop = Shop::with_session().await;
    shop.mock.pay(SESSION, Payment::Processing).await;
    for _ in 0..LAST_ROUND {
        assert_eq!(shop.wait(DAY).await, 1);
    }
    let dead = "SELECT count(*) FROM idempotency_key_outbox WHERE dead_at IS NOT NULL";
    for _ in 0..20 {
        assert_eq!(shop.wait(DAY).await, 0);
    }
    assert_eq!(sqlx::query_scalar::<_, i64>(dead).fetch_one(shop.app.store.pool()).await.unwrap(), 1);
    assert_eq!(shop.books().await, RESERVED);

    shop.mock.end_debit(SESSION, true).await;
    shop.deliver(shop.mock.take_events().await.unwrap()).await;
    shop.wait(HOUR).await;
    assert_eq!(shop.books().await, SHIPPED);
}

#[tokio::test]
async fn an_event_in_the_shape_of_stripe_books_its_order() {
    let shop = Shop::with_session().await;
    shop.mock.pay(SESSION, Payment::Succeeded).await;
    shop.deliver([event_about(SESSION)]).await;
    assert_eq!(shop.books().await, "paid, 0 in stock");
}

#[tokio::test]
async fn an_expired_session_releases_no_order_whose_money_has_come_or_may_come() {
    for (payment, expected) in [(Payment::Succeeded, "paid, 0 in stock"), (Payment::Processing, RESERVED)] {
        let shop = Shop::with_session().await;
        shop.mock.pay(SESSION, payment).await;
        shop.mock.0.lock().await.sessions.get_mut(SESSION).unwrap().status = Status::Expired;
        shop.deliver(shop.mock.take_events().await.unwrap()).await;
        assert_eq!(shop.books().await, expected);
    }
}

#[tokio::test]
async fn a_paid_order_has_the_id_by_which_an_export_lists_its_payment() {
    let shop = Shop::with_session().await;
    shop.mock.pay(SESSION, Payment::Succeeded).await;
    shop.deliver([event_about(SESSION)]).await;
    let paid = sqlx::query_scalar::<_, String>("SELECT payment FROM orders WHERE state = 'paid'");
    assert_eq!(paid.fetch_all(shop.app.store.pool()).await.unwrap(), ["pi_1"]);
}

#[tokio::test]
async fn a_session_that_is_found_after_its_end_has_no_page_and_returns_its_unit() {
    let shop = Shop::open().await;
    shop.mock.0.lock().await.loses_next_reply = true;
    assert_eq!(send(&shop.router, checkout("cart-1")).await, 503);
    shop.mock.expire(SESSION).await.unwrap();
    for time in [DAY, HOUR, HOUR] {
        shop.wait(time).await;
    }
    assert_eq!((send(&shop.router, checkout("cart-1")).await, &*shop.books().await), (410, RELEASED));
}

fn event_about(id: &str) -> http::Request<String> {
    signed(serde_json::json!({ "data": { "object": { "id": id } } }).to_string()).unwrap()
}
