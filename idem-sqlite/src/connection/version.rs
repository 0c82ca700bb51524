//! Refuses a version of SQLite that can lose commits. The application's other dependencies may have chosen
//! the version.

use sqlx::SqliteConnection;

use super::error::Failure;

pub(super) async fn check(connection: &mut SqliteConnection) -> Result<(), Failure> {
    let version: String = sqlx::query_scalar("SELECT sqlite_version()").fetch_one(connection).await?;
    if !has_wal_reset_bug(&version) {
        return Ok(());
    }
    // sqlx 0.8 locks the old version through a driver that may be off, and `cargo tree` then leaves it out.
    Err(Failure::invalid(format!(
        "SQLite {version} has the WAL-reset bug, which can lose commits: update libsqlite3-sys to 0.37 or later \
         (0.38.2 with `bundled-sqlcipher`). For that, upgrade sqlx 0.8, even if you use it only for Postgres, and any \
         other dependency that `cargo tree -i libsqlite3-sys` names. Or keep the keys in Postgres; move existing ones \
         with `idem copy`, and never to an empty store"
    )))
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
