//! A queue consumer: every message has its effect once, however often the broker delivers it.
//!
//! It works without HTTP. The message's id is the key of a job, whose outcome decides what to tell the broker.
//!
//! A real service also registers a reconciliation for its call, as `reconciliation.rs` does.
//!
//! ```text
//! cargo run --example queue
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem::prelude::*;

/// How long the broker, or a person who empties a dead-letter queue, may deliver a message again.
const REDELIVERED_WITHIN: Duration = Duration::from_hours(60 * 24);
/// A message that has failed this often is set aside.
const MOST_DELIVERIES: u32 = 5;

const PAYOUT: JobName<u64> =
    JobName::new("payout").policy(|| Policy::default().retention(REDELIVERED_WITHIN));

/// A message from the broker. The broker delivers it at least once.
#[derive(Clone, Copy)]
struct Delivery {
    id: &'static str,
    cents: u64,
    /// The number of this delivery, from 1.
    number: u32,
}

/// The reply to the broker.
#[derive(Debug, PartialEq)]
enum Verdict {
    /// The payout is done, now or earlier: acknowledge the message.
    Ack,
    /// Deliver the message again after a while.
    Later,
    /// Set the message aside for a person.
    DeadLetter,
}

/// The bank. It takes a key of its own, so a repeated request pays only once.
#[derive(Clone, Default)]
struct Bank {
    calls: Arc<AtomicUsize>,
    payouts: Arc<Mutex<BTreeMap<String, u64>>>,
}

impl Bank {
    fn pay(&self, cents: u64, key: String) -> Result<(), Fault> {
        self.payouts.lock().map_err(|_| Fault::not_done("the bank is closed"))?.entry(key).or_insert(cents);
        match self.calls.fetch_add(1, Ordering::Relaxed) {
            0 => Err(Fault::unknown("the bank does not answer")),
            _ => Ok(()),
        }
    }
}

async fn pay_out(mut op: Operation, bank: Bank, cents: u64) -> Result<(), BoxError> {
    let keyed = Effect::keyed(Duration::from_hours(6));
    Ok(op.effect("pay", keyed, async |key| bank.pay(cents, key.hex())).await?)
}

async fn consume(payout: &Job<u64, ()>, message: Delivery) -> Verdict {
    let outcome = payout.run(message.id, message.cents).await;
    let verdict = match &outcome {
        // The result is committed before the broker gets its reply, so a crash in between only causes another delivery.
        Ok(()) => Verdict::Ack,
        Err(JobError::Retry(_)) if message.number < MOST_DELIVERIES => Verdict::Later,
        Err(_) => Verdict::DeadLetter,
    };
    let why = outcome.err().map_or_default(|error| format!(", since {error}"));
    println!("{:?} with {}: {verdict:?}{why}", message.id, message.cents);
    verdict
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let (store, bank) = (MemoryStore::new(), Bank::default());
    let engine = Engine::new(store.clone());
    let mut service = Service::without_outbox(&engine, &store, bank.clone());
    service.job(PAYOUT, pay_out);
    // Its worker would finish a payout whose message does not come again.
    let running = service.start();
    let payout = running.job(PAYOUT);
    let message = Delivery { id: "payout 1 für Zoë", cents: 1000, number: 1 };

    // The bank's answer is lost, so the broker delivers the message again.
    assert_eq!(consume(payout, message).await, Verdict::Later);
    assert_eq!(consume(payout, message).await, Verdict::Ack);
    // The acknowledgement was lost. The third delivery is acknowledged without a request to the bank.
    assert_eq!(consume(payout, message).await, Verdict::Ack);
    // Another message with the same id is a mistake of the producer, so it is not paid.
    assert_eq!(consume(payout, Delivery { cents: 9999, ..message }).await, Verdict::DeadLetter);
    // A payout that was cancelled in time is neither paid nor taken for paid.
    assert_eq!(PAYOUT.cancel(&engine, "payout 2").await?, KeyStatus::Cancelled);
    assert_eq!(consume(payout, Delivery { id: "payout 2", ..message }).await, Verdict::DeadLetter);
    // At shutdown, take no more messages, and give the work in progress time to end.
    assert_eq!(running.stop(Duration::from_secs(10)).await, 0);

    assert_eq!(bank.calls.load(Ordering::Relaxed), 2);
    assert!(bank.payouts.lock().map_err(|_| "the bank is closed")?.values().eq(&[1000]));
    Ok(())
}

#[test]
fn each_message_is_paid_once() -> Result<(), BoxError> {
    main()
}
