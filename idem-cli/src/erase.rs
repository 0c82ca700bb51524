//! `idem erase`: takes the content of one scope away.

use std::fmt::Write as _;

use idem_core::{BoxError, Scope, admin::Erased, error::Invalid};
use serde_json::json;

use crate::{
    Output,
    arguments::{Ask, Database},
    confirm, exit,
    look::counted,
    open,
};

const ORPHANS: &str = "A message is found only through its record. If that is gone, the message stays for \
    Relay::keep after its publication, and a dead letter until you retry or discard it: see `idem outbox`.";

const JOBS: &str = "Jobs belong to no account, so their records and their scheduled messages stay, such as \
    renewals. `idem find` lists them by their own keys.";

/// Reads `--scope`. A line end from a file would name another scope, and the customer's would stay as it is.
pub(crate) fn scope(text: &str) -> Result<Scope, Invalid> {
    if text.contains(['\r', '\n', '\u{feff}']) {
        return Err(Invalid::new("--scope", "one line, without a line end or a byte order mark"));
    }
    Scope::new(text)
}

pub(crate) async fn run(database: &Database, account: &str, ask: &Ask, json: bool) -> Output {
    let (scope, store) = (scope(account)?, open(database).await?);
    let (place, _) = store.place().await?;
    // It also shows a missing right before anything is written.
    let mut erased = store.erase_scope(&scope, true).await?;
    if !ask.dry_run {
        if !confirm(&format!("{place}: Erase {} of {account:?} for good?", counts(&erased)), ask.yes)? {
            return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
        }
        erased = store.erase_scope(&scope, false).await?;
    }
    let code =
        if !ask.dry_run && erased.open + erased.unpublished > 0 { exit::NEEDS_PERSON } else { exit::DONE };
    if !json {
        return Ok((report(&place, &erased, ask.dry_run)?, code));
    }
    let Erased { records, decisions, messages, open, open_names, unpublished, .. } = erased;
    let all = json!({
        "dry_run": ask.dry_run, "records": records, "decisions": decisions, "messages": messages,
        "open": open, "open_names": open_names, "unpublished": unpublished,
    });
    Ok((format!("{all}\n"), code))
}

fn counts(erased: &Erased) -> String {
    let records = counted(erased.records, "record", "records");
    let decisions = counted(erased.decisions, "decision", "decisions");
    let messages = counted(erased.messages, "published message", "published messages");
    format!("{records}, {decisions} and {messages}")
}

fn report(place: &str, erased: &Erased, dry_run: bool) -> Result<String, BoxError> {
    if *erased == Erased::default() {
        return Ok(format!(
            "{place}: Nothing to erase. No record of exactly this scope has content.\n{ORPHANS}\n"
        ));
    }
    let mut text =
        format!("{place}: {} {}.\n", if dry_run { "Would erase" } else { "Erased" }, counts(erased));
    if erased.open > 0 {
        let names = erased.open_names.join(" ");
        writeln!(text, "Open operations are left ({}): {names}. See `idem show NAME`.", erased.open)?;
    }
    if erased.unpublished > 0 {
        writeln!(
            text,
            "Unpublished messages are left ({}). See `idem outbox` and `idem jobs`. `idem show KEY` names those \
             of one operation.",
            erased.unpublished
        )?;
    }
    writeln!(text, "{JOBS}")?;
    if dry_run {
        text.push_str("Nothing was written.\n");
    } else if erased.open + erased.unpublished > 0 {
        text.push_str("Erase the scope again when these have ended.\n");
    }
    Ok(text)
}
