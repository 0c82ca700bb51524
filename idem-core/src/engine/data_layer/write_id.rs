//! What a repository's method takes, inserts and returns.

use std::fmt;

use serde::{Serialize, de::DeserializeOwned};

use crate::{error::Invalid, event, journal::value::round_trip};

/// The width of the column `id`. MySQL may cut a longer value in silence, and two writes would then be one.
const MAX_ID: usize = 255;

/// The id of one write, which the write's transaction has to insert into `done`.
///
/// A write has to return a [`Written`], which only this id makes:
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// # use idem::{BoxError, engine::data_layer::*};
/// # async fn insert(_: DoneRow) -> Result<u64, BoxError> { Ok(1) }
/// async fn add_unit(id: WriteId) -> Result<Written<i64>, BoxError> {
///     id.insert_with(7, insert).await
/// }
/// ```
///
/// So a write that inserts no id does not compile:
///
/// ```compile_fail,E0308
/// # mod idem { pub use idem_core::*; }
/// # use idem::{BoxError, engine::data_layer::*};
/// async fn add_unit(id: WriteId) -> Result<Written<i64>, BoxError> {
///     Ok(7)
/// }
/// ```
///
/// Code that uses one id in two transactions does not compile either. Give each transaction a `write_once` of
/// its own. A repository that retries its own transaction has to return the error instead, and the client's
/// retry repeats the write.
///
/// ```compile_fail,E0382
/// # mod idem { pub use idem_core::*; }
/// # use idem::{BoxError, engine::data_layer::*};
/// # async fn insert(_: DoneRow) -> Result<u64, BoxError> { Ok(1) }
/// async fn add_unit(id: WriteId) -> Result<Written<i64>, BoxError> {
///     let _first = id.insert_with(7, insert).await?;
///     id.insert_with(7, insert).await
/// }
/// ```
#[must_use]
pub struct WriteId {
    id: String,
    /// The limit in bytes, if a result that idem cannot record is refused.
    max_result: Option<usize>,
}

impl WriteId {
    pub(super) fn checked(id: String, max_result: usize) -> Self {
        Self { id, max_result: Some(max_result) }
    }

    /// Creates an id for a caller without an operation, such as a script, a test, or the handler for clients
    /// that send no key. The id needs 1 to 255 characters. With such an id, `insert_with` accepts any result: it
    /// checks neither the result's size, nor that the result is read back from JSON unchanged.
    ///
    /// Give an ordinary write a random id. **Give the booking of a payment the id that `book_once` would use,** or
    /// two callers book one payment twice. That id is the provider's id of the call, then a space, and then the
    /// `name` that you pass to `book_once`. Check first that the provider's id is not empty.
    ///
    /// **Never call this function inside the closure of `write_once` or `book_once`.** Use the id that the closure
    /// receives, or a repeat of the closure writes again.
    pub fn without_operation(id: impl Into<String>) -> Self {
        Self { id: id.into(), max_result: None }
    }

    /// Inserts the id with the write's result. Call it last before the commit, and return only ids and small
    /// values.
    ///
    /// `insert` inserts the row into `done` **in the write's transaction,** and returns the number of rows
    /// that it has inserted. Use a plain `INSERT`. [The module](super#what-the-module-cannot-notice) says which
    /// other statements write twice.
    ///
    /// # Errors
    /// The error of `insert`. [`Invalid`] if it has not reported exactly one row, if the id has a wrong length,
    /// or if idem could not record the result of a `write_once`: it exceeds the policy's `max_result`, or is not
    /// read back from JSON unchanged. After any error, roll the transaction back. Turn `Invalid` into a
    /// refusal, or such a write fails in every run.
    ///
    /// # Cancel safety
    /// As for `insert`.
    pub async fn insert_with<T, E, F, Fut>(self, result: T, insert: F) -> Result<Written<T>, E>
    where
        T: Serialize + DeserializeOwned,
        E: From<Invalid>,
        F: FnOnce(DoneRow) -> Fut,
        Fut: Future<Output = Result<u64, E>>,
    {
        let (row, written) = self.encode(result).inspect_err(event::unstorable_write)?;
        check_inserted(insert(row).await?)?;
        Ok(written)
    }

    /// Like [`insert_with`](Self::insert_with), for a synchronous driver.
    ///
    /// # Errors
    /// As for [`insert_with`](Self::insert_with).
    pub fn blocking_insert_with<T, E, F>(self, result: T, insert: F) -> Result<Written<T>, E>
    where
        T: Serialize + DeserializeOwned,
        E: From<Invalid>,
        F: FnOnce(DoneRow) -> Result<u64, E>,
    {
        let (row, written) = self.encode(result).inspect_err(event::unstorable_write)?;
        check_inserted(insert(row)?)?;
        Ok(written)
    }

    fn encode<T: Serialize + DeserializeOwned>(self, result: T) -> Result<(DoneRow, Written<T>), Invalid> {
        check_id(&self.id)?;
        // The engine checks the same form when it records the effect.
        let outcome = Ok::<T, ()>(result);
        let json = match self.max_result {
            Some(limit) => round_trip(&outcome, limit)?.0.get().to_owned(),
            None => serde_json::to_string(&outcome).unwrap_or_else(|_| r#"{"Ok":null}"#.to_owned()),
        };
        let Ok(result) = outcome else { unreachable!("the outcome was built as a success") };
        Ok((DoneRow { id: self.id, result: json }, Written(result)))
    }
}

/// A row for the table `done`.
#[non_exhaustive]
pub struct DoneRow {
    /// The value of the column `id`, which has at most 255 characters.
    pub id: String,
    /// The value of the column `result`, which is JSON.
    pub result: String,
}

/// The result of a write that has inserted its row into `done`. Only a [`WriteId`] makes one.
pub struct Written<T>(T);

impl<T> Written<T> {
    /// Returns the result, for a caller without an operation.
    pub fn into_inner(self) -> T {
        self.0
    }
}

pub(super) fn check_id(id: &str) -> Result<(), Invalid> {
    let length = id.chars().count();
    if (1..=MAX_ID).contains(&length) {
        return Ok(());
    }
    Err(Invalid::new("the id of a write", format!("1 to {MAX_ID} characters")).seen(length))
}

fn check_inserted(rows: u64) -> Result<(), Invalid> {
    if rows == 1 {
        return Ok(());
    }
    event::write_not_inserted(rows);
    Err(Invalid::new("the rows inserted into `done`", "exactly one").seen(rows))
}

impl fmt::Debug for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteId").finish_non_exhaustive()
    }
}

impl fmt::Debug for DoneRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DoneRow").finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for Written<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Written").finish_non_exhaustive()
    }
}
