//! A job whose name declares a long delay keeps its keys for that much longer.

use std::time::{Duration, SystemTime};

use idem::{Delayed, Engine, JobName, KeyStatus, outbox::Relay};

use crate::{
    backend::Backend,
    release::Snapshot,
    shop::{Booked, INPUT, Shop, Trouble, id},
};

pub(crate) const BALANCE: JobName<String, Booked, Delayed> =
    JobName::new("balance").longest_delay(Duration::from_hours(400 * 24));

const DONE: &str = "balance-done";
const OVERDUE: &str = "balance-overdue";
const DELAYED: &str = "balance-delayed";
const CANCELLED: &str = "balance-cancelled";

pub(crate) async fn write<S: Backend>(shop: &Shop<S>, seen: &mut Snapshot) {
    seen.add(format!("{DONE} first answer"), shop.ask(DONE, Trouble::None).await);
    seen.add(format!("{DONE} calls"), shop.calls());
    let past = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    let future = SystemTime::now() + Duration::from_hours(299 * 24);
    for (key, time) in [(OVERDUE, past), (DELAYED, future), (CANCELLED, future)] {
        let message = BALANCE.message_at(key, INPUT.to_owned(), time).unwrap();
        // Only a fixed time gives the same bytes in each run.
        if time == past {
            let content = (message.topic(), message.content_type(), message.payload());
            seen.add(format!("{key} message"), format!("{content:?}"));
        }
        assert!(shop.store.consume(key, Some(message)).await);
    }
    let engine = Engine::new(shop.store.clone());
    assert_eq!(BALANCE.cancel(&engine, CANCELLED).await.unwrap(), KeyStatus::Cancelled);
}

pub(crate) async fn long_delay<S: Backend>(shop: &Shop<S>) -> Snapshot {
    let mut seen = Snapshot::default();
    shop.store.texts(S::MAKE_MESSAGES_DUE).await;
    assert_eq!(pass(shop, "1 at first", &mut seen).await, [DONE, OVERDUE]);

    // These 300 days are ten times the retention of a job without a declared delay.
    for _ in 0..20 {
        shop.store.texts(S::END_DELAYS).await;
        shop.store.age_records(Duration::from_hours(15 * 24)).await;
    }
    shop.store.sweep(1000).await.unwrap();
    assert_eq!(pass(shop, "2 after the delay", &mut seen).await, [DONE, OVERDUE, DELAYED]);
    seen
}

/// Lets a relay run what is due, and returns the jobs that are done by then.
async fn pass<S: Backend>(shop: &Shop<S>, stage: &str, seen: &mut Snapshot) -> Vec<&'static str> {
    let relay = Relay::without_publisher(shop.store.clone()).job(&shop.job("balance"));
    // A slow test must not make a job fail.
    let relay = relay.lease(Duration::from_hours(1)).within(Duration::MAX);
    seen.add(format!("{stage}: messages ended"), relay.pass().await.unwrap().published);
    for (call, count) in shop.counted_calls() {
        seen.add(format!("{stage}: calls of {call}"), count);
    }
    let engine = Engine::new(shop.store.clone());
    assert_eq!(engine.status(&id(CANCELLED)).await.unwrap(), KeyStatus::Cancelled);
    let mut done = Vec::new();
    for key in [DONE, OVERDUE, DELAYED] {
        if matches!(engine.status(&id(key)).await.unwrap(), KeyStatus::Done(_)) {
            done.push(key);
        }
    }
    done
}
