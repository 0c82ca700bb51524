//! The rules that all inboxes share.

use std::time::Duration;

use crate::error::Invalid;

/// How long an inbox remembers an event by default: 35 days. Stripe and Adyen can deliver a webhook for 30
/// days.
pub const INBOX_RETENTION: Duration = Duration::from_hours(35 * 24);

/// Checks the name of a consumer and the ids of its events. For stores.
///
/// # Errors
/// [`Invalid`] unless each is 1 to 255 bytes without NUL.
pub fn check_delivery(consumer: &str, events: &[&str]) -> Result<(), Invalid> {
    check("consumer", consumer)?;
    events.iter().try_for_each(|event| check("event", event))
}

/// Checks one name. NUL is refused, because Postgres' type `text` holds every character except U+0000.
fn check(field: &'static str, name: &str) -> Result<(), Invalid> {
    if (1..=255).contains(&name.len()) && !name.contains('\0') {
        return Ok(());
    }
    Err(Invalid::new(field, "1 to 255 bytes without NUL").seen(name.len()))
}
