//! The interface of the data layer. For idem, each write has gained a `WriteId`.

use std::time::SystemTime;

use async_trait::async_trait;
use idem::{
    BoxError,
    engine::data_layer::{DataLayer, WriteId, Written},
    error::Invalid,
};
use serde::{Deserialize, Serialize};

/// A definite "no" of the data layer. It is stored as JSON, so its variants keep their names.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Refusal {
    UnknownItem,
    EmptyCart,
    SoldOut,
    NotRefundable,
    NotPayable,
    /// idem could not record the write's result.
    Unstorable,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DataError {
    #[error("refused: {0:?}")]
    Refused(Refusal),
    /// The transaction may or may not have committed.
    #[error(transparent)]
    Failed(BoxError),
}

impl From<sqlx::Error> for DataError {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<Invalid> for DataError {
    fn from(_: Invalid) -> Self {
        Self::Refused(Refusal::Unstorable)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) item: String,
    pub(crate) cents: i64,
    pub(crate) deadline: SystemTime,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Refund {
    pub(crate) order: String,
    pub(crate) cents: u32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct InvoiceHold {
    pub(crate) cents: i64,
    /// It grows with each release, so that a late release cannot end a newer reservation.
    pub(crate) attempt: i64,
}

/// The seconds for which the old code repeats a call. The bank remembers its key for longer.
pub(crate) const OLD_WINDOW: i64 = 5 * 3600;

/// Each method with an `id` is one transaction, which stores its result under that id.
#[async_trait]
pub(crate) trait Repository: DataLayer<Error = DataError, Refusal = Refusal> {
    /// Returns the new number of units.
    async fn restock(&self, id: WriteId, item: &str, units: u32) -> Result<Written<i64>, DataError>;
    /// Empties the cart, and takes a unit of its item.
    async fn reserve(
        &self,
        id: WriteId,
        account: i64,
        deadline: SystemTime,
    ) -> Result<Written<Reservation>, DataError>;
    async fn release(&self, id: WriteId, held: &Reservation) -> Result<Written<()>, DataError>;
    /// Returns the id of the order.
    async fn book(
        &self,
        id: WriteId,
        account: i64,
        held: &Reservation,
        charge: &str,
    ) -> Result<Written<String>, DataError>;

    /// Lowers the order's refundable amount, and returns the id of its charge.
    async fn reserve_refund(&self, id: WriteId, refund: &Refund) -> Result<Written<String>, DataError>;
    async fn release_refund(&self, id: WriteId, refund: &Refund) -> Result<Written<()>, DataError>;
    async fn book_refund(
        &self,
        id: WriteId,
        refund: &Refund,
        refund_id: &str,
    ) -> Result<Written<()>, DataError>;

    /// `holder` is `old` or `idem`, and `now` is in seconds.
    async fn reserve_invoice(
        &self,
        id: WriteId,
        account: i64,
        invoice: &str,
        holder: &str,
        now: i64,
    ) -> Result<Written<InvoiceHold>, DataError>;
    async fn release_invoice(
        &self,
        id: WriteId,
        invoice: &str,
        attempt: i64,
    ) -> Result<Written<()>, DataError>;
    async fn book_invoice(&self, id: WriteId, invoice: &str, charge: &str) -> Result<Written<()>, DataError>;
    /// Reads the unpaid invoices that the old code has reserved before this second, each with its attempt.
    async fn old_holds(&self, before: i64) -> Result<Vec<(String, i64)>, DataError>;

    /// Reads the status and body that the old code has stored under either form of a key.
    async fn old_response(&self, account: &str, keys: [&str; 2]) -> Result<Option<(i32, String)>, DataError>;
}
