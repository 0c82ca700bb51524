//! Run these with `tests/verification/run stacks`, which installs RabbitMQ and the Python packages.

#![expect(clippy::disallowed_methods, reason = "these tests wait for real processes, and own their tasks")]

mod axum_0_7;
mod brokers;
mod data_layer;
mod drivers;
mod guide;
#[path = "../../../../idem-postgres/tests/postgres/driver/harness.rs"]
mod harness;
mod services;
mod world;
