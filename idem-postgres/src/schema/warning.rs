//! What `check` warns of.

use std::fmt;

/// A setting that makes a promise of the store weaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// `full_page_writes` is off. A crash of the machine can damage the table. Turn it on.
    FullPageWritesOff,
    /// The server is newer than Postgres 18. This crate was not tested with it.
    UntriedVersion,
    /// The inbox forgets an event that may still be delivered again, and then takes it for a new one. Set
    /// [`Settings::inbox_retention`] to a longer time than [`Settings::redelivery_horizon`].
    ///
    /// [`Settings::inbox_retention`]: crate::Settings::inbox_retention
    /// [`Settings::redelivery_horizon`]: crate::Settings::redelivery_horizon
    InboxForgetsTooEarly,
    /// A migration is pending. The store works, except for the features that the migration adds. Call
    /// [`PostgresStore::migrate`](crate::PostgresStore::migrate), or apply
    /// [`PostgresStore::migration`](crate::PostgresStore::migration).
    MigrationPending,
    /// A synchronous standby is named, but `synchronous_commit` is `local`, so a failover can lose keys. Set
    /// it to `on`.
    StandbyIgnored,
    /// The synchronous standby does not respond, so every commit waits. Start it, or take it out of
    /// `synchronous_standby_names`.
    StandbyAbsent,
    /// This role cannot see the positions of the standbys, so it tells a cancelled wait only by its duration.
    /// Grant it `pg_read_all_stats`.
    StandbyUnseen,
    /// This role cannot confirm that a standby has a commit. Grant it `EXECUTE` on `pg_logical_emit_message`,
    /// `pg_stat_get_wal_senders` and `pg_current_wal_flush_lsn`.
    CannotConfirm,
    /// A schema that this role may not use has such tables too, whose keys this store does not know. Name the
    /// right schema with [`Settings::schema`](crate::Settings::schema).
    HiddenTables,
    /// This role cannot use the table with the suffix `_part`, which long journals need. Grant it `SELECT`,
    /// `INSERT` and `DELETE` there, without row level security.
    PartsDenied,
    /// This role cannot delete from the table with the suffix `_action`, so an erase fails or leaves rows
    /// there, and `keep_decisions` leaves old actions. If you erase records or use `keep_decisions` with this
    /// role, grant it `SELECT` and `DELETE` there, without row level security.
    ActionsDenied,
    /// A consumer of logical changes counts as a synchronous standby, so a failover can lose keys. Name only
    /// physical standbys in `synchronous_standby_names`.
    StandbyLogical,
    /// The default isolation level is above READ COMMITTED, which `begin` and `step` use all the same.
    /// Only the command reports this as a warning. A service needs
    /// [`Settings::accept_read_committed`](crate::Settings::accept_read_committed) to start.
    IsolationLowered,
    /// A logical subscription writes these tables. A relay or a worker here runs the jobs and operations of
    /// the source a second time. Start them only after the source has stopped, and drop the subscription.
    Subscribed,
    /// The server is a worker node of Citus, which can lose committed writes while a shard moves. Only the command
    /// reports this as a warning. A service needs
    /// [`Settings::accept_citus_worker`](crate::Settings::accept_citus_worker) to start.
    CitusWorker,
}

/// Says what is wrong, and what to do.
impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FullPageWritesOff => {
                "a crash of the machine can damage the tables; turn full_page_writes on"
            }
            Self::UntriedVersion => {
                "idem was not tested with this version of Postgres; run `idem conformance`"
            }
            Self::InboxForgetsTooEarly => {
                "a late delivery would count as new; set inbox_retention above redelivery_horizon"
            }
            Self::MigrationPending => "the store works, but without its newest features; run `idem migrate`",
            Self::StandbyIgnored => "commits do not wait for the named standby; set synchronous_commit to on",
            Self::StandbyAbsent => {
                "every commit waits for a standby that does not answer; start it, or take it out of \
                 synchronous_standby_names"
            }
            Self::StandbyLogical => {
                "a consumer of logical changes counts as a synchronous standby, and cannot take over; name only real \
                 standbys in synchronous_standby_names"
            }
            Self::StandbyUnseen => {
                "a cancelled wait for the standby may go unnoticed; grant this role pg_read_all_stats"
            }
            Self::CannotConfirm => {
                "this role cannot confirm that the standby has a commit; grant it EXECUTE on \
                 pg_logical_emit_message, pg_stat_get_wal_senders and pg_current_wal_flush_lsn"
            }
            Self::HiddenTables => {
                "a schema that this role may not use has such tables too; name the right one with Settings::schema or --schema"
            }
            Self::PartsDenied => {
                "long journals need the _part table; grant this role SELECT, INSERT and DELETE on it, without \
                 row level security"
            }
            Self::ActionsDenied => {
                "an erase and keep_decisions need the _action table; if this role does either, grant it SELECT and \
                 DELETE on that table, without row level security"
            }
            Self::IsolationLowered => {
                "the default isolation level is higher, but `begin` and `step` use READ COMMITTED; protect what they \
                 read with a conditional UPDATE, or with SELECT ... FOR UPDATE"
            }
            Self::CitusWorker => {
                "this server is a worker node of Citus, which can lose committed writes while a shard moves: connect \
                 to the coordinator, or follow the rules of Settings::accept_citus_worker and call it"
            }
            Self::Subscribed => {
                "a logical subscription writes these tables; start no process here until it has ended, or jobs and \
                 operations run on both servers"
            }
        })
    }
}
