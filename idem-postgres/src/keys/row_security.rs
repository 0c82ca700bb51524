//! Finds out whether row-level security hides keys or messages from the store's role.

use idem_core::error::StoreError;
use sqlx::postgres::PgRow;

use crate::{
    connection::{Columns, Kind},
    store::PostgresStore,
};

/// Reads only the catalogue and changes no setting, so it works behind a pooler. A role sees no row unless a
/// permissive policy for reading has a `USING` clause, and names `PUBLIC`, which is 0, or one of its roles.
const TABLES: &str = "
SELECT c.relname::text AS name, EXISTS (
    SELECT FROM pg_policy p, unnest(p.polroles) AS r
    WHERE p.polrelid = c.oid AND p.polpermissive AND p.polcmd IN ('r', '*') AND p.polqual IS NOT NULL
      AND CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END) AS has_policy
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1 AND c.relname IN ($2, $2 || '_outbox') AND row_security_active(c.oid)
ORDER BY 1";

/// Returns the tables to which row-level security applies, each with whether a policy may show rows.
pub(super) async fn tables(store: &PostgresStore) -> Result<Vec<(String, bool)>, StoreError> {
    let settings = &store.settings;
    let call = store.call(Kind::Check);
    let rows = call.inspect(TABLES, |query| query.bind(&settings.schema).bind(&settings.table)).await?;
    let table = |row: &PgRow| {
        let columns = Columns::of(row, "check");
        Ok((columns.value("name")?, columns.value("has_policy")?))
    };
    rows.iter().map(table).collect()
}
