//! Healthy events beside messages that wait behind a dead letter, with a relay that keeps running.

use std::time::Duration;

use figures::{Spread, take_turns};
use idem::{
    admin::{
        Search,
        copy::{Row, StoredMessage},
    },
    outbox::{MemoryPublisher, Message, OutboxStore, Relay},
    worker::Worker,
};
use tokio::{sync::Mutex, time::Instant};
use uuid::Uuid;

use super::{Plan, line};

const AT_ONCE: usize = 1000;

/// Fills the first store. `add` commits messages to one of the two.
#[expect(clippy::future_not_send, reason = "it stays on the thread that measures")]
#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
pub(crate) async fn measure<S: Search + OutboxStore + Clone>(
    plan: &Plan,
    stores: [S; 2],
    add: impl AsyncFn(&S, Vec<Message>),
) {
    hold(&stores[0], plan.held).await;
    let running = stores.map(|store| {
        let (publisher, received) = MemoryPublisher::bounded(plan.relayed);
        let relay = Relay::new(store.clone(), publisher).every(Duration::from_millis(20));
        (Worker::new(&store).with(relay).spawn(), store, Mutex::new(received))
    });
    let event = |number: usize| {
        Message::json("healthy", &number).and_then(|it| it.ordered_by((number % 100).to_string()))
    };
    let rates = take_turns(plan.rounds, &running, async |(_, store, received)| {
        add(store, (0..plan.relayed).map(|number| event(number).expect("a message")).collect()).await;
        let begun = Instant::now();
        for _ in 0..plan.relayed {
            received.lock().await.recv().await.expect("an event");
        }
        plan.relayed as f64 / begun.elapsed().as_secs_f64()
    });
    let [beside, alone] = rates.await;
    line(&format!("beside {} held messages", plan.held), &Spread::of(beside.clone()), 0);
    line("alone", &Spread::of(alone.clone()), 0);
    line("  beside / alone", &Spread::of_ratios(&beside, &alone), 2);
    for (worker, ..) in running {
        worker.stop(Duration::from_secs(10)).await;
    }
}

/// The first message is the dead letter.
async fn hold(store: &impl Search, messages: usize) {
    let (_, now) = store.place().await.expect("the time");
    let headers = Message::json("held", "").expect("a message").encode_headers();
    let message = |position: usize| {
        let mut it = StoredMessage::default();
        it.id = Uuid::new_v4();
        it.position = position.try_into().expect("a small number");
        "held".clone_into(&mut it.topic);
        it.order_key = Some("held".to_owned());
        "text/plain".clone_into(&mut it.content_type);
        it.headers = headers.clone();
        it.created_at = now - Duration::from_hours(1) + Duration::from_millis(position as u64);
        it.due_at = it.created_at;
        it.dead_at = (position == 0).then_some(now);
        Row::Message(it.into())
    };
    for first in (0..messages).step_by(AT_ONCE) {
        store
            .import_rows(&(first..first + AT_ONCE).map(message).collect::<Vec<_>>())
            .await
            .expect("messages");
    }
}
