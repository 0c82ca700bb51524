//! Transactions on the application's connections, through sqlx or through another driver.

pub(super) mod adapter;
mod borrowed;
pub(super) mod other_driver;
pub(super) mod sqlx;
