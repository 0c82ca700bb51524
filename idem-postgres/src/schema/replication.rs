//! Finds out which standbys the server has, and whether they get the store's commits.

use std::time::Duration;

use idem_core::error::{StoreError, StoreErrorKind};
use tokio::time::Instant;

use super::Warning;
use crate::{
    connection::{Columns, Kind, MAY_CONFIRM, NEEDED, Origin, Priority, after_sending},
    sql::{BACKEND, STANDBYS},
    store::PostgresStore,
};

/// The standbys of a server, as [`PostgresStore::check`] sees them. Replication of the storage is not
/// visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replication {
    /// This role sees no standby, and commits wait for none.
    None,
    /// Commits do not wait for a standby. A failover can lose the last keys.
    Asynchronous,
    /// Commits wait for a standby. A failover to it loses nothing that was acknowledged.
    Synchronous,
}

/// Counts the WAL senders. Only the `physical` ones are standbys. `stand_ins` are consumers of logical
/// changes that the server accepts as synchronous standbys.
const SENDERS: &str = "
SELECT count(*) AS senders, count(*) FILTER (WHERE NOT is_logical) AS physical,
  count(*) FILTER (WHERE is_logical AND sync_state IN ('sync', 'quorum', 'potential')) AS stand_ins
FROM pg_stat_get_wal_senders(), LATERAL (
  SELECT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid AND slot_type = 'logical') AS is_logical) l";

/// The longest wait for a standby.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn examine(store: &PostgresStore) -> Result<(Replication, Option<Warning>), StoreError> {
    let row = |sql: String| async move {
        let mut rows = store.call(Kind::Check).inspect(sql, |query| query).await?;
        rows.pop().ok_or(StoreError::new(StoreErrorKind::Corrupt, "check"))
    };
    let server = row(format!(
        "SELECT {STANDBYS}, ({NEEDED})::bigint AS needed, current_setting('synchronous_commit') = 'local' AS is_local,
           {MAY_CONFIRM} AS may_confirm, pg_has_role('pg_read_all_stats', 'USAGE') AS sees, {BACKEND}"
    ))
    .await?;
    let origin = store.connections.server().origin_of(&server);
    let origin = origin.map_err(|error| after_sending(error).into_error("check"))?;
    let server = Columns::of(&server, "check");
    let needed = server.count("needed")?;
    let (senders, physical, has_logical_standby) = match row(SENDERS.to_owned()).await {
        Ok(row) => {
            let count = |name| Columns::of(&row, "check").count(name);
            // A role without `pg_read_all_stats` sees no states, and can only count.
            (count("senders")?, count("physical")?, count("stand_ins")? > 0 || count("physical")? < needed)
        }
        // The right to read them was revoked.
        Err(error) if error.kind() == StoreErrorKind::Invalid => (needed, 0, false),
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
    } else if senders < needed || !confirms(store, origin).await? {
        Some(Warning::StandbyAbsent)
    } else if has_logical_standby {
        let replication = if physical == 0 { Replication::None } else { Replication::Asynchronous };
        return Ok((replication, Some(Warning::StandbyLogical)));
    } else {
        (!server.value::<bool>("sees")?).then_some(Warning::StandbyUnseen)
    };
    Ok((Replication::Synchronous, warning))
}

/// Returns whether the standbys confirm a commit in time. `origin` identifies their primary.
async fn confirms(store: &PostgresStore, origin: Origin) -> Result<bool, StoreError> {
    let checkout = store.connections.check_out(Priority::Normal, Instant::now()).await;
    let mut checkout = checkout.map_err(|failure| failure.into_error("check"))?;
    Ok(checkout
        .confirm(origin, Instant::now() + store.settings.call_timeout.min(CONFIRM_TIMEOUT))
        .await
        .is_ok())
}
