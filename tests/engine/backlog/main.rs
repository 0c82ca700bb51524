//! The real worker behind a backlog that keeps failing, on the memory store and a paused clock.
//!
//! All times are simulated. `tests/verification/run outages` runs the ignored tests, which have the real sizes.

#![expect(clippy::disallowed_methods, reason = "tests own their tasks and fail on the first surprise")]

mod lanes;
mod outage;
mod provider;
mod shop;
mod store;
mod turns;
