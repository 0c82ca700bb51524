//! The queued jobs of the demo, in each state.

use std::time::{Duration, SystemTime};

use idem_core::{
    BoxError, JobName, KeyId, Scope,
    admin::copy::StoredMessage,
    store::{__private::ErrorText, Record},
};
use uuid::Uuid;

/// How many of the demo's dead letters are jobs.
pub(super) const DEAD: usize = 6;

const MINUTE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);

/// Lets each of these orders queue one job.
pub(super) fn queued(orders: &[&Record], now: SystemTime) -> Result<Vec<StoredMessage>, BoxError> {
    let mut messages = Vec::new();
    for (order, number) in orders.iter().zip(0_u32..15) {
        let (name, tries, cause) = match number {
            0..4 => ("renewal", 0, ""),
            4..6 => ("receipt", 0, ""),
            6..9 => ("shipping label", 5, "the carrier returned 429"),
            9..13 => ("receipt", 20, "the template is missing"),
            _ => ("shipping label", 20, "the address has no postcode"),
        };
        let key = format!("{name} for {}", order.id.key().as_str());
        let message = JobName::<_>::new(name).message(&key, order.id.key().as_str().to_owned())?;

        let mut it = StoredMessage::default();
        it.id = Uuid::new_v4();
        it.position = number.into();
        it.operation = Some(order.operation);
        message.topic().clone_into(&mut it.topic);
        message.content_type().clone_into(&mut it.content_type);
        it.headers = message.encode_headers();
        it.payload = message.payload().clone();
        it.created_at = match (name, tries) {
            ("renewal", _) => now + DAY * (number + 1),
            (_, 0) => now - Duration::from_secs(1),
            _ => order.created_at,
        };
        it.due_at = if tries > 0 { now + MINUTE } else { it.created_at };
        it.tries = tries;
        let id = KeyId::new(Scope::new(format!("{}{name}", Scope::JOB_PREFIX))?, key.parse()?);
        it.error = (tries > 0).then(|| format!("{}: {}{cause}", id.name(), ErrorText::Retry));
        it.dead_at = (tries == 20).then(|| now - MINUTE * (20 - number));
        messages.push(it);
    }
    Ok(messages)
}
