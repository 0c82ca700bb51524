//! Queues jobs and brings them into every state, and lets a relay run those that a release has left.

use std::time::Duration;

use idem::{KeyStatus, outbox::Relay};

use crate::{
    backend::Backend,
    release::Snapshot,
    shop::{INPUT, Shop, Trouble, WEEKLY, id},
};

/// Jobs that a relay has tried once, each with the relay's `max_tries`.
const TRIED: [(&str, Trouble, u32); 7] = [
    ("queued-done", Trouble::None, 20),
    ("queued-refused", Trouble::Refusal("quote"), 20),
    ("queued-timed-out", Trouble::Timeout("charge"), 20),
    ("queued-in-doubt", Trouble::Timeout("mail"), 20),
    ("queued-dead", Trouble::Refusal("quote"), 1),
    ("queued-dead-in-charge", Trouble::Timeout("charge"), 1),
    ("queued-claimed", Trouble::Crash("charge"), 20),
];

/// Jobs that no relay has seen, each with its order key.
const WAITING: [(&str, Option<&str>); 4] = [
    ("queued-waiting", None),
    ("queued-cancelled", None),
    ("queued-first", Some("queued-order")),
    ("queued-second", Some("queued-order")),
];

/// Each job is queued once without encryption, and once with it.
pub(crate) const PREFIXES: [&str; 2] = ["", "sealed-"];

pub(crate) async fn write<S: Backend>(shop: &Shop<S>, seen: &mut Snapshot) {
    for prefix in PREFIXES {
        for (key, trouble, max_tries) in TRIED {
            let key = format!("{prefix}{key}");
            let shop = shop.of_key(&key).with(trouble);
            queue(&shop, &key, None, seen).await;
            let relay = relay(&shop).max_tries(max_tries);
            tokio::select! {
                report = relay.pass() => assert!(report.unwrap().claimed > 0),
                () = shop.crashes() => {}
            }
            shop.store.texts(S::POSTPONE_JOBS).await;
        }
    }
    for prefix in PREFIXES {
        let shop = shop.of_key(prefix);
        for (key, order_key) in WAITING {
            let order_key = order_key.map(|it| format!("{prefix}{it}"));
            queue(&shop, &format!("{prefix}{key}"), order_key, seen).await;
        }
        let status = shop.queued_job().cancel(format!("{prefix}queued-cancelled")).await.unwrap();
        assert_eq!(status, KeyStatus::Cancelled);
    }
    // The calls belong to no request that follows.
    shop.calls();
}

pub(crate) async fn queue<S: Backend>(
    shop: &Shop<S>,
    key: &str,
    order_key: Option<String>,
    seen: &mut Snapshot,
) {
    let mut message = WEEKLY.message(key, INPUT.to_owned()).unwrap();
    if let Some(order_key) = order_key {
        message = message.ordered_by(order_key).unwrap();
    }
    let content = (message.topic(), message.content_type(), message.payload());
    seen.add(format!("{key} message"), format!("{content:?}"));
    assert!(shop.store.consume(key, Some(message)).await);
}

pub(crate) fn relay<S: Backend>(shop: &Shop<S>) -> Relay {
    Relay::without_publisher(shop.store.clone()).job(&shop.queued_job())
}

/// Retries the dead letters, and runs all jobs: first without the key of the encryption, and then with it.
pub(crate) async fn queued<S: Backend>(shop: &Shop<S>) -> Snapshot {
    let mut seen = Snapshot::default();
    let letters = shop.store.dead_letters(100).await.unwrap();
    let jobs = letters.iter().filter(|letter| letter.topic.starts_with("idem.job."));
    let ids: Vec<_> = jobs.map(|letter| letter.id).collect();
    seen.add("dead jobs", shop.store.retry_dead_letters(&ids).await.unwrap());
    for prefix in PREFIXES {
        let shop = shop.of_key(prefix);
        shop.store.texts(S::MAKE_MESSAGES_DUE).await;
        // A slow test must not make a job fail.
        let relay = relay(&shop).lease(Duration::from_hours(1)).within(Duration::MAX);
        seen.add(format!("{prefix}jobs done"), relay.pass().await.unwrap().published);
        for (call, count) in shop.counted_calls() {
            seen.add(format!("{prefix}calls of {call}"), count);
        }
    }
    let keys = TRIED.map(|(key, ..)| key).into_iter().chain(WAITING.map(|(key, _)| key));
    for key in keys.flat_map(|key| PREFIXES.map(|prefix| format!("{prefix}{key}"))) {
        // A retry would run a job that the relay has missed, so the calls are pinned too.
        assert!(shop.of_key(&key).store.find(&id(&key)).await.unwrap().is_some(), "{key}");
        seen.add(format!("{key} result"), shop.ask(&key, Trouble::None).await);
        seen.add(format!("{key} later calls"), shop.calls());
    }
    seen
}
