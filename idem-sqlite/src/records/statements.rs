//! The statements that read and write the records of a transaction, for each number of rows.

use std::sync::{Arc, LazyLock};

use sqlx::AssertSqlSafe;

use super::row::{self, COLUMNS};

/// The numbers of rows that one statement can take. Each statement is a round trip to the connection's
/// thread, so it should take many rows. There are few sizes, so that all statements stay prepared.
const SIZES: [usize; 7] = [64, 32, 16, 8, 4, 2, 1];

type Statements = [(usize, Arc<str>); SIZES.len()];

pub(super) static READ: LazyLock<Statements> = LazyLock::new(|| {
    statements(2, |values| {
        format!(
            "SELECT scope, key, {COLUMNS} FROM (VALUES {values})
             CROSS JOIN idempotency_key ON scope = column1 AND key = column2"
        )
    })
});

pub(super) static READ_ONE: LazyLock<String> = LazyLock::new(|| {
    format!("SELECT scope, key, {COLUMNS} FROM idempotency_key WHERE scope = $2 AND key = $3")
});

/// The columns that stay the same for the life of an operation. The usual write leaves them out, because
/// SQLite rewrites an index for each assignment to its columns, even of the same value.
const LASTING: &[&str] = &["operation", "created_at"];

pub(super) static WRITE: LazyLock<Statements> =
    LazyLock::new(|| statements(row::VALUES, |values| upsert(values, LASTING)));
pub(super) static REPLACE: LazyLock<Statements> =
    LazyLock::new(|| statements(row::VALUES, |values| upsert(values, &[])));
pub(super) static WRITE_AND_COMMIT: LazyLock<Arc<str>> =
    LazyLock::new(|| (upsert(&parameters(row::VALUES), LASTING) + "; COMMIT").into());

/// Returns the statement that writes records. With `OR ROLLBACK`, a failure rolls the whole transaction back,
/// so that SQLite needs no statement journal.
fn upsert(values: &str, unchanged: &[&str]) -> String {
    let changed = COLUMNS.split(", ").filter(|column| !unchanged.contains(column));
    let new: Vec<String> = changed.map(|column| format!("{column} = excluded.{column}")).collect();
    format!(
        "INSERT OR ROLLBACK INTO idempotency_key (scope, key, name, {COLUMNS}) VALUES {values}
         ON CONFLICT (scope, key) DO UPDATE SET {}",
        new.join(", ")
    )
}

fn parameters(columns: usize) -> String {
    format!("({})", vec!["?"; columns].join(","))
}

fn statements(columns: usize, sql: impl Fn(&str) -> String) -> Statements {
    let row = parameters(columns);
    SIZES.map(|rows| (rows, sql(&vec![row.as_str(); rows].join(",")).into()))
}

/// Divides rows among the statements, the largest first.
pub(super) fn chunks<'a, T>(
    statements: &Statements,
    mut rest: &'a [T],
) -> Vec<(AssertSqlSafe<Arc<str>>, &'a [T])> {
    let mut chunks = Vec::new();
    for (size, sql) in statements {
        while let Some(chunk) = rest.split_off(..*size) {
            chunks.push((AssertSqlSafe(Arc::clone(sql)), chunk));
        }
    }
    chunks
}
