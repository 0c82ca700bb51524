//! The commands about the tables themselves.

use idem_core::admin::Admin;
use idem_postgres::{PostgresStore, Warning};

use crate::{Output, arguments::Database, connect};

/// How many rows one statement deletes.
const SWEPT: u32 = 1000;

pub(crate) async fn check(store: &PostgresStore) -> Output {
    let checked = store.check().await?;
    let warnings =
        checked.warnings.iter().map(|warning| format!("warning: {warning:?}: {}\n", advice(*warning)));
    let warnings = warnings.collect::<Vec<_>>().concat();
    Ok((format!("{warnings}Postgres {} is fit for keys.\n", checked.server_version / 10_000), 0))
}

fn advice(warning: Warning) -> &'static str {
    match warning {
        Warning::FullPageWritesOff => {
            "a crash of the machine can damage the tables; turn full_page_writes on"
        }
        Warning::UntriedVersion => {
            "idem was not tested with this version of Postgres; run `idem conformance`"
        }
        Warning::InboxForgetsTooEarly => {
            "a late delivery would count as new; set inbox_retention above redelivery_horizon"
        }
        Warning::MigrationPending => "the store works, but without its newest features; run `idem migrate`",
        _ => "see the documentation of `idem_postgres::Warning`",
    }
}

pub(crate) async fn migrate(database: &Database, print: bool, no_transaction: bool) -> Output {
    let store = connect(database).await?;
    if print {
        return Ok((printed(&store.migration().await?, no_transaction), 0));
    }
    store.migrate().await?;
    if !store.migration().await?.is_empty() {
        return Err("this role may not change the tables: connect as their owner, or use --print".into());
    }
    Ok(("The tables are up to date.\n".to_owned(), 0))
}

pub(crate) fn printed(sql: &str, no_transaction: bool) -> String {
    let inner = sql.strip_prefix("BEGIN;\n").and_then(|rest| rest.strip_suffix("COMMIT;\n"));
    inner.filter(|_| no_transaction).unwrap_or(sql).to_owned()
}

pub(crate) async fn sweep(store: &dyn Admin) -> Output {
    let mut swept = 0;
    loop {
        let last = store.sweep(SWEPT).await?;
        swept += last;
        if last < u64::from(SWEPT) {
            return Ok((format!("{swept} rows deleted.\n"), 0));
        }
    }
}
