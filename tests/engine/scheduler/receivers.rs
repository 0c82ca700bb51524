//! One topic whose messages go to many receivers.

use idem::outbox::{Message, Relay};
use tokio::time::{Instant, sleep};

use crate::fixture::{Broker, Fixture, MILLISECOND};

#[tokio::test(start_paused = true)]
async fn a_sound_receiver_waits_for_no_pause_that_an_unreachable_one_has_caused() {
    let fixture = Fixture::new();
    let broker = Broker::default();
    let add =
        |to: &'static str| fixture.outbox.add(Message::new("webhooks", "text/plain", to).unwrap()).unwrap();
    for _ in 0..2000 {
        add("unreachable");
    }
    add("sound");
    let relay = Relay::new(fixture.outbox.clone(), broker.clone());
    let began = Instant::now();
    assert_eq!((relay.pass().await.unwrap().published, Instant::now()), (1, began));

    let _worker = fixture.spawn(relay);
    for count in 2..30 {
        add("sound");
        sleep(1001 * MILLISECOND).await;
        assert_eq!(broker.count("webhooks"), count, "the next poll publishes it");
    }
}
