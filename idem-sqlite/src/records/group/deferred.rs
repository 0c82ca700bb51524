//! Finds out whether the schema may have a deferred constraint. SQLite checks one only at the commit, so in a
//! shared transaction one write set could satisfy a constraint that another has violated.

use tokio::sync::Mutex;

use crate::connection::write::Write;

/// No pragma lists deferred constraints, so this looks for the word that declares one.
const SEARCH: &str = "SELECT EXISTS (SELECT 1 FROM sqlite_schema WHERE instr(upper(sql), 'DEFERRED'))";

/// The last `schema_version` that was searched, with its result.
#[derive(Default)]
pub(super) struct DeferredConstraints(Mutex<Option<(Option<i64>, bool)>>);

impl DeferredConstraints {
    /// The caller has the write lock, so that no other connection changes the schema before the commit.
    pub(super) async fn may_exist(&self, write: &mut Write) -> sqlx::Result<bool> {
        let version = write.schema_version();
        let mut last = self.0.lock().await;
        if let Some((_, found)) = last.filter(|(searched, _)| *searched == version) {
            return Ok(found);
        }
        let found = sqlx::query_scalar(SEARCH).fetch_one(&mut **write).await?;
        *last = Some((version, found));
        Ok(found)
    }
}
