//! A service switches from hand wiring to `Service`. The rustdoc of `Worker`
//! (`idem-core/src/worker/wiring.md`) quotes these files.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod actix;
mod app;
mod bank;
mod process;
mod server;
mod story;
mod trials;
mod wiring;
