//! Counts the records and bytes of a store, and refuses new operations at its limits.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::{Record, State},
};

/// The default limit for the number of records: about 1 GiB with records of 1 KiB.
pub const MAX_RECORDS: usize = 1 << 20;

/// Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct Room {
    records: Arc<AtomicUsize>,
    bytes: Arc<AtomicUsize>,
    pub(crate) max_records: usize,
    pub(crate) max_bytes: usize,
}

/// The setting that refused a new operation, and its value.
pub(crate) struct Full(&'static str, usize);

impl From<Full> for StoreError {
    fn from(Full(setting, limit): Full) -> Self {
        Self::new(StoreErrorKind::Unavailable, "claim").because(format!(
            "the store is full; shorten the retention or raise the limit; {setting}={limit}"
        ))
    }
}

impl Room {
    pub(crate) fn new() -> Self {
        Self { records: Arc::default(), bytes: Arc::default(), max_records: MAX_RECORDS, max_bytes: 1 << 30 }
    }

    /// Counts `new` in place of `old`. An operation that has begun is never refused: its effects may be done.
    pub(crate) fn take(&self, old: Option<&Record>, new: &Record) -> Result<(), Full> {
        let (before, after) = (old.map_or(0, size), size(new));
        let has_begun = old.is_some_and(|old| old.operation == new.operation);
        let fits = |bytes| Some(bytes - before + after).filter(|bytes| has_begun || *bytes <= self.max_bytes);
        self.bytes.try_update(Relaxed, Relaxed, fits).map_err(|_| Full("max_bytes", self.max_bytes))?;
        if old.is_some() {
            return Ok(());
        }
        let fits = |count| (count < self.max_records).then_some(count + 1);
        if self.records.try_update(Relaxed, Relaxed, fits).is_err() {
            self.bytes.fetch_sub(after, Relaxed);
            return Err(Full("max_records", self.max_records));
        }
        Ok(())
    }

    pub(crate) fn free(&self, record: &Record) {
        self.records.fetch_sub(1, Relaxed);
        self.bytes.fetch_sub(size(record), Relaxed);
    }
}

/// The bytes of all parts whose length varies.
fn size(record: &Record) -> usize {
    let id = record.id.scope().as_str().len() + record.id.key().as_str().len();
    let request = record.request.as_ref().map_or(0, |request| request.route().len() + request.data().len());
    // `data` would copy a long journal at each checkpoint.
    let point = record.point.as_ref().map_or(0, |point| {
        let stable = point.stable().end;
        point.name().len() + stable + point.data_from(stable).len()
    });
    let answer = match &record.state {
        State::Completed { response, .. } => response.size(),
        State::InProgress | State::Failed { .. } => 0,
    };
    id + request + point + answer
}
