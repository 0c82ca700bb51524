//! What handlers and jobs are given.

use std::sync::Arc;

use idem::Engine;
use serde::{Deserialize, Serialize};

use crate::{Store, provider::Provider};

#[derive(Clone)]
pub struct App {
    pub engine: Engine,
    pub store: Store,
    pub provider: Arc<dyn Provider>,
}

/// It holds only the account's stable id, since its whole value is the scope.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Account(pub String);
