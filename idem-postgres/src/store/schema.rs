//! Finds the schema of the store's tables. The schema is resolved once, so that a later change of the search
//! path cannot hide the tables.

use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::postgres::PgRow;
use tokio::time::Instant;

use crate::{
    connection::{Columns, Connections, Failure, Kind, Priority},
    settings::{LOG, Settings},
    sql::Sql,
};

/// Finds the schemas that have the table `$1`, the log of migrations, which every store has. This role may
/// use the schemas `found`, and may not use those in `hidden`.
const FIND: &str = "
SELECT current_schema()::text AS first, current_schemas(false)::text[] AS path,
  ARRAY(SELECT n.nspname::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relname = $1 AND has_schema_privilege(n.oid, 'USAGE') ORDER BY 1) AS found,
  ARRAY(SELECT n.nspname::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relname = $1 AND NOT has_schema_privilege(n.oid, 'USAGE') ORDER BY 1) AS hidden";

/// Returns the settings with the only schema that has the tables, if it is in the search path. If no schema
/// has them, takes the first schema of the search path. A schema that the operator has named is not looked
/// for.
pub(crate) async fn resolve(connections: &Connections, settings: Settings) -> Result<Settings, StoreError> {
    if settings.schema.is_some() {
        return Ok(settings);
    }
    let rows = find_schemas(connections, &settings).await.map_err(|failure| failure.into_error("connect"))?;
    let row = rows.first().ok_or(StoreError::new(StoreErrorKind::Corrupt, "connect"))?;
    let columns = Columns::of(row, "connect");
    let (found, path): (Vec<String>, Vec<String>) = (columns.value("found")?, columns.value("path")?);
    let refused = |reason| Err(StoreError::new(StoreErrorKind::Invalid, "connect").because(reason));
    let hidden: Vec<String> = columns.value("hidden")?;
    match (found.as_slice(), columns.value::<Option<String>>("first")?) {
        // A role with a schema of its own may be another tenant. For it, `check` only warns.
        ([], Some(first)) if first == "public" && !hidden.is_empty() => refused(format!(
            "there are tables of a store in {hidden:?}, which this role may not use, and new tables would not \
             know their keys: grant it USAGE there, or name the schema of this store with Settings::schema",
        )),
        ([], Some(first)) => Ok(settings.found_in(first)),
        ([], None) => refused("the search path has no schema that this role may use: create one".to_owned()),
        ([only], _) if path.contains(only) => Ok(settings.found_in(only.clone())),
        _ => refused(format!(
            "there are tables of a store in {found:?}, and the search path is {path:?}: \
             name the schema of this store with Settings::schema",
        )),
    }
}

async fn find_schemas(connections: &Connections, settings: &Settings) -> Result<Vec<PgRow>, Failure> {
    let log = format!("{}_{LOG}", settings.table);
    let mut checkout = connections.check_out(Priority::Normal, Instant::now()).await?;
    let (sql, deadline) = (Sql::new(FIND.to_owned(), None), Instant::now() + settings.call_timeout);
    checkout.send(Kind::Check, &sql, |query| query.bind(&log), deadline).await
}
