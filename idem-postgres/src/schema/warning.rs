//! What `check` warns of.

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
    /// A table is unlogged, so a crash or a failover empties it. Use `ALTER TABLE … SET LOGGED`.
    UnloggedTable,
    /// A schema that this role may not use has such tables too, whose keys this store does not know. Name the
    /// right schema with [`Settings::schema`](crate::Settings::schema).
    HiddenTables,
    /// This role cannot use the table with the suffix `_part`, which long journals need. Grant it `SELECT`,
    /// `INSERT` and `DELETE` there, without row level security.
    PartsDenied,
    /// A consumer of logical changes counts as a synchronous standby, so a failover can lose keys. Name only
    /// physical standbys in `synchronous_standby_names`.
    StandbyLogical,
    /// The default isolation level is above READ COMMITTED, which `begin` and `step` use all the same.
    /// Protect what they read with a conditional `UPDATE`, or with `SELECT … FOR UPDATE`.
    IsolationLowered,
    /// A logical subscription writes these tables. A relay or a worker here runs the jobs and operations of
    /// the source a second time. Start them only after the source has stopped, and drop the subscription.
    Subscribed,
}
