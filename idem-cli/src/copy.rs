//! `idem copy`: takes the rows of one store along to another.

use idem_core::{
    BoxError,
    admin::{Search, copy},
    error::{Invalid, StoreErrorKind},
};
use serde_json::{Value, json};

use crate::{Output, arguments::Database, exit, open, progress::Progress, refusal, sqlite, table::table};

pub(crate) async fn run(database: &Database, from: &str, to: &str, json: bool) -> Output {
    if database.demo {
        return Err(Invalid::new("--demo", "left out, because this command is about real tables").into());
    }
    let (source, target) = (side(database, "FROM", from).await?, side(database, "TO", to).await?);
    let ((from, _), (to, _)) = (source.place().await?, target.place().await?);
    let mut progress = Progress::start();
    let progress =
        |pass: &str, table: copy::Table, rows| progress.tell(format_args!("{pass} {}: {rows}", table.name()));
    let copied = copy::run(&*source, &*target, progress).await.map_err(|error| -> BoxError {
        let is_refusal = (error.kind(), error.operation()) == (StoreErrorKind::Invalid, "copy");
        if is_refusal { refusal(error.to_string()) } else { error.into() }
    })?;
    if copied.iter().all(|it| it.rows == 0) && copied.iter().any(|it| it.only_in_target > 0) {
        return Err(refusal(format!("{from} is empty, and {to} is not. Are FROM and TO swapped?")));
    }
    if json {
        let tables = copied.iter().map(|it| {
            let table = format!("{:?}", it.table).to_lowercase();
            json!({ "table": table, "rows": it.rows, "added": it.added, "only_in_target": it.only_in_target })
        });
        return Ok((format!("{}\n", tables.collect::<Value>()), exit::DONE));
    }
    let rows = copied.iter().map(|it| {
        [it.table.name().to_owned(), it.rows.to_string(), it.added.to_string(), it.only_in_target.to_string()]
    });
    let counts = table(["TABLE", "IN THE SOURCE", "ADDED", "ONLY IN THE TARGET"], rows);
    Ok((
        format!("{counts}Compared: {to} has every row of {from}. Your own tables were not copied.\n"),
        exit::DONE,
    ))
}

/// Opens one side. `--schema` and `--table` are about Postgres.
async fn side(database: &Database, name: &'static str, url: &str) -> Result<Box<dyn Search>, BoxError> {
    let mut database = Database { url: Some(url.to_owned()), is_from_argument: true, ..database.clone() };
    if sqlite::is_chosen(&database) {
        (database.schema, database.table) = (None, None);
    } else if !url.starts_with("postgres") {
        return Err(Invalid::new(name, "a URL that begins with sqlite:// or postgres://").into());
    }
    open(&database).await.map_err(|error| {
        let is_missing = name == "TO" && error.is::<sqlite::CannotOpen>();
        let advice = if is_missing { "; `idem migrate` creates it" } else { "" };
        format!("{name}: {error}{advice}").into()
    })
}
