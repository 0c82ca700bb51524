//! A service switches from hand wiring to `Service`. The rustdoc of `Worker`
//! (`idem-core/src/worker/wiring.md`) quotes these files.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]

mod actix;
mod app;
mod bank;
mod process;
mod server;
mod story;
mod trials;
mod wiring;
