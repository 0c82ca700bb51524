//! `idem stop` and `idem retry`: hold the worker back, or let it go on.

use idem_console::{
    __command::{Given, Orders},
    Desk,
};
use idem_core::admin::Decided;
use serde::Serialize;

use crate::{
    Output,
    arguments::{Database, Order},
    confirm, erase, exit,
    look::json_lines,
    shell,
    show::ending_of_job,
    table::{line, one_per_line},
};

/// The fields of `idem stop --json`.
#[derive(Serialize)]
struct Reported<'a> {
    #[serde(flatten)]
    given: &'a Given,
    warnings: &'a [String],
}

pub(crate) async fn run(desk: &Desk, database: &Database, order: Order, stop: bool, json: bool) -> Output {
    let Order { operation, scope, decided: decision } = order;
    let decided = Decided::new(decision.by.trim(), decision.why.trim())?;
    let operation = operation.unwrap_or_default();
    let orders = match (&scope, operation.rsplit_once('@').filter(|(_, it)| is_version(it))) {
        (Some(scope), _) => Orders::for_account(desk, erase::scope(scope)?, stop).await?,
        // Each process makes up new operations, so no version that was shown before can match.
        (None, Some((name, _))) if database.demo => Orders::for_one(desk.find_one(name).await?, stop)?,
        (None, Some((name, version))) => Orders::for_one(desk.as_seen(name, version).await?, stop)?,
        (None, None) => Orders::for_one(desk.find_one(&operation).await?, stop)?,
    };
    let words = format!("{}: {}.", desk.place().await?, orders.words());
    let mut warnings = orders.warnings(desk).await;
    let twins =
        warnings.iter().map(|warning| format!("\nWarning: {}.", line(warning))).collect::<Vec<_>>().concat();
    if let Some(question) = orders.question().filter(|_| !decision.ask.dry_run)
        && !confirm(&format!("{words}{twins}\nReason: {}\n{question}", decision.why), decision.ask.yes)?
    {
        return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
    }
    let given = orders.give(desk, &decided, decision.ask.dry_run).await;
    let code = match given.problems.first() {
        Some(problem) if scope.is_none() => return Err(problem.clone().into()),
        _ if given.is_partial() => exit::NEEDS_PERSON,
        _ => exit::DONE,
    };
    warnings.extend(orders.warning_on_account(desk).await);
    if json {
        return Ok((json_lines(&Reported { given: &given, warnings: &warnings })?.0, code));
    }
    let idem = shell::idem(database);
    let end = match orders.only_job().filter(|_| stop && !given.changed.is_empty()) {
        _ if given.dry_run => "Nothing was written.\n".to_owned(),
        // The stop has given it a new version.
        Some(job) => ending_of_job(&desk.find_one(&job.record.operation.to_string()).await?, &idem) + "\n",
        None => String::new(),
    };
    let warnings = one_per_line(&warnings, ".");
    Ok((format!("{words}\n{}\n{warnings}{end}", orders.report(&given).join("\n")), code))
}

/// A client's key may have an `@` too.
fn is_version(text: &str) -> bool {
    text.split_once('-')
        .is_some_and(|(number, operation)| number.parse::<u64>().is_ok() && operation.len() == 8)
}
