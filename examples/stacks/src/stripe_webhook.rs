//! Checks the signature of Stripe's webhooks, and says which object has changed.
//!
//! Events come in any order, and one change can have two events with different ids. So this file returns
//! neither an event's id nor its copy of the object. Fetch the object, and store its present status.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use hmac::{Hmac, KeyInit as _, Mac as _};
use idem::BoxError;
use serde_json::Value;
use sha2::Sha256;

/// Limits how long a captured delivery can be sent again. Stripe signs each of its own retries anew.
const TOLERANCE: Duration = Duration::from_mins(5);

#[derive(Debug, PartialEq, Eq)]
pub enum Changed {
    Payment(String),
    Refund(String),
    /// A payment was charged at this time, in seconds since 1970. It tells the audit which report has it.
    Charged {
        payment: String,
        at: i64,
    },
    /// Respond with 2xx, or Stripe keeps sending the event.
    Other,
}

/// Respond with 400.
#[derive(Debug, PartialEq, Eq)]
pub enum Rejected {
    Signature,
    Timestamp,
    Body,
}

#[derive(Clone)]
pub struct Webhook(Hmac<Sha256>);

impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Webhook").finish_non_exhaustive()
    }
}

impl Webhook {
    /// `secret` is the endpoint's signing secret, with its prefix.
    pub fn new(secret: &str) -> Result<Self, BoxError> {
        // Anybody could sign with an empty secret, as from a variable that is not set.
        if secret.strip_prefix("whsec_").is_none_or(str::is_empty) || secret.contains(char::is_whitespace) {
            return Err("Stripe's signing secret must begin with whsec_, and have no spaces".into());
        }
        Ok(Self(Hmac::new_from_slice(secret.as_bytes())?))
    }

    /// Takes the header `Stripe-Signature`, and the body exactly as it arrived.
    pub fn read(&self, header: &str, body: &[u8], now: SystemTime) -> Result<Changed, Rejected> {
        let values = |name| header.split(',').filter_map(move |it| it.trim().strip_prefix(name));
        let time = values("t=").next().ok_or(Rejected::Signature)?;
        let mac = self.0.clone().chain_update(time).chain_update(".").chain_update(body);
        // There is one `v1` for each secret while you roll it. `verify_slice` takes constant time.
        if !values("v1=").filter_map(unhex).any(|signature| mac.clone().verify_slice(&signature).is_ok()) {
            return Err(Rejected::Signature);
        }
        let signed = Duration::from_secs(time.parse().map_err(|_| Rejected::Timestamp)?);
        if now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().abs_diff(signed) > TOLERANCE {
            return Err(Rejected::Timestamp);
        }

        let event: Value = serde_json::from_slice(body).map_err(|_| Rejected::Body)?;
        let object = &event["data"]["object"];
        let id = || object["id"].as_str().map(str::to_owned).ok_or(Rejected::Body);
        Ok(match event["type"].as_str().ok_or(Rejected::Body)? {
            "payment_intent.requires_action"
            | "payment_intent.processing"
            | "payment_intent.succeeded"
            | "payment_intent.payment_failed"
            | "payment_intent.canceled" => Changed::Payment(id()?),
            "refund.created" | "refund.updated" | "refund.failed" | "charge.refund.updated" => {
                Changed::Refund(id()?)
            }
            "charge.succeeded" => match (object["payment_intent"].as_str(), object["created"].as_i64()) {
                (Some(payment), Some(at)) => Changed::Charged { payment: payment.to_owned(), at },
                _ => Changed::Other,
            },
            _ => Changed::Other,
        })
    }
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(byte).collect()
}
