//! Jobs that wait for their time.

use std::time::{Duration, SystemTime};

use idem::{
    KeyStatus,
    outbox::{BatchRequest, Cursor, Depth, Message, OutboxStore, Relay},
};
use idem_test_kit::name_of;
use idem_test_kit::{Mood, TestStore};

use crate::{
    fakes::Receiver,
    on_this_store,
    shop::{
        Shop,
        State::{Ended, Waits},
    },
};

on_this_store! {
    a_job_runs_at_its_time_and_a_time_in_the_past_means_now
    a_job_waits_only_from_its_time_on
    an_early_message_is_deferred_without_a_try
    an_early_message_is_no_dead_letter_after_the_death_of_a_relay
    only_a_delayed_job_is_deferred_after_a_jump_of_the_clock
    a_cancellation_outlasts_the_longest_delay
    a_delayed_job_has_no_order_key
}

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

async fn shops<S: TestStore>() -> [Shop<S>; 2] {
    [Shop::<S>::open().await, Shop::<S>::open().await.with_key()]
}

fn delayed(shop: &Shop<impl TestStore>, key: &str, cents: i64, by: Duration) -> Message {
    name_of(&shop.payout).message_at(key, cents, SystemTime::now() + by).unwrap()
}

async fn depth(shop: &Shop<impl TestStore>) -> Depth {
    OutboxStore::outbox_depth(&shop.store).await.unwrap()
}

async fn a_job_runs_at_its_time_and_a_time_in_the_past_means_now<S: TestStore>() {
    for shop in shops::<S>().await {
        shop.emit(delayed(&shop, "in a week", 7, 7 * DAY)).await;
        shop.emit(name_of(&shop.payout).message_at("yesterday", 1, SystemTime::now() - DAY).unwrap()).await;
        shop.emit(name_of(&shop.payout).message_at("before 1970", 2, SystemTime::UNIX_EPOCH - DAY).unwrap())
            .await;
        assert!(depth(&shop).await.oldest < HOUR);

        let relay = Relay::new(shop.store.clone(), Receiver::default()).job(&shop.payout);
        assert_eq!(relay.pass().await.unwrap().claimed, 2);
        shop.elapse(6 * DAY + 23 * HOUR).await;
        assert_eq!((relay.pass().await.unwrap().claimed, shop.booked().await), (0, vec![1, 2]));
        shop.elapse(HOUR).await;
        assert_eq!((relay.pass().await.unwrap().published, shop.booked().await), (1, vec![1, 2, 7]));
    }
}

async fn a_job_waits_only_from_its_time_on<S: TestStore>() {
    for shop in shops::<S>().await {
        shop.emit(delayed(&shop, "k", 1, 7 * DAY)).await;
        shop.elapse(6 * DAY + 23 * HOUR).await;
        assert_eq!(depth(&shop).await, Depth { waiting: 0, dead: 0, oldest: Duration::ZERO });

        shop.elapse(2 * HOUR).await;
        shop.bank.books().mood = Mood::Refuses;
        assert_eq!(shop.relay().pass().await.unwrap().failed, 1);
        let Depth { waiting, oldest, .. } = depth(&shop).await;
        assert!(waiting == 1 && (HOUR..2 * HOUR).contains(&oldest), "{waiting}, {oldest:?}");
    }
}

async fn an_early_message_is_deferred_without_a_try<S: TestStore>() {
    for shop in shops::<S>().await {
        let id = shop.emit(delayed(&shop, "k", 1, 7 * DAY)).await;
        let relay = shop.relay().max_tries(1);
        for _ in 0..3 {
            shop.elapse(2 * DAY).await;
            assert_eq!(OutboxStore::emit_again(&shop.store, &[id]).await.unwrap(), 1);
            let report = relay.pass().await.unwrap();
            assert_eq!((report.claimed, report.given_back, report.failed, report.lost), (1, 1, 0, 0));
            assert_eq!((shop.states().await, depth(&shop).await.waiting), (vec![Waits { tries: 0 }], 0));
        }
        shop.elapse(23 * HOUR).await;
        assert_eq!((relay.pass().await.unwrap().claimed, shop.bank.books().calls), (0, 0));
        shop.elapse(2 * HOUR).await;
        relay.pass().await.unwrap();
        assert_eq!((shop.states().await, shop.booked().await), (vec![Ended], vec![1]));
    }
}

async fn an_early_message_is_no_dead_letter_after_the_death_of_a_relay<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let id = shop.emit(delayed(&shop, "k", 1, DAY)).await;
    OutboxStore::emit_again(&shop.store, &[id]).await.unwrap();
    let request = BatchRequest::new(1, HOUR);
    assert!(shop.store.claim_messages(&request, &mut Cursor::default()).await.unwrap().is_some());
    shop.elapse(2 * HOUR).await;
    assert_eq!(shop.relay().max_tries(1).pass().await.unwrap().given_back, 1);
    assert_eq!(shop.states().await, [Waits { tries: 1 }]);
}

/// After the clock has jumped back, every message seems to come from the future.
async fn only_a_delayed_job_is_deferred_after_a_jump_of_the_clock<S: TestStore>() {
    for shop in shops::<S>().await {
        shop.queue("now", 1).await;
        shop.emit(Message::json("order.paid", "").unwrap()).await;
        shop.emit(delayed(&shop, "later", 2, DAY)).await;
        let jump =
            "UPDATE idempotency_key_outbox SET due_at = (SELECT min(due_at) FROM idempotency_key_outbox),
            created_at = (SELECT max(created_at) FROM idempotency_key_outbox)";
        shop.store.execute(jump).await;
        Relay::new(shop.store.clone(), Receiver::default()).job(&shop.payout).pass().await.unwrap();
        assert_eq!(shop.states().await, [Ended, Ended, Waits { tries: 0 }]);
    }
}

async fn a_cancellation_outlasts_the_longest_delay<S: TestStore>() {
    for shop in shops::<S>().await {
        shop.emit(delayed(&shop, "moved", 1, 15 * DAY)).await;
        assert_eq!(shop.payout.cancel("moved").await.unwrap(), KeyStatus::Cancelled);
        shop.emit(delayed(&shop, "moved again", 2, DAY)).await;
        shop.elapse(29 * DAY).await;
        idem::worker::Worker::new(&shop.store).pass().await.unwrap();
        shop.relay().pass().await.unwrap();
        assert_eq!((shop.states().await, shop.booked().await), (vec![Ended, Ended], vec![2]));
    }
}

async fn a_delayed_job_has_no_order_key<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let in_a_month = SystemTime::now() + 31 * DAY;
    let message = name_of(&shop.payout).message_at("k", 1, in_a_month).unwrap();
    assert!(message.not_before().is_some_and(|time| time >= in_a_month));
    assert_eq!(message.header("a", "b").unwrap().ordered_by("customer 7").unwrap_err().field(), "order key");
}
