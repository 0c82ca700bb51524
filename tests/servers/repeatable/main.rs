//! What `docs/guides/first-step.md` says about a handler that is wrapped with `repeatable`.
//!
//! A test that takes [`Keys`](keys::Keys) runs on each store, and tries axum, actix-web and the layer in turn.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

#[expect(clippy::future_not_send, reason = "actix-web stays on one thread")]
mod application;
mod expiry;
mod extractors;
mod handler;
mod keys;
mod kills;
mod mishaps;
mod moves;
mod not_kept;
#[expect(clippy::future_not_send, reason = "actix-web stays on one thread")]
mod parity;
mod responses;
mod server;
