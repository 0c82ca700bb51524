//! The cases that run on both stores.

mod bank;
mod changes;
mod charges;
mod crashes;
mod customer;
mod repairs;
mod shop;
mod year;
