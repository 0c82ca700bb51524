//! The shop's tables, and what its routes and jobs share.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    Store,
    remote::{Provider, Warehouse},
};

/// An order is `reserved` until it ends as `paid` or as `released`.
pub(crate) const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS stock (item text PRIMARY KEY, cents bigint, units bigint);
    CREATE TABLE IF NOT EXISTS orders (
        id text PRIMARY KEY, account bigint, item text, state text, session text UNIQUE, payment text,
        shipment text)";

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account(pub(crate) i64);

#[derive(Clone)]
pub(crate) struct App {
    pub(crate) store: Store,
    pub(crate) provider: Arc<dyn Provider>,
    pub(crate) warehouse: Arc<dyn Warehouse>,
    pub(crate) webhook_secret: String,
}
