//! Runs the statements of a `WriteSet`, and inserts its messages.
//!
//! A handler adds the `INSERT` of an order to its write set, and calls `complete`. Only then does the
//! statement run, in the transaction that stores the response. To save commits, the write sets of several
//! requests share that transaction, and so its connection. One request must not affect the next:
//!
//! * A statement such as a `PRAGMA` would leave a setting in the connection. Unless each statement certainly
//!   changes only rows, the write set is not *sharable*, and gets a transaction of its own.
//! * `last_insert_rowid()` could return the order of another request. So the id is reset before a write set
//!   that reads it.

use futures_util::TryStreamExt as _;
use idem_core::{
    error::{StoreError, StoreErrorKind},
    outbox::{Message, MessageId},
    store::OperationId,
};
use sqlx::{Arguments as _, AssertSqlSafe, Execute, Executor as _, SqlStr, Sqlite, sqlite::SqliteArguments};

use super::{messages, parameters};
use crate::connection::{thread, write::Write};

/// The first words of statements that change only rows.
const SHARABLE: [&str; 5] = ["INSERT", "UPDATE", "DELETE", "REPLACE", "WITH"];
/// The first words of statements for which SQLite certainly counts the changed rows.
const COUNTED: [&str; 4] = ["INSERT", "UPDATE", "DELETE", "REPLACE"];

/// What `last_insert_rowid()` returns until a write set has inserted a row.
const NO_ROW: i64 = i64::MIN;

/// What the end of an operation writes besides its record.
pub(crate) struct Writes {
    pub(crate) operation: OperationId,
    pub(crate) statements: Vec<Statement>,
    pub(crate) messages: Vec<(MessageId, Message)>,
}

/// A statement of the application.
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts about its text")]
pub(crate) struct Statement {
    /// Its position in the write set, counted from 1.
    number: usize,
    sql: SqlStr,
    arguments: SqliteArguments,
    is_persistent: bool,
    is_sharable: bool,
    needs_one_row: bool,
    reads_row_id: bool,
    /// It reads the row id in its first statement, and does not ask `changes()` whether there is a row.
    needs_row_id: bool,
}

impl Writes {
    /// Returns whether the statements leave nothing behind in their connection.
    pub(crate) fn is_sharable(&self) -> bool {
        self.statements.iter().all(|statement| statement.is_sharable)
    }

    /// Runs the statements, and adds the messages. After an error, the transaction has to be rolled back,
    /// because SQLite keeps the earlier rows.
    pub(crate) async fn run(&self, write: &mut Write) -> Result<(), StoreError> {
        if self.statements.iter().any(|statement| statement.reads_row_id) {
            forget_row_id(write)
                .await
                .map_err(|error| refusal(StoreErrorKind::Unavailable, 1, "failed").with_source(error))?;
        }
        // Each text is sent by itself, since sqlx counts `$1` across all statements of a text.
        for statement in &self.statements {
            statement.run(write).await?;
        }
        for (id, message) in &self.messages {
            let now = write.time();
            messages::insert(write, *id, Some(self.operation), message, now).await?;
        }
        Ok(())
    }
}

