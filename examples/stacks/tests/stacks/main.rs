//! Run these with `tests/verification/run stacks`, which installs the Python packages.

mod drivers;
mod guide;
#[path = "../../../../idem-postgres/tests/postgres/driver/harness.rs"]
mod harness;
mod services;
mod world;
