//! Copies all rows of one store into another. `idem copy --help` has the steps of a move.

mod actions;
mod row;

use std::{cmp::Ordering, collections::VecDeque};

use super::Admin;
use crate::error::{StoreError, StoreErrorKind};
pub use row::{Row, StoredMessage, Table};

/// Queues come before the outbox, so that their messages are added in their order.
const TABLES: [Table; 5] = [Table::Records, Table::Decisions, Table::Inbox, Table::Queues, Table::Outbox];

/// The rows of one table after a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// The table. The messages of [`Table::Queues`] count under [`Table::Outbox`].
    pub table: Table,
    /// The rows of the source. The target has each of them.
    pub rows: u64,
    /// The rows that this call has added.
    pub added: u64,
    /// The rows that only the target has.
    pub only_in_target: u64,
}

/// The three passes of a copy over all tables.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// Looks for conflicts in the target, before anything is written.
    Check,
    /// Adds the rows that the target lacks.
    Add,
    /// Verifies that the target has every row of the source.
    Compare,
}

/// Adds the records, decisions, inbox markers and messages of `from` to `to`, and then compares both. Between the
/// stores of idem, it also copies the logged actions of operators.
///
/// No process may use either store meanwhile. Nothing is overwritten, and `from` is only read. Memory does
/// not grow with the number of rows. `progress` gets the name of the pass (`checking`, `copying` or
/// `comparing`), the table, and the rows of the source that this pass has read.
///
/// # Errors
/// `Invalid` if both are the same store, if the target has other content for a key, or if only the target has
/// some open operation or unpublished message; then nothing was added.
/// `Invalid` too if a store has changed during the copy. The errors of both stores: call it again.
///
/// # Cancel safety
/// A dropped call has added some rows, each of them whole. The next call adds the others.
pub async fn run(
    from: &dyn Admin,
    to: &dyn Admin,
    mut progress: impl FnMut(&str, Table, u64) + Send,
) -> Result<Vec<Copied>, StoreError> {
    if from.identity().is_some() && from.identity() == to.identity() {
        return Err(refused(
            "the source and the target are the same store; name another database as the target".to_owned(),
        ));
    }
    let mut copied = TABLES.map(|table| Copied { table, rows: 0, added: 0, only_in_target: 0 });
    let mut actions = None;
    for (pass, name) in [(Pass::Check, "checking"), (Pass::Add, "copying"), (Pass::Compare, "comparing")] {
        if pass == Pass::Add {
            // They come first, since their table or its grant is the most likely to be missing.
            actions = actions::copy(from, to).await?;
        }
        for counts in &mut copied {
            let table = counts.table;
            merge(from, to, pass, counts, &mut |rows| progress(name, table, rows)).await?;
        }
    }
    let [records, decisions, inbox, queues, outbox] = copied;
    let mut copied = vec![records, decisions, inbox, Copied { added: outbox.added + queues.added, ..outbox }];
    copied.extend(actions);
    Ok(copied)
}

