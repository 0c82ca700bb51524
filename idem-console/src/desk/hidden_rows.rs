//! Says whether row-level security hides rows from the reader, who would take them for absent.

use tracing::warn;

use crate::Desk;

/// What row-level security does to this role, with a sentence for the reader.
#[derive(Debug)]
pub enum HiddenRows {
    /// The role certainly sees nothing of a table.
    All(String),
    /// A policy decides what the role sees.
    ByPolicy(String),
}

impl HiddenRows {
    /// Returns `None` if the role sees every row. If the store cannot tell, that is only logged.
    pub async fn of(desk: &Desk) -> Option<Self> {
        let tables = desk.store.as_search()?.tables_with_row_security().await;
        let tables =
            tables.inspect_err(|error| warn!(%error, "row-level security could not be checked")).ok()?;
        let names = |with_policy: bool| {
            let chosen = tables.iter().filter(|(_, has_policy)| *has_policy == with_policy);
            let names: Vec<&str> = chosen.map(|(name, _)| name.as_str()).collect();
            (!names.is_empty()).then(|| names.join(" and "))
        };
        if let Some(names) = names(false) {
            return Some(Self::All(format!(
                "Row-level security hides every row of {names} from this role, so it cannot see what needs \
                 attention. Use a role that has BYPASSRLS or owns the tables without FORCE, or give each of idem's \
                 tables a policy that lets this role read it."
            )));
        }
        let names = names(true)?;
        Some(Self::ByPolicy(format!(
            "A policy of row-level security may hide rows of {names} from this role."
        )))
    }
}
