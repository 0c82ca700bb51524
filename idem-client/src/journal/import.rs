//! Reads the log of the `FileJournal` of idem 7dc7878.
//!
//! ```text
//! file  = "idemjrn1" | confirmed length | checksum | batch …       numbers have 8 bytes, little-endian
//! batch = length | checksum | (length | kind | change) …
//! ```

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::Path,
};

use futures_util::future::try_join_all;
use idem_core::{
    BoxError,
    error::{StoreError, StoreErrorKind},
};
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use super::{Entry, Journal, bytes::legacy};

const HEAD: usize = 24;
/// The length of a batch and its checksum.
const FRAME: usize = 16;
const ADDED: u8 = 1;
const CHANGED: u8 = 2;
const REMOVED: u8 = 3;
/// So many entries can share a wait for the disk.
const AT_ONCE: usize = 64;

/// Copies all intents from the file of a `FileJournal`, which idem had before release 0.1.0, and returns how
/// many were new.
///
/// Call it before the client records anything. The file is only read. Remove it afterwards, because a later
/// import would bring back the intents that were swept or forgotten since.
///
/// # Errors
/// `Unavailable` if the file cannot be read, or the old process has it open. `Corrupt` if it is no such file,
/// has another format, or has lost a confirmed write. `Invalid` if one of its names has another key in
/// `journal`. Also the errors of `journal`.
///
/// # Cancel safety
/// A dropped or failed call may have copied some intents. The next call copies the others.
pub async fn import_log(path: impl AsRef<Path>, journal: &dyn Journal) -> Result<usize, StoreError> {
    let path = path.as_ref().to_owned();
    let entries = spawn_blocking(move || {
        let bytes = read(&path).map_err(|error| failed(StoreErrorKind::Unavailable, &error))?;
        entries(&bytes).map_err(|error| failed(StoreErrorKind::Corrupt, &error))
    });
    let entries = entries.await.map_err(|panic| failed(StoreErrorKind::Unavailable, &panic))??;
    let mut added = 0;
    for some in entries.chunks(AT_ONCE) {
        let are_new = try_join_all(some.iter().map(|entry| add(journal, entry))).await?;
        added += are_new.into_iter().filter(|is_new| *is_new).count();
    }
    Ok(added)
}

async fn add(journal: &dyn Journal, entry: &Entry) -> Result<bool, StoreError> {
    let is_new = journal.add(entry).await?;
    if !is_new && journal.find(&entry.name).await?.is_some_and(|there| there.key != entry.key) {
        let reason = "a name of the log has another key in the journal, so its operation may have happened \
            twice: import the log into an empty journal, and compare the two";
        return Err(failed(StoreErrorKind::Invalid, &reason));
    }
    Ok(is_new)
}

fn failed(kind: StoreErrorKind, reason: &impl ToString) -> StoreError {
    StoreError::new(kind, "import").because(reason.to_string())
}

/// The old process locks a file beside the log for as long as it may write.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let path = path.canonicalize()?;
    let lock = match File::open(path.with_added_extension("lock")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return fs::read(path),
        lock => lock?,
    };
    let in_use = |error| io::Error::other(format!("stop the process that has the log open: {error}"));
    lock.try_lock_shared().map_err(in_use)?;
    fs::read(path)
}

fn entries(file: &[u8]) -> Result<Vec<Entry>, BoxError> {
    let ([magic @ [b'i', b'd', b'e', b'm', b'j', b'r', b'n', format], confirmed, sum, ..], _) =
        file.as_chunks::<8>()
    else {
        return Err("the file is no log of a FileJournal, or was emptied".into());
    };
    if *format != b'1' {
        return Err(
            format!("the log has format {}, and this code reads format 1", format.escape_ascii()).into()
        );
    }
    if !has_checksum(&[magic, confirmed], sum) {
        return Err("the head of the log is damaged: restore the file".into());
    }
    let (mut entries, mut offset) = (BTreeMap::new(), HEAD);
    while let Some(batch) = batch(file, offset) {
        apply(batch, &mut entries).map_err(|error| format!("{error}, in the batch at byte {offset}"))?;
        offset += FRAME + batch.len();
    }
    // A crash may have cut a later write short. Nothing was sent for it.
    if (offset as u64) < u64::from_le_bytes(*confirmed) {
        return Err(
            format!("a confirmed write at byte {offset} is damaged or missing: restore the file").into()
        );
    }
    Ok(entries.into_values().collect())
}

/// The batch at this offset, if it is complete.
fn batch(file: &[u8], offset: usize) -> Option<&[u8]> {
    let (length, rest) = file.get(offset..)?.split_first_chunk()?;
    let (sum, rest) = rest.split_at_checked(8)?;
    let batch = rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    has_checksum(&[length, &(offset as u64).to_le_bytes(), batch], sum).then_some(batch)
}

fn has_checksum(parts: &[&[u8]], sum: &[u8]) -> bool {
    parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize().starts_with(sum)
}

fn apply(mut batch: &[u8], entries: &mut BTreeMap<String, Entry>) -> Result<(), BoxError> {
    while !batch.is_empty() {
        let (kind, mut change) = take(&mut batch)?.split_first().ok_or("an empty change")?;
        match *kind {
            ADDED => {
                let entry = legacy::entry(change)?;
                entries.insert(entry.name.clone(), entry);
            }
            CHANGED => {
                let name = str::from_utf8(take(&mut change)?)?;
                entries.get_mut(name).ok_or("a change without an entry")?.progress =
                    legacy::progress(change)?;
            }
            REMOVED => {
                while !change.is_empty() {
                    entries.remove(str::from_utf8(take(&mut change)?)?);
                }
            }
            _ => return Err(format!("a change of the unknown kind {kind}").into()),
        }
    }
    Ok(())
}

/// Takes a length, and so many bytes.
fn take<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], BoxError> {
    let (length, rest) = bytes.split_first_chunk().ok_or("a length is cut short")?;
    *bytes = rest;
    Ok(bytes.split_off(..usize::try_from(u64::from_le_bytes(*length))?).ok_or("a change is cut short")?)
}
