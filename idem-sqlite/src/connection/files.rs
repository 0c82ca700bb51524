//! Creates the database's files, and detects that one was deleted or replaced. SQLite would go on writing to
//! a deleted file, so the store compares inodes itself.

use std::{
    fs::{self, OpenOptions},
    io,
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use idem_core::error::StoreErrorKind;
use tracing::{error, warn};

use super::error::Failure;

const REPLACED: &str = "the database file or its log was deleted or replaced while in use; keys may be missing, so the store \
     refuses all calls until the process starts again";

/// The paths and inodes that the database, its write-ahead log and the log's index had when the store opened.
pub(crate) struct Files {
    known: [(PathBuf, Inode); 3],
    is_replaced: AtomicBool,
}

type Inode = (u64, u64);

impl Files {
    pub(super) fn watch(path: PathBuf) -> Result<Self, Failure> {
        let known = |path: PathBuf| match inode(&path) {
            Ok(inode) => Ok((path, inode)),
            Err(error) => Err(cannot("open", &path, &error)),
        };
        let (log, index) = (known(beside(&path, "-wal"))?, known(beside(&path, "-shm"))?);
        Ok(Self { known: [known(path)?, log, index], is_replaced: AtomicBool::new(false) })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.known[0].0
    }

    pub(crate) fn verify(&self) -> Result<(), Failure> {
        for (path, known) in &self.known {
            match inode(path) {
                Ok(found) if found == *known && !self.is_replaced.load(Ordering::Relaxed) => {}
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    let reason = format!("cannot examine {}: {error}", path.display());
                    return Err(Failure::new(StoreErrorKind::Unavailable, reason));
                }
                Ok(_) | Err(_) => return Err(self.replaced()),
            }
        }
        Ok(())
    }

    /// Checks like [`verify`](Self::verify), but does not stop the store, because a folder may be deleted
    /// before its store is dropped.
    pub(super) fn are_in_place(&self) -> bool {
        let is_same = |(path, known): &(PathBuf, Inode)| inode(path).is_ok_and(|found| found == *known);
        !self.is_replaced.load(Ordering::Relaxed) && self.known.iter().all(is_same)
    }

    pub(super) fn has_log(&self) -> bool {
        fs::metadata(&self.known[1].0).is_ok_and(|log| log.len() > 0)
    }

    /// Stops the store for good.
    pub(super) fn replaced(&self) -> Failure {
        if !self.is_replaced.swap(true, Ordering::Relaxed) {
            error!(file = %self.path().display(), "{REPLACED}");
        }
        Failure::new(StoreErrorKind::Unavailable, REPLACED)
    }
}

#[cfg(unix)]
fn inode(path: &Path) -> io::Result<Inode> {
    use std::os::unix::fs::MetadataExt as _;
    #[cfg(target_os = "linux")]
    if let Some(inode) = inode_without_times(path) {
        return Ok(inode);
    }
    fs::metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Once the times of a file have been read, Linux 6.13 and later give its next write a new time, which the
/// next sync has to write too. std always reads them, and that slows each commit. It is still the fallback,
/// since a sandbox may forbid `statx`.
#[cfg(target_os = "linux")]
fn inode_without_times(path: &Path) -> Option<Inode> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
    let file = statx(CWD, path, AtFlags::empty(), StatxFlags::INO).ok()?;
    let has_inode = StatxFlags::from_bits_retain(file.stx_mask).contains(StatxFlags::INO);
    has_inode.then(|| (makedev(file.stx_dev_major, file.stx_dev_minor), file.stx_ino))
}

/// Windows neither deletes nor replaces a file that SQLite has open.
#[cfg(not(unix))]
fn inode(path: &Path) -> io::Result<Inode> {
    fs::metadata(path).map(|_| (0, 0))
}

pub(crate) fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Makes sure that the database exists, and returns its absolute path.
pub(super) fn prepare(path: &Path, must_exist: bool) -> Result<PathBuf, Failure> {
    let name = path.to_string_lossy();
    if name.is_empty() || name == ":memory:" || name.starts_with("file:") {
        return Err(Failure::invalid(
            "the database must be a file; in a test, use a temporary file, or idem::testing::SqliteHarness \
             of the feature `testing`",
        ));
    }
    let is_empty = |path: &Path| !fs::metadata(path).is_ok_and(|file| file.len() > 0);
    if !is_empty(&beside(path, "-wal")) && is_empty(path) {
        return Err(Failure::invalid(format!(
            "{name} is missing or empty, but its log is there; put the file back, or delete {name}-wal and \
             {name}-shm to start without keys"
        )));
    }
    // An existing file with such a name is still opened, because it may have keys.
    if (name.contains(char::is_control) || name.trim() != name) && !path.exists() {
        return Err(Failure::invalid(format!(
            "the name {name:?} has a control character, or a space at one end; remove it from the URL"
        )));
    }
    if !must_exist && create(path, None)? {
        warn!(file = %name, "created a new database, which knows no key");
    }
    // On Windows, std returns `\\?\C:\…`. SQLite 3.51 takes that for a network path, and never empties its log.
    let whole = dunce::canonicalize(path).map_err(|error| cannot("open", path, &error))?;
    if whole.is_dir() {
        return Err(Failure::invalid(format!("{name} is a folder")));
    }
    Ok(whole)
}

/// Creates a file that only its owner can read, or with the owner and permissions of the file `like`. Returns
/// `false` if the file exists.
pub(crate) fn create(path: &Path, like: Option<&Path>) -> Result<bool, Failure> {
    // Closing a file releases all of the process's locks on it, so no other store may open the file before
    // this function has closed it.
    static CREATING: Mutex<()> = Mutex::new(());
    let _alone = CREATING.lock();
    let creating = || -> io::Result<()> {
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create_new(true).open(path)?;
        let Some(like) = like.map(fs::metadata).transpose()? else { return Ok(()) };
        #[cfg(unix)]
        {
            use std::os::unix::fs::{MetadataExt as _, fchown};
            // Only root may change the owner, so an error is ignored. But root has to, or the database's
            // owner could not use the file.
            drop(fchown(&file, Some(like.uid()), Some(like.gid())));
        }
        file.set_permissions(like.permissions())
    };
    match creating() {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(cannot("create", path, &error)),
    }
}

fn cannot(verb: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::invalid(format!("cannot {verb} {}: {error}", path.display()))
}
