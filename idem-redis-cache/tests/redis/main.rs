//! Stores with hints in a Redis that works, is missing, is full, is slow, loses data or lies.

#![expect(
    clippy::expect_used,
    clippy::wildcard_enum_match_arm,
    reason = "a test's helpers fail like the test itself"
)]

mod faults;
mod layer;
mod rig;
mod suite;
