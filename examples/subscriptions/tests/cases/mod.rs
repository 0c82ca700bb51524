//! The cases that run on both stores.

mod bank;
mod changes;
mod charges;
mod crashes;
mod customer;
mod old_requests;
mod repairs;
mod shop;
mod year;
