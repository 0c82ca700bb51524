//! Recovery points, which say how far an operation has come, and the rule for how long a new owner may repeat
//! its work.

use std::{
    fmt,
    ops::Range,
    sync::{Arc, OnceLock, PoisonError, RwLock},
    time::Duration,
};

use bytes::Bytes;

use crate::error::Invalid;

/// A committed checkpoint that says how far an operation has come.
///
/// The checkpoints of an operation are numbered from 1, over all its owners. A store writes a checkpoint only
/// if its number is higher than the last one. So a late statement does not undo a later one.
///
/// **Source:** B. Leach, "Implementing Stripe-like Idempotency Keys in Postgres" (recovery points).
#[derive(Clone)]
#[doc(alias = "journal")]
pub struct RecoveryPoint {
    checkpoint: u64,
    name: String,
    /// The data after the prefix.
    data: Bytes,
    /// The start of long data, and the whole data once it was asked for.
    prefix: Option<Arc<(Prefix, OnceLock<Bytes>)>>,
    needs_sync: bool,
    keeps_doubt: bool,
    /// The operation has done nothing so far. The journal sets this flag, so that encrypting a long journal
    /// need not decode it.
    pub(crate) is_nothing_done: bool,
}

/// The first bytes of a long journal, which all later checkpoints of a claim share, so that no checkpoint has
/// to copy them.
#[derive(Clone, Default)]
pub(crate) struct Prefix {
    bytes: Arc<RwLock<Vec<u8>>>,
    /// See [`RecoveryPoint::stable`].
    stable: Range<usize>,
}

impl Prefix {
    pub(crate) fn len(&self) -> usize {
        self.stable.end
    }

    /// Appends bytes. Earlier clones keep their length, and so their content.
    pub(crate) fn extend(&mut self, more: &[u8]) {
        let mut bytes = self.bytes.write().unwrap_or_else(PoisonError::into_inner);
        debug_assert_eq!(bytes.len(), self.stable.end, "only the longest clone grows");
        bytes.extend_from_slice(more);
        self.stable.end = bytes.len();
    }

    /// Returns a clone that ends where this range ends, and in which the bytes before the range count as
    /// committed.
    pub(crate) fn with_stable(&self, stable: Range<usize>) -> Self {
        Self { bytes: Arc::clone(&self.bytes), stable }
    }

    /// Notes that a checkpoint with this prefix is committed.
    pub(crate) fn confirm(&mut self) {
        self.stable.start = self.stable.end;
    }
}

impl RecoveryPoint {
    /// The maximum length of the name, in bytes.
    pub const MAX_NAME: usize = 255;
    /// The maximum size of the data, in bytes. Store only what a resumed run needs.
    pub const MAX_DATA: usize = 1 << 20;
    /// The maximum size of the data of a [`long`](Self::long) point, in bytes.
    pub const MAX_LONG_DATA: usize = 64 << 20;

    /// Creates a checkpoint with its number, its name and the data that a resumed run needs.
    ///
    /// # Errors
    /// [`Invalid`] if the number is 0 or above `i64::MAX`; if the name is empty, has a NUL or is longer than
    /// [`Self::MAX_NAME`] bytes; or if the data is larger than [`Self::MAX_DATA`] bytes.
    pub fn new(checkpoint: u64, name: impl Into<String>, data: impl Into<Bytes>) -> Result<Self, Invalid> {
        let data = data.into();
        if data.len() > Self::MAX_DATA {
            return Err(Invalid::new("recovery point data", "at most 1048576 bytes").seen(data.len()));
        }
        Self::long(checkpoint, name, data)
    }

    /// Like [`new`](Self::new), for a store that raises
    /// [`KeyStore::max_recovery_data`](crate::KeyStore::max_recovery_data) and reads a point back.
    ///
    /// # Errors
    /// As for [`new`](Self::new), but the data may have [`Self::MAX_LONG_DATA`] bytes.
    pub fn long(checkpoint: u64, name: impl Into<String>, data: impl Into<Bytes>) -> Result<Self, Invalid> {
        let (name, data) = (name.into(), data.into());
        if checkpoint == 0 || i64::try_from(checkpoint).is_err() {
            return Err(Invalid::new("checkpoint", "a number from 1 to i64::MAX").seen(checkpoint));
        }
        if name.is_empty() || name.len() > Self::MAX_NAME || name.contains('\0') {
            return Err(
                Invalid::new("recovery point name", "1 to 255 bytes of text without NUL").seen(name.len())
            );
        }
        if data.len() > Self::MAX_LONG_DATA {
            return Err(Invalid::new("recovery point data", "at most 67108864 bytes").seen(data.len()));
        }
        Ok(Self {
            checkpoint,
            name,
            data,
            prefix: None,
            needs_sync: true,
            keeps_doubt: false,
            is_nothing_done: false,
        })
    }