/// Makes one pass over one table, by reading the sorted rows of both stores side by side.
async fn merge(
    from: &dyn Admin,
    to: &dyn Admin,
    pass: Pass,
    counts: &mut Copied,
    progress: &mut (dyn FnMut(u64) + Send),
) -> Result<(), StoreError> {
    let (mut source, mut target) = (TableReader::of(from, counts.table), TableReader::of(to, counts.table));
    (counts.rows, counts.only_in_target) = (0, 0);
    // After the last row of the target, the source can have no conflict, so the check ends there.
    while (pass != Pass::Check || target.peek().await?.is_some()) && source.peek().await?.is_some() {
        let mut missing = Vec::new();
        for row in source.page.drain(..) {
            counts.rows += 1;
            match (target.seek(&row).await?, pass) {
                (Some(existing), _) if existing.has_content_of(&row) => {}
                (Some(_), Pass::Check) => {
                    return Err(refused(format!(
                        "the target has other content for {row:?}; nothing was added. Empty the target if a rehearsal \
                         has left this. If a service has used both stores, compare the two rows by hand"
                    )));
                }
                (None, Pass::Check) => {}
                (None, Pass::Add) => missing.push(row),
                (Some(_), Pass::Add) | (_, Pass::Compare) => return Err(changed(&row)),
            }
        }
        if !missing.is_empty() {
            to.import_rows(&missing).await?;
            counts.added += missing.len() as u64;
        }
        progress(counts.rows);
    }
    while pass != Pass::Add && target.peek().await?.is_some() {
        target.skip();
    }
    counts.only_in_target = target.skipped;
    match target.unfinished {
        // The source may have finished this operation or message since an earlier copy, so the target would
        // do the work a second time.
        Some(row) if pass == Pass::Check => Err(refused(format!(
            "only the target has {row:?}, which is unfinished and would go on there; nothing was added. Check \
             that source and target are not swapped. Then empty the target if a rehearsal has left this, or finish \
             it there"
        ))),
        Some(row) => Err(changed(&row)),
        None => Ok(()),
    }
}

fn changed(row: &Row) -> StoreError {
    StoreError::new(StoreErrorKind::Invalid, "compare").because(format!(
        "the stores differ in {row:?} after the copy: stop every process that uses one of them, and copy into \
         empty tables"
    ))
}

fn refused(reason: String) -> StoreError {
    StoreError::new(StoreErrorKind::Invalid, "copy").because(reason)
}

/// Reads the rows of one table, page by page.
struct TableReader<'a> {
    store: &'a dyn Admin,
    table: Table,
    page: VecDeque<Row>,
    last: Option<Row>,
    is_at_end: bool,
    /// The number of rows that [`seek`](Self::seek) did not return, which are the rows that only this store
    /// has.
    skipped: u64,
    /// The first skipped row that a worker or a relay would take up.
    unfinished: Option<Row>,
}

impl<'a> TableReader<'a> {
    fn of(store: &'a dyn Admin, table: Table) -> Self {
        Self {
            store,
            table,
            page: VecDeque::new(),
            last: None,
            is_at_end: false,
            skipped: 0,
            unfinished: None,
        }
    }

    async fn peek(&mut self) -> Result<Option<&Row>, StoreError> {
        if self.page.is_empty() && !self.is_at_end {
            let page = self.store.export_rows(self.table, self.last.as_ref()).await?;
            // If the store sorted differently, the next page could leave rows out, and no comparison would
            // notice.
            if !self.last.iter().chain(&page).is_sorted_by_key(|row| row.sort_key(self.table)) {
                return Err(StoreError::new(StoreErrorKind::Corrupt, "copy")
                    .because(format!("a store does not sort its {} byte by byte", self.table.name())));
            }
            (self.is_at_end, self.last) = (page.is_empty(), page.last().cloned());
            self.page = page.into();
        }
        Ok(self.page.front())
    }

    /// Skips ahead to the row with the id of `wanted`, and returns that row if it exists.
    async fn seek(&mut self, wanted: &Row) -> Result<Option<Row>, StoreError> {
        let table = self.table;
        while let Some(row) = self.peek().await? {
            match row.sort_key(table).cmp(&wanted.sort_key(table)) {
                Ordering::Greater => break,
                Ordering::Equal if row.has_id_of(wanted) => return Ok(self.page.pop_front()),
                Ordering::Equal | Ordering::Less => self.skip(),
            }
        }
        Ok(None)
    }

    fn skip(&mut self) {
        self.skipped += 1;
        // Unfinished messages are noted only in `Table::Outbox`, which also has the messages of the queues,
        // in an order that both stores share.
        let row = self.page.pop_front().filter(|row| self.table != Table::Queues && row.is_unfinished());
        self.unfinished = self.unfinished.take().or(row);
    }
}
