//! Monthly subscriptions that customers can move, pause and pay early. The README explains the design.

pub mod app;
pub mod calendar;
pub mod provider;
pub mod renewal;
pub mod repair;
pub mod routes;
pub mod subscription;
pub mod wiring;

pub type Store = idem::SqliteStore;