    /// Puts a shared prefix before the data of this point.
    pub(crate) fn after(self, prefix: Option<&Prefix>) -> Self {
        Self { prefix: prefix.map(|prefix| Arc::new((prefix.clone(), OnceLock::new()))), ..self }
    }

    pub(crate) fn with_sync(self, needs_sync: bool) -> Self {
        Self { needs_sync, ..self }
    }

    /// Returns whether the write has to be on the disk and on synchronous standbys before it is confirmed.
    /// Otherwise it has to get there with the next such write, or soon if none follows. Not a stable
    /// interface.
    #[doc(hidden)]
    pub fn needs_sync(&self) -> bool {
        self.needs_sync
    }

    /// Sets [`keeps_doubt`](Self::keeps_doubt), which is `false` by default.
    #[must_use]
    pub fn with_doubt(self, keeps_doubt: bool) -> Self {
        Self { keeps_doubt, ..self }
    }

    /// Returns whether a decision with this point only notes a stop or a retry. The store then keeps the
    /// operation in doubt, with [`RepeatUntil::Never`](crate::store::RepeatUntil::Never).
    pub fn keeps_doubt(&self) -> bool {
        self.keeps_doubt
    }

    /// Returns the number of the checkpoint.
    pub fn checkpoint(&self) -> u64 {
        self.checkpoint
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the data that a resumed run needs.
    pub fn data(&self) -> &Bytes {
        self.prefix.as_deref().map_or(&self.data, |(_, whole)| whole.get_or_init(|| self.data_from(0)))
    }

    /// Returns the bytes of the data that have become final with this checkpoint; `0..0` for short data.
    ///
    /// A store may ignore this range, and write the whole data with each checkpoint. For an operation with many
    /// effects, it is faster to write the final bytes only once:
    ///
    /// * The bytes before the range were final in the last checkpoint that the store confirmed, so keep them.
    /// * Append the bytes in the range to those. No later checkpoint of the same claim changes them.
    /// * Replace the bytes after the range with each checkpoint.
    pub fn stable(&self) -> Range<usize> {
        self.prefix.as_deref().map_or(0..0, |(prefix, _)| prefix.stable.clone())
    }

    /// Returns the data from this byte on, without the cost of copying the bytes before it.
    pub fn data_from(&self, offset: usize) -> Bytes {
        let rest = self.data.slice(offset.saturating_sub(self.stable().end).min(self.data.len())..);
        let Some((prefix, _)) = self.prefix.as_deref() else { return rest };
        let bytes = prefix.bytes.read().unwrap_or_else(PoisonError::into_inner);
        [bytes.get(offset..prefix.len()).unwrap_or_default(), &rest].concat().into()
    }
}

impl PartialEq for RecoveryPoint {
    fn eq(&self, other: &Self) -> bool {
        self.checkpoint == other.checkpoint && self.name == other.name && self.data() == other.data()
    }
}

impl Eq for RecoveryPoint {}

/// Shows the number and the name but not the data, which may be confidential.
impl fmt::Debug for RecoveryPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryPoint")
            .field("checkpoint", &self.checkpoint)
            .field("name", &self.name)
            .field("data_bytes", &self.data().len())
            .finish_non_exhaustive()
    }
}

/// Until when a *new* owner may repeat the work. Each checkpoint has this instruction.
///
/// The engine uses [`Never`](Self::Never) for the start record of work that runs at most once, and
/// [`Always`](Self::Always) to withdraw a start record. The others are for effects whose provider recognises
/// an idempotency key for some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Repeat {
    /// The work may always be repeated. No effect is open.
    Always,
    /// Until this time from now, by the clock of the store. For the first start record of a keyed effect. An
    /// earlier end stays.
    Until(Duration),
    /// The work must not be repeated. For the first start record of an effect without an idempotency key.
    Never,
    /// No change, for a further start record of the same effect. The store returns `TooLate` if the time for
    /// a repeat is over.
    Again,
    /// No change, for a result while another effect is open.
    Keep,
}
