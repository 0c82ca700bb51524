//! Yours: the calls to the payment provider, and the clock. These approve everything.

use std::{io, time::SystemTime};

use super::answer::Answer;

pub(crate) async fn authorize(key: &str) -> Result<Answer, io::Error> {
    println!("the provider authorises the card");
    Ok(Answer::Approved(format!("auth {key}")))
}

pub(crate) async fn capture(_authorization: &str, key: &str) -> Result<Answer, io::Error> {
    println!("the provider captures the amount");
    Ok(Answer::Approved(format!("capture {key}")))
}

/// Ends an authorisation. A repeat must do no harm.
pub(crate) async fn release(_authorization: &str) -> Result<(), io::Error> {
    println!("the provider releases the card");
    Ok(())
}

/// Cancels the authorisation that was sent with this key, if there is one.
pub(crate) async fn cancel(_key: &str) -> Result<(), io::Error> {
    println!("the provider cancels the authorisation");
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "the shop sets its own deadlines")]
pub(crate) fn now() -> SystemTime {
    SystemTime::now()
}
