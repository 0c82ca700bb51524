//! Scratch files on the disk of a SQLite file. The file itself is never opened.

use std::{fs, path::PathBuf};

use idem_core::{BoxError, error::Invalid};
use sqlx::sqlite::SqliteConnectOptions;

pub(super) fn folder_beside(url: &str, name: &str) -> Result<PathBuf, BoxError> {
    let options: SqliteConnectOptions = url.parse()?;
    let file = options.get_filename();
    if url.contains(":memory:") || url.contains("mode=memory") || file.file_name().is_none() || file.is_dir()
    {
        return Err(Invalid::new("a SQLite address", "that of a file, such as sqlite://shop.db").into());
    }
    // A link may lead to another disk.
    let folder = file.canonicalize().unwrap_or_else(|_| file.to_owned()).with_file_name(name);
    fs::create_dir(&folder)
        .map_err(|error| format!("cannot create a folder beside {}: {error}", file.display()))?;
    Ok(folder)
}