impl Statement {
    pub(crate) fn new<'q>(
        number: usize,
        mut query: impl Execute<'q, Sqlite>,
        needs_one_row: bool,
    ) -> Result<Self, StoreError> {
        let arguments = query.take_arguments().map_err(|error| {
            refusal(StoreErrorKind::Invalid, number, "has a value that cannot be encoded").with_source(error)
        })?;
        let arguments = arguments.unwrap_or_default();
        let is_persistent = query.persistent();
        let sql = query.sql();
        // SQLite stops reading at a NUL, and sqlx then tries the rest for ever.
        if sql.as_str().contains('\0') {
            return Err(refusal(StoreErrorKind::Invalid, number, "has a NUL character in its text"));
        }
        let (needed, bound) = (parameters::needed_by(sql.as_str()), arguments.len());
        if bound < needed {
            // As on Postgres, where the server refuses it.
            return Err(refusal(
                StoreErrorKind::Unavailable,
                number,
                &format!("binds {bound} of {needed} values"),
            ));
        }
        let is_sharable = is_one_statement(sql.as_str(), &SHARABLE);
        let text = sql.as_str().to_ascii_lowercase();
        let before = text.split_once("last_insert_rowid").map(|(before, _)| before);
        let needs_row_id = before.is_some_and(|before| !before.contains(';')) && !text.contains("changes()");
        let reads_row_id = before.is_some();
        Ok(Self {
            number,
            sql,
            arguments,
            is_persistent,
            is_sharable,
            needs_one_row,
            reads_row_id,
            needs_row_id,
        })
    }

    async fn run(&self, write: &mut Write) -> Result<(), StoreError> {
        let failed = |why: &str| refusal(StoreErrorKind::Unavailable, self.number, why);
        if self.needs_row_id {
            let read = sqlx::query_scalar::<_, i64>("SELECT last_insert_rowid()").fetch_one(&mut **write);
            if read.await.map_err(|error| failed("failed").with_source(error))? == NO_ROW {
                return Err(failed("reads last_insert_rowid(), but no row was inserted before it"));
            }
        }
        let rows = self.count(write).await.map_err(|error| {
            let code = error.as_database_error().and_then(sqlx::error::DatabaseError::code);
            let why = code.map_or("failed".to_owned(), |code| format!("failed with code {code}"));
            failed(&why).with_source(error)
        })?;
        if write.has_rolled_back() {
            return Err(failed("ended the transaction"));
        }
        if self.needs_one_row && rows != 1 {
            return Err(failed(&format!("affected {rows} rows instead of 1")));
        }
        Ok(())
    }

    /// Runs the text, and returns the number of its changed rows.
    async fn count(&self, write: &mut Write) -> sqlx::Result<u64> {
        if !self.needs_one_row || is_one_statement(self.sql.as_str(), &COUNTED) {
            return self.execute(write).await;
        }
        // For another statement, SQLite reports the count of the last write again. The connection's total has
        // no such repeats, but includes the rows of triggers.
        let before = total_changes(write).await?;
        let reported = self.execute(write).await?;
        Ok(reported.min(total_changes(write).await?.saturating_sub(before)))
    }

    /// Returns the number of changed rows that sqlx reports.
    async fn execute(&self, write: &mut Write) -> sqlx::Result<u64> {
        let query = sqlx::query_with(self.sql.clone(), self.arguments.clone()).persistent(self.is_persistent);
        let results = write.execute_many(query).map_ok(|result| result.rows_affected());
        let rows: Vec<u64> = results.try_collect().await?;
        // The results end without an error if the connection's thread dies. A sharable text is one
        // statement, so its result shows that it has run. Another text may have run only in part.
        if rows.is_empty() || !self.is_sharable {
            thread::verify(write).await?;
        }
        Ok(rows.iter().sum())
    }
}

/// The connection remembers the row that another operation has inserted last, and only an insert replaces that.
async fn forget_row_id(write: &mut Write) -> sqlx::Result<()> {
    let sql = format!(
        "CREATE TEMP TABLE IF NOT EXISTS idem_row_id (unused); REPLACE INTO temp.idem_row_id (rowid) VALUES ({NO_ROW})"
    );
    sqlx::query(AssertSqlSafe(sql)).execute(&mut **write).await.map(drop)
}

async fn total_changes(write: &mut Write) -> sqlx::Result<u64> {
    sqlx::query_scalar("SELECT total_changes()").fetch_one(&mut **write).await
}

/// Returns whether a text is certainly one statement with one of these first words. It does not parse the
/// text, so it also refuses a leading comment, and a semicolon in a string.
fn is_one_statement(sql: &str, first_words: &[&str]) -> bool {
    let sql = sql.trim().trim_end_matches(';');
    let first_word = sql.split(|it: char| !it.is_ascii_alphabetic()).next().unwrap_or_default();
    !sql.contains(';') && first_words.iter().any(|word| word.eq_ignore_ascii_case(first_word))
}

fn refusal(kind: StoreErrorKind, number: usize, why: &str) -> StoreError {
    StoreError::new(kind, "commit").because(format!("statement {number} of the write set {why}"))
}
