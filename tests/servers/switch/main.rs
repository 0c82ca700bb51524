//! A service switches from hand wiring to `Service`. `docs/upgrading.md` and the rustdoc of `Worker`
//! (`idem-core/src/worker/wiring.md`) quote these files.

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
