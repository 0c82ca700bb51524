//! How large the files of an audit may be. Memory grows with their rows, and time with their bytes.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use idem_console::{__command::refused, Refused};
use idem_core::BoxError;

const BYTES: u64 = 2 << 30;
pub(super) const EXPORT_ROWS: usize = 10_000_000;
pub(super) const LIST_LINES: usize = 20_000_000;
const REMEDY: &str = "audit a shorter period";

/// One file of an audit, which is read once, from its start to its end.
pub(crate) struct AuditFile {
    source: Box<dyn Read + Send>,
    /// How many more bytes it may have.
    room: u64,
}

impl AuditFile {
    /// Takes a stream whose length is not known.
    pub(crate) fn of(source: impl Read + Send + 'static) -> Self {
        Self { source: Box::new(source), room: BYTES }
    }

    /// Opens a file.
    ///
    /// # Errors
    /// The file cannot be opened, or is too large. The text has its path.
    pub(crate) fn open(path: &Path) -> Result<Self, BoxError> {
        let failed = |error: io::Error| format!("{}: {error}", path.display());
        let file = File::open(path).map_err(failed)?;
        if file.metadata().map_err(failed)?.len() > BYTES {
            return Err(Refused::Decision(format!("{}: {}", path.display(), too_large())).into());
        }
        Ok(Self::of(file))
    }
}

impl Read for AuditFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        self.room = self.room.checked_sub(length as u64).ok_or_else(|| io::Error::other(too_large()))?;
        Ok(length)
    }
}

fn too_large() -> Refused {
    Refused::Decision(format!("the file has more than {} GiB: {REMEDY}", BYTES >> 30))
}

/// Takes the number of the row that was just read.
pub(super) fn check_rows(number: usize, most: usize) -> Result<(), Refused> {
    if number <= most {
        return Ok(());
    }
    refused(format!("the file has more than {} million rows: {REMEDY}", most / 1_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_stream_ends_at_the_limit() {
        let mut file = AuditFile { room: 1 << 20, ..AuditFile::of(io::repeat(b'a')) };
        let error = io::copy(&mut file, &mut io::sink()).unwrap_err();
        assert_eq!(error.to_string(), "the file has more than 2 GiB: audit a shorter period");
    }
}
