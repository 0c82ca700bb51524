//! The commands about the tables themselves.

use humantime::Duration;
use idem_core::{admin::Admin, encryption::Keyring, error::StoreError, store::MAX_SPAN};
use idem_postgres::{Checked, Distribution, PostgresStore, Replication, Settings, Warning};

use crate::{Output, arguments::Database, connect, exit, keyring};

/// How many rows one statement deletes.
const SWEPT: u32 = 1000;
/// The connections of two processes with the default pool, as during a deploy.
const TWO_POOLS: u32 = 70;
const POOLER: &str = "This URL leads to a pooler: the pools of all processes have to fit into its sessions, or in \
                      transaction mode into its limit of clients.\n";

pub(crate) async fn check(store: &PostgresStore, keys: Option<Keyring>) -> Output {
    let checked = store.check().await?;
    let shards = shards(checked.distribution);
    if checked.warnings.contains(&Warning::StandbyAbsent) {
        return Err(Warning::StandbyAbsent.to_string().into());
    }
    let standby = match checked.replication {
        Replication::Synchronous => "Commits wait for a synchronous standby.\n",
        Replication::Asynchronous => "The standbys are asynchronous: a failover can lose the last keys.\n",
        Replication::None => "This role sees no standby.\n",
        _ => "",
    };
    let warnings = warnings(&checked);
    let limit = checked.connection_limit.filter(|limit| *limit < TWO_POOLS).map(|limit| {
        format!(
            "This role may open only {limit} connections: the pools of all processes have to fit into them.\n"
        )
    });
    let limit = limit.unwrap_or_default();
    let pooler = if checked.has_pooler { POOLER } else { "" };
    let version = checked.server_version / 10_000;
    let (in_use, code) = keyring::check(store, keys).await;
    Ok((
        format!("{warnings}{standby}{limit}{pooler}{shards}Postgres {version} is fit for keys.\n{in_use}"),
        code,
    ))
}

/// Adds the command's own word to an error that ends with a remedy of the library.
pub(crate) fn with_remedy(error: &str) -> String {
    if let Some((_, rest)) = error.split_once("permission denied for table ")
        && let Some(table) =
            rest.split(' ').next().filter(|table| table.ends_with("_decision") || table.ends_with("_action"))
        && ["erase_scope", "sweep_decisions"].iter().any(|call| error.starts_with(call))
    {
        return format!("{error}; this needs GRANT SELECT, DELETE ON {table} TO the role");
    }
    if error.contains("the keyring is strict") {
        return format!("{error}; use the keyring without `strict` for this record");
    }
    let ours = [
        ("call migrate", "`idem migrate`"),
        ("Settings::unrelated_table", "`idem check --unrelated-table`"),
        ("Settings::durable_without_fsync", "`idem check --durable-without-fsync`"),
    ];
    let ours = ours.into_iter().find(|(theirs, _)| error.trim_end_matches(')').ends_with(theirs));
    ours.map_or_else(|| error.to_owned(), |(_, ours)| format!("{error}; with this command: {ours}"))
}

fn warnings(checked: &Checked) -> String {
    checked
        .warnings
        .iter()
        .map(|warning| format!("warning: {warning:?}: {warning}\n"))
        .collect::<Vec<_>>()
        .concat()
}

fn shards(distribution: Option<Distribution>) -> String {
    let column = distribution.map(|by| format!("{by:?}").to_lowercase());
    column.map_or_default(|column| format!("Citus distributes the keys by {column}.\n"))
}

pub(crate) async fn migrate(
    database: &Database,
    print: bool,
    no_transaction: bool,
    distribute: Option<Distribution>,
) -> Output {
    // `idem check` judges `fsync`, which would hide the warnings here.
    let store = connect(database, Settings::new().durable_without_fsync()).await?;
    if print {
        let sql = match distribute {
            Some(by) => store.distribution_sql(by).await?,
            None => store.migration().await?,
        };
        return Ok((printed(&sql, no_transaction), exit::DONE));
    }
    match distribute {
        Some(by) => store.distribute(by).await?,
        None => store.migrate().await?,
    }
    if !store.migration().await?.is_empty() {
        return Err(
            "this role may not change the tables: connect as their owner, or use --print; or a backup or a \
            vacuum uses them: try again after it"
                .into(),
        );
    }
    // A finding is no error here, since the service may have another role and other settings.
    let found = match store.check().await {
        Ok(checked) => warnings(&checked),
        Err(error) => format!("warning: check fails for this role: {}\n", with_remedy(&error.to_string())),
    };
    Ok((format!("The tables are up to date.\n{}{found}", shards(distribute)), exit::DONE))
}

pub(crate) fn printed(sql: &str, no_transaction: bool) -> String {
    let inner = sql.strip_prefix("BEGIN;\n").and_then(|rest| rest.strip_suffix("COMMIT;\n"));
    inner.filter(|_| no_transaction).unwrap_or(sql).to_owned()
}

pub(crate) async fn sweep(
    store: &dyn Admin,
    keep_answers: Option<Duration>,
    keep_decisions: Option<Duration>,
) -> Output {
    let mut swept = in_batches(async || store.sweep(SWEPT).await).await?;
    if let Some(span) = keep_decisions {
        swept += in_batches(async || store.sweep_decisions(MAX_SPAN.min(*span), SWEPT).await).await?;
    }
    let Some(span) = keep_answers else { return Ok((format!("{swept} rows deleted.\n"), exit::DONE)) };
    let dropped = in_batches(async || store.drop_answers(MAX_SPAN.min(*span), SWEPT).await).await?;
    Ok((format!("{swept} rows deleted, and {dropped} responses dropped.\n"), exit::DONE))
}

async fn in_batches(batch: impl AsyncFn() -> Result<u64, StoreError>) -> Result<u64, StoreError> {
    let mut sum = 0;
    loop {
        let last = batch().await?;
        sum += last;
        if last < u64::from(SWEPT) {
            return Ok(sum);
        }
    }
}
