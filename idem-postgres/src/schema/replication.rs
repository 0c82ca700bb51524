//! Finds out which standbys the server has, and whether they get the store's commits.

use std::time::Duration;

use idem_core::error::{StoreError, StoreErrorKind};
use tokio::time::Instant;

use super::Warning;
use crate::{
    connection::{Columns, Kind, MAY_CONFIRM, NEEDED, Turn},
    sql::STANDBYS,
    store::PostgresStore,
};

/// The standbys of a server, as [`PostgresStore::check`] sees them. Replication of the storage is not visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replication {
    /// No standby is named, and this role sees none that is connected.
    None,
    /// Commits do not wait for a standby. A failover can lose the last keys.
    Asynchronous,
    /// Commits wait for a standby. A failover to it loses nothing that was acknowledged.
    Synchronous,
}

/// Senders of logical changes are no standbys.
const SENDERS: &str = "
SELECT count(*) AS senders, count(*) FILTER (WHERE NOT EXISTS (
  SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical')) AS physical
FROM pg_stat_get_wal_senders()";

/// The longest wait for a standby.
const WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn examine(store: &PostgresStore) -> Result<(Replication, Option<Warning>), StoreError> {
    let row = |sql: String| async move {
        let mut rows = store.call(Kind::Check).inspect(sql, |query| query).await?;
        rows.pop().ok_or(StoreError::new(StoreErrorKind::Corrupt, "check"))
    };
    let server = row(format!(
        "SELECT {STANDBYS}, ({NEEDED})::bigint AS needed, current_setting('synchronous_commit') = 'local' AS is_local,
           {MAY_CONFIRM} AS may_confirm, pg_has_role('pg_read_all_stats', 'USAGE') AS sees"
    ))
    .await?;
    let server = Columns::of(&server, "check");
    let needed = server.count("needed")?;
    let (senders, physical) = match row(SENDERS.to_owned()).await {
        Ok(row) => {
            (Columns::of(&row, "check").count("senders")?, Columns::of(&row, "check").count("physical")?)
        }
        // The right to read them was revoked.
        Err(error) if error.kind() == StoreErrorKind::Invalid => (needed, 0),
        Err(error) => return Err(error),
    };
    if needed == 0 {
        return Ok((if physical == 0 { Replication::None } else { Replication::Asynchronous }, None));
    }
    if server.value("is_local")? {
        return Ok((Replication::Asynchronous, Some(Warning::StandbyIgnored)));
    }
    let warning = if !server.value::<bool>("may_confirm")? {
        Some(Warning::CannotConfirm)
    } else if senders < needed || !confirms(store).await? {
        Some(Warning::StandbyAbsent)
    } else {
        (!server.value::<bool>("sees")?).then_some(Warning::StandbyUnseen)
    };
    Ok((Replication::Synchronous, warning))
}

async fn confirms(store: &PostgresStore) -> Result<bool, StoreError> {
    let session = store.sessions.enter(Turn::Other, Instant::now()).await;
    let mut session = session.map_err(|failure| failure.into_error("check"))?;
    Ok(session.confirm(Instant::now() + store.settings.call_timeout.min(WITHIN)).await.is_ok())
}
