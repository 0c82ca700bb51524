//! Queues jobs that have to wait, and lets a relay and a worker end those that a release has left.
//!
//! A delayed job waits for its time. A held job has had its last try while its operation is open, so its
//! message waits for the worker, and so does the next message of its order key.

use std::time::{Duration, SystemTime};

use idem::KeyStatus;

use crate::{
    backend::Backend,
    queued::{PREFIXES, queue, relay},
    release::Snapshot,
    shop::{INPUT, Shop, Trouble, WEEKLY, id},
};

const OVERDUE: &str = "queued-overdue";
const DELAYED: &str = "queued-delayed";
const CANCELLED: &str = "queued-delayed-cancelled";
const HELD: &str = "queued-held";
const FOLLOWER: &str = "queued-held-follower";

/// Runs a relay, so no other job may be due.
pub(crate) async fn write_held<S: Backend>(shop: &Shop<S>, seen: &mut Snapshot) {
    for prefix in PREFIXES {
        let key = format!("{prefix}{HELD}");
        let shop = shop.of_key(&key).with(Trouble::Timeout("charge"));
        queue(&shop, &key, Some(key.clone()), seen).await;
        assert!(relay(&shop).max_tries(1).pass().await.unwrap().claimed > 0);
        queue(&shop, &format!("{prefix}{FOLLOWER}"), Some(key), seen).await;
        shop.store.texts(S::POSTPONE_JOBS).await;
    }
}

pub(crate) async fn write<S: Backend>(shop: &Shop<S>, seen: &mut Snapshot) {
    let past = SystemTime::UNIX_EPOCH + Duration::new(1_700_000_000, 1500);
    let future = SystemTime::now() + Duration::from_hours(14 * 24);
    for prefix in PREFIXES {
        let shop = shop.of_key(prefix);
        let job = shop.queued_job();
        for (key, time) in [(OVERDUE, past), (DELAYED, future), (CANCELLED, future)] {
            let key = format!("{prefix}{key}");
            let message = WEEKLY.message_at(&key, INPUT.to_owned(), time).unwrap();
            // Only a fixed time gives the same bytes in each run.
            if time == past {
                let content = (message.topic(), message.content_type(), message.payload());
                seen.add(format!("{key} message"), format!("{content:?}"));
            }
            assert!(shop.store.consume(&key, Some(message)).await);
        }
        assert_eq!(job.cancel(format!("{prefix}{CANCELLED}")).await.unwrap(), KeyStatus::Cancelled);
    }
}

pub(crate) async fn delayed<S: Backend>(shop: &Shop<S>) -> Snapshot {
    let mut seen = Snapshot::default();
    let shop = shop.sealed();
    shop.store.texts(S::MAKE_MESSAGES_DUE).await;
    assert_eq!(pass(&shop, "1 at first", &mut seen).await, [OVERDUE]);

    let report = shop.worker().pass().await.unwrap();
    assert_eq!(report.unsettled, 0, "{report:?}");
    shop.store.texts(S::MAKE_MESSAGES_DUE).await;
    assert_eq!(pass(&shop, "2 after the worker", &mut seen).await, [OVERDUE, HELD, FOLLOWER]);

    shop.store.texts(S::END_DELAYS).await;
    assert_eq!(pass(&shop, "3 after the delay", &mut seen).await, [OVERDUE, DELAYED, HELD, FOLLOWER]);
    seen
}

/// Lets a relay run what is due, and returns the jobs that are done by then, with and without encryption.
async fn pass<S: Backend>(shop: &Shop<S>, stage: &str, seen: &mut Snapshot) -> Vec<&'static str> {
    // A slow test must not make a job fail.
    let relay = relay(shop).max_tries(1).lease(Duration::from_hours(1)).within(Duration::MAX);
    seen.add(format!("{stage}: messages ended"), relay.pass().await.unwrap().published);
    for (call, count) in shop.counted_calls() {
        seen.add(format!("{stage}: calls of {call}"), count);
    }
    let engine = idem::Engine::new(shop.store.clone());
    let is_done = async |key: &str| matches!(engine.status(&id(key)).await.unwrap(), KeyStatus::Done(_));
    let mut done = Vec::new();
    for key in [OVERDUE, DELAYED, CANCELLED, HELD, FOLLOWER] {
        assert_eq!(is_done(key).await, is_done(&format!("sealed-{key}")).await, "{key} {stage}");
        if is_done(key).await {
            done.push(key);
        }
    }
    done
}
