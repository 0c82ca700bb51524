//! The keys of encryption, and the part of `idem check` that lists those in use.

use std::env;

use idem_core::{
    BoxError,
    admin::{
        Admin, Filter, Search,
        copy::{Row, Table},
    },
    encryption::{Keyring, Usage, usage},
    error::Invalid,
};

use crate::{arguments::Database, exit, refusal, table::table};

pub(crate) const NEEDED: &str =
    "Give that key with --keyring or IDEM_KEYRING. If the keyring has it already, the value is damaged.";

const VARIABLES: [&str; 2] = ["IDEM_KEYRING", "IDEM_KEYRING_FILE"];

pub(crate) fn of(database: &Database) -> Result<Option<Keyring>, Invalid> {
    if let Some(file) = &database.keyring {
        return Keyring::from_file(file).map(Some);
    }
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    VARIABLES.into_iter().any(is_set).then(Keyring::from_env).transpose()
}

/// Lists the keys in use, with an exit code. It fails if this keyring could not open all content.
pub(crate) async fn check(store: &dyn Search, keyring: Option<Keyring>) -> (String, u8) {
    let keyring = keyring.as_ref();
    if keyring.is_none() {
        if let Some(name) = VARIABLES.into_iter().find(|name| env::var_os(name).is_some()) {
            return check_empty_variable(store, name).await;
        }
        // Reading every row would make the check slow for a service without encryption.
        if !seems_encrypted(store).await {
            return (String::new(), exit::DONE);
        }
    }
    let used = match usage(store).await {
        Ok(used) => used,
        Err(error) => {
            let code = if keyring.is_some() { exit::FAILED } else { exit::DONE };
            return (format!("The keys in use could not be listed: {error}\n"), code);
        }
    };
    let listed = table_of_keys(&used, keyring);
    if keyring.is_some_and(|keyring| used.iter().any(|it| refuses(keyring, it.key_id.as_ref()))) {
        return (
            format!("\n{listed}\nA service with this keyring could not open all that is stored.\n"),
            exit::FAILED,
        );
    }
    (format!("\n{listed}"), exit::DONE)
}

/// A script has lost its key, or a deployment without encryption passes the variable anyway.
async fn check_empty_variable(store: &dyn Search, name: &str) -> (String, u8) {
    let newest = store.list_records(&Filter::default()).await.unwrap_or_default().records;
    if newest.iter().any(|record| !record.sealed().is_empty()) || seems_encrypted(store).await {
        return (format!("\n{name} is empty, but this database has encrypted content.\n"), exit::FAILED);
    }
    (String::new(), exit::DONE)
}

/// Whether the keyring would not open content with this key. `None` stands for plain content.
fn refuses(keyring: &Keyring, id: Option<&String>) -> bool {
    id.map_or(keyring.is_strict(), |id| !keyring.key_ids().contains(id))
}

/// Has a row for each key that is in use, and then for the keyring's other keys.
fn table_of_keys(used: &[Usage], keyring: Option<&Keyring>) -> String {
    let ids = keyring.map_or_default(Keyring::key_ids);
    let row = |id: Option<&String>, counts: [u64; 3]| {
        let role = match (keyring, id) {
            (None, _) => "-",
            (Some(keyring), Some(_)) if refuses(keyring, id) => "MISSING",
            (Some(keyring), None) if refuses(keyring, id) => "REFUSED",
            (Some(keyring), _) if id == ids.first().filter(|_| keyring.seals()) => "writes",
            _ => "reads",
        };
        let [records, open, messages] = counts.map(|count| count.to_string());
        [id.map_or("plain", String::as_str).to_owned(), records, open, messages, role.to_owned()]
    };
    let unused = ids.iter().filter(|id| used.iter().all(|it| it.key_id.as_ref() != Some(id)));
    let rows = used.iter().map(|Usage { key_id, records, open, messages, .. }| {
        row(key_id.as_ref(), [*records, *open, *messages])
    });
    let rows = rows.chain(unused.map(|id| row(Some(id), [0; 3])));
    table(["ENCRYPTION KEY", "RECORDS", "OPEN", "MESSAGES", "IN THE KEYRING"], rows)
}

/// Refuses to write a decision in a form that no stored content has, since the service may not be able to read it.
pub(crate) async fn may_decide(store: &dyn Admin, keyring: Option<&Keyring>) -> Result<(), BoxError> {
    let refused = |why: &str| Err(refusal(format!("{why}: give the keyring of the service")));
    let Some(keyring) = keyring else {
        if seems_encrypted(store).await {
            return refused("this database has encrypted content, and the decision would be written plain");
        }
        return Ok(());
    };
    let writes = keyring.key_ids().into_iter().next().filter(|_| keyring.seals());
    let has_it = |row: &Row| matches!(row, Row::Record(it) if it.sealed().iter().any(|it| Some(&it.key_id) == writes.as_ref()));
    if store.export_rows(Table::Records, None).await?.iter().any(has_it) {
        return Ok(());
    }
    let used = usage(store).await?;
    if used.is_empty() || used.iter().any(|it| it.key_id == writes) {
        return Ok(());
    }
    refused(&match writes {
        Some(id) => format!(
            "the service has stored nothing with the key {id} yet, so it may not be able to read the decision"
        ),
        None => "the keyring is read-only, and all stored content is sealed".to_owned(),
    })
}

/// Looks at the first page of records, and at the operations that wait.
async fn seems_encrypted(store: &dyn Admin) -> bool {
    let rows = store.export_rows(Table::Records, None).await.unwrap_or_default();
    if rows.iter().any(|row| matches!(row, Row::Record(record) if !record.sealed().is_empty())) {
        return true;
    }
    for stuck in store.stuck(1).await.unwrap_or_default().iter().take(20) {
        if store.find(&stuck.id).await.ok().flatten().is_some_and(|record| !record.sealed().is_empty()) {
            return true;
        }
    }
    false
}
