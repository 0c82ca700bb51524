//! A shop can switch between its copy of 0.1.10's recipe and `idem::engine::data_layer` with operations open.

#![expect(clippy::duplicate_mod, reason = "the shop and its tests are compiled for each database")]

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
enum Refusal {
    SoldOut { item: String, cents: i64 },
    Unstorable,
}

#[derive(Debug, thiserror::Error)]
enum DataError {
    #[error("refused: {0:?}")]
    Refused(Refusal),
    #[error(transparent)]
    Failed(#[from] sqlx::Error),
}

impl From<idem::error::Invalid> for DataError {
    fn from(_: idem::error::Invalid) -> Self {
        Self::Refused(Refusal::Unstorable)
    }
}

// With a path, each of these finds its children in its folder.
#[path = "data_layer/on_postgres.rs"]
mod on_postgres;
#[path = "data_layer/on_sqlite.rs"]
mod on_sqlite;
