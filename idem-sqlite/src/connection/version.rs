//! Warns of a version of SQLite that can lose commits. The application's other dependencies may have chosen
//! the version.

use sqlx::SqliteConnection;
use tracing::warn;

pub(super) async fn warn_of_bugs(connection: &mut SqliteConnection) -> sqlx::Result<()> {
    let version: String = sqlx::query_scalar("SELECT sqlite_version()").fetch_one(connection).await?;
    if has_wal_reset_bug(&version) {
        warn!(
            version,
            "this SQLite has the WAL-reset bug, which can lose commits; use 3.51.3 or later, which \
             libsqlite3-sys has from 0.37 on. `cargo tree -i libsqlite3-sys` shows what holds it back"
        );
    }
    Ok(())
}

/// The fix is in 3.51.3, and in the last releases of two older branches.
fn has_wal_reset_bug(version: &str) -> bool {
    let numbers: Vec<u32> = version.split('.').map_while(|number| number.parse().ok()).collect();
    match numbers[..] {
        [3, 44, patch, ..] => patch < 6,
        [3, 50, patch, ..] => patch < 7,
        [3, minor, patch, ..] => (minor, patch) < (51, 3),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_without_the_fix_are_named() {
        for version in ["3.44.5", "3.45.3", "3.46.0", "3.50.2", "3.51.1", "3.51.2"] {
            assert!(has_wal_reset_bug(version), "{version}");
        }
        for version in ["3.44.6", "3.50.7", "3.51.3", "3.53.0", "3.100.0", "4.0.0"] {
            assert!(!has_wal_reset_bug(version), "{version}");
        }
    }
}
