//! Checks that a Citus cluster has the tables in the right placement, and commits atomically and durably. A
//! *worker* here is a Citus node that holds shards.

use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::Connection as _;

use super::layout::Layout;
use crate::{
    PostgresStore,
    connection::{Columns, Kind},
};

/// `unknown`: the tables that this role can write and Citus does not know, except those named in `$1`, those
/// of extensions, and the `_late` of any store. Citus would commit the worker first and them afterwards.
///
/// `lossy`: the workers that may forget a commit. One that is down is no reason to refuse a start.
///
/// `grants`: the statements that this role needs for the functions of the table `$4` in the schema `$3`.
const CLUSTER: &str = "
SELECT ARRAY(
    SELECT format('%I.%I', n.nspname, c.relname) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname !~ '^(pg_|information_schema$)'
      AND c.oid NOT IN (SELECT logicalrelid FROM pg_dist_partition) AND NOT relation_is_a_known_shard(c.oid)
      AND has_schema_privilege(n.oid, 'USAGE')
      AND (has_any_column_privilege(c.oid, 'INSERT, UPDATE') OR has_table_privilege(c.oid, 'DELETE'))
      AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
      AND NOT (c.relname ~ '_late$'
        AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname = 'looked_until'))
      AND format('%I.%I', n.nspname, c.relname) <> ALL ($1)
    ORDER BY 1 LIMIT 20) AS unknown,
  ARRAY(
    SELECT format('%s on %s:%s', setting, nodename, nodeport)
    FROM run_command_on_workers($$SELECT string_agg(s, ' ') FROM unnest('{fsync,synchronous_commit}'::text[]) s
                                  WHERE current_setting(s) = 'off'$$), string_to_table(result, ' ') setting
    WHERE success AND NOT (setting = 'fsync' AND $2)) AS lossy,
  ARRAY(
    SELECT format('GRANT EXECUTE ON FUNCTION %I.%I TO %I', nspname, proname, current_user)
    FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE nspname = $3 AND proname IN ($4 || '_clock', $4 || '_wait', $4 || '_lock')
      AND NOT has_function_privilege(p.oid, 'EXECUTE')) AS grants";

const OWN_TABLES: &str = "this server is a worker node of Citus, and has tables of its own, whose keys no other node knows: \
    stop all processes, and dump the tables before you drop them. Then run `idem migrate --distribute` on the coordinator, \
    and restore their rows there";

/// Returns why the store must not be used, if there is a reason. `is_distributed` says whether Citus has
/// at least one of its tables.
pub(crate) async fn refusal(
    store: &PostgresStore,
    is_distributed: bool,
) -> Result<Option<String>, StoreError> {
    if !is_distributed {
        return Ok(store.connections.citus().is_worker().then(|| OWN_TABLES.to_owned()));
    }
    if let Some(reason) = store.lacks_citus(Kind::Check).await? {
        return Ok(Some(reason));
    }
    let (layout, settings) = (Layout::read(store, Kind::Check).await?, &store.settings);
    let (by, missing) = (layout.distribution(), layout.missing().join(", "));
    if let Some(reason) = layout.misplaced(by) {
        return Ok(Some(reason));
    }
    if !missing.is_empty() {
        let by = by.column();
        return Ok(Some(format!(
            "Citus has a part of the store, but not {missing}: run `idem migrate --distribute {by}` on the coordinator"
        )));
    }
    if store.connections.citus().distribution() != Some(by) {
        // The store learns of the distribution from a new connection.
        drop(store.connections.connect().await.map_err(|failure| failure.into_error("check"))?.close().await);
    }
    let rows = store
        .call(Kind::Check)
        .inspect(CLUSTER, |query| {
            query
                .bind(&settings.unrelated_tables)
                .bind(settings.durable_without_fsync)
                .bind(&settings.schema)
                .bind(&settings.table)
        })
        .await?;
    let cluster =
        Columns::of(rows.first().ok_or(StoreError::new(StoreErrorKind::Corrupt, "check"))?, "check");
    let list = |name| cluster.value::<Vec<String>>(name).map(|names| names.join(", "));
    let grants = cluster.value::<Vec<String>>("grants")?.join("; ");
    if !grants.is_empty() {
        return Ok(Some(format!("this role lacks privileges: {grants}")));
    }
    let (unknown, lossy) = (list("unknown")?, list("lossy")?);
    if !unknown.is_empty() {
        return Ok(Some(format!(
            "Citus does not know {unknown}, so a row there would not commit atomically with a response: distribute \
             each table, or call citus_add_local_table_to_metadata for it. If no transaction of idem writes it, \
             name it with Settings::unrelated_table"
        )));
    }
    Ok((!lossy.is_empty()).then(|| format!("a crash of a worker can lose claims: turn on {lossy}")))
}
