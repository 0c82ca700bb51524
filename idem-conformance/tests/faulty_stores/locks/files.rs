//! The blocking part of the store: one file for each record, and its lock.

use std::{
    collections::{HashMap, HashSet},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, SystemTime},
};

use idem_core::{
    KeyId,
    admin::{Decided, LoggedDecision},
    error::{StoreError, StoreErrorKind},
    store::{OperationId, Record, Transition},
};
use tempfile::TempDir;

use super::{Design, Lock, Mistake};

#[derive(Debug)]
pub(super) struct Files {
    design: Design,
    folder: TempDir,
    ahead: Mutex<Duration>,
    /// The number in the name of each key's files.
    numbers: Mutex<HashMap<KeyId, usize>>,
    mutexes: Mutex<HashMap<KeyId, Arc<Mutex<()>>>>,
    /// The names that the lock service has set.
    held: Mutex<HashSet<KeyId>>,
    log: Mutex<HashMap<KeyId, Vec<LoggedDecision>>>,
}

impl Files {
    pub(super) fn new(design: Design, folder: TempDir) -> Self {
        fs::create_dir(folder.path().join("records")).unwrap();
        let (ahead, numbers, mutexes, held, log) = Default::default();
        Self { design, folder, ahead, numbers, mutexes, held, log }
    }

    pub(super) fn makes(&self, mistake: Mistake) -> bool {
        self.design.mistake == Some(mistake)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the store's clock")]
    pub(super) fn now(&self) -> SystemTime {
        SystemTime::now() + *self.ahead.lock().unwrap()
    }

    pub(super) fn elapse(&self, by: Duration) {
        *self.ahead.lock().unwrap() += by;
    }

    /// One whole write, from taking the lock to freeing it.
    pub(super) fn step<T>(
        &self,
        id: &KeyId,
        decide: impl FnOnce(Option<&Record>, SystemTime) -> Transition<T>,
        log: impl FnOnce(SystemTime) -> Option<LoggedDecision>,
    ) -> Result<T, StoreError> {
        let early = self.makes(Mistake::ClockBeforeLock).then(|| self.now());
        self.locked(id, || {
            let old = self.read(id)?;
            let now = early.unwrap_or_else(|| self.now());
            let Transition { write, answer } = decide(old.as_ref(), now);
            if let Some(new) = write {
                self.write(&new, log(now));
            }
            answer
        })
    }

    pub(super) fn read(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        read(&self.record_path(id))
    }

    pub(super) fn write(&self, record: &Record, entry: Option<LoggedDecision>) {
        // Whoever reads the log waits until the record is there too.
        let mut log = entry.is_some().then(|| self.log.lock().unwrap());
        let path = self.record_path(&record.id);
        if self.makes(Mistake::OverwritesInPlace) {
            write_durably(&path, record);
        } else {
            let temporary = self.folder.path().join(OperationId::random().to_string());
            write_durably(&temporary, record);
            if self.makes(Mistake::DeletesAndInserts) {
                let _was_there = fs::remove_file(&path);
                round_trip();
            }
            fs::rename(temporary, path).unwrap();
        }
        if let Some((log, mut entry)) = log.as_mut().zip(entry) {
            if self.makes(Mistake::LogEscapesNoTab) {
                let reason = entry.decided.reason().split('\t').next().unwrap();
                entry.decided = Decided::new(entry.decided.by(), reason).unwrap();
            }
            log.entry(record.id.clone()).or_default().push(entry);
        }
    }

    pub(super) fn decisions(&self, id: &KeyId) -> Vec<LoggedDecision> {
        self.log.lock().unwrap().get(id).cloned().unwrap_or_default()
    }

    /// Leaves out the records that cannot be read.
    pub(super) fn scan(&self) -> Result<Vec<Record>, StoreError> {
        // A record that is replaced during the scan may be listed twice.
        let entries = fs::read_dir(self.folder.path().join("records")).unwrap();
        let paths: HashSet<_> = entries.map(|entry| entry.unwrap().path()).collect();
        let mut records = Vec::new();
        for path in paths {
            match read(&path) {
                Ok(None) if self.makes(Mistake::ScanTripsOverVanishedFile) => {
                    return Err(StoreError::new(StoreErrorKind::Corrupt, "scan").with_source("no such file"));
                }
                found => records.extend(found.ok().flatten()),
            }
        }
        Ok(records)
    }

    pub(super) fn delete_if_expired(&self, id: &KeyId) -> bool {
        self.locked(id, || {
            let is_expired = self.read(id).ok().flatten().is_some_and(|record| record.is_expired(self.now()));
            let is_deleted = is_expired && fs::remove_file(self.record_path(id)).is_ok();
            if is_deleted && self.makes(Mistake::LockFileDeletedBySweep) {
                let _was_there = fs::remove_file(self.lock_path(id));
            }
            is_deleted
        })
    }

    /// The lock lasts as long as the returned file.
    pub(super) fn lock_file(&self, id: &KeyId) -> File {
        let record =
            self.makes(Mistake::LocksTheFileThatIsReplaced).then(|| File::open(self.record_path(id)));
        let file = record.and_then(Result::ok).unwrap_or_else(|| File::create(self.lock_path(id)).unwrap());
        file.lock().unwrap();
        file
    }

    fn locked<T>(&self, id: &KeyId, work: impl FnOnce() -> T) -> T {
        match self.design.lock {
            Lock::File => {
                let _lock = self.lock_file(id);
                let result = work();
                if self.makes(Mistake::LockFileDeletedAfterUse) {
                    let _was_there = fs::remove_file(self.lock_path(id));
                }
                result
            }
            Lock::Mutex => {
                let mutex = Arc::clone(self.mutexes.lock().unwrap().entry(id.clone()).or_default());
                let _lock = mutex.lock().unwrap();
                let result = work();
                if self.makes(Mistake::MutexEvictedAfterUse) {
                    self.mutexes.lock().unwrap().remove(id);
                }
                result
            }
            Lock::Service => {
                round_trip();
                while !self.held.lock().unwrap().insert(id.clone()) {
                    round_trip();
                }
                let result = work();
                self.held.lock().unwrap().remove(id);
                if self.makes(Mistake::UnlocksTwice) {
                    // As from the guard of a lock that was also freed by hand.
                    round_trip();
                    self.held.lock().unwrap().remove(id);
                }
                result
            }
        }
    }

    fn number(&self, id: &KeyId) -> usize {
        let mut numbers = self.numbers.lock().unwrap();
        let next = numbers.len();
        *numbers.entry(id.clone()).or_insert(next)
    }

    fn record_path(&self, id: &KeyId) -> PathBuf {
        self.folder.path().join(format!("records/{}", self.number(id)))
    }

    fn lock_path(&self, id: &KeyId) -> PathBuf {
        self.folder.path().join(format!("{}.lock", self.number(id)))
    }
}

/// The folder is in memory. Without the wait of a disk, calls on a busy machine would hardly ever overlap.
fn write_durably(path: &Path, record: &Record) {
    let bytes = record.encode();
    fs::write(path, &bytes).unwrap();
    thread::sleep(Duration::from_micros(100 + bytes.len() as u64 / 500));
}

/// Takes up to a quarter of a millisecond, as in a data centre.
fn round_trip() {
    thread::sleep(Duration::from_micros(OperationId::random().to_bytes()[15].into()));
}

fn read(path: &Path) -> Result<Option<Record>, StoreError> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Record::decode(&bytes.unwrap()).map(Some),
    }
}
