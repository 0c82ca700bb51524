//! A place for files that is faster than a disk.

use std::{env, path::PathBuf, process::Command};

const MEMORY: &str = "/dev/shm";
/// A new Postgres needs 40 MB, and its write-ahead log may grow to 1 GB.
const ROOM_IN_MEMORY: u64 = 4 * 1024 * 1024;

/// A folder in memory with 4 GiB of room. `None` if there is none, or if `TMPDIR` names another place.
pub fn folder_in_memory() -> Option<PathBuf> {
    let has_room = || free_kilobytes(MEMORY).is_some_and(|free| free >= ROOM_IN_MEMORY);
    (env::var_os("TMPDIR").is_none() && has_room()).then(|| MEMORY.into())
}

/// The free space as `df` reports it. `None` if there is no such file system.
fn free_kilobytes(file_system: &str) -> Option<u64> {
    let output = Command::new("df").args(["-Pk", file_system]).output().ok()?;
    String::from_utf8(output.stdout).ok()?.lines().nth(1)?.split_whitespace().nth(3)?.parse().ok()
}
