//! Scratch files on the disk of a SQLite file. The file itself is never opened.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use idem_conformance::{Harness, SqliteHarness, async_trait};
use idem_core::{BoxError, admin::Admin, error::Invalid};
use sqlx::sqlite::SqliteConnectOptions;

use super::{SCRATCH, Scratch};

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

/// One file in the folder, for one case of the suite.
pub(super) struct File(SqliteHarness);

#[async_trait]
impl Harness for File {
    #[expect(clippy::expect_used, reason = "a case fails by panicking")]
    async fn start() -> Self {
        let Some(Scratch::Sqlite(folder)) = SCRATCH.get() else { panic!("the trial has no folder") };
        Self(SqliteHarness::in_folder(folder).await.expect("a store"))
    }

    fn store(&self) -> Arc<dyn Admin> {
        self.0.store()
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.0.second().await
    }

    async fn elapse(&self, by: Duration) {
        self.0.elapse(by).await;
    }
}
