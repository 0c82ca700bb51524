//! Which statements may share a transaction. A wrong "no" only costs time.

use std::{
    collections::HashMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use sqlx::{Connection as _, Row as _};
use tokio::time::{Instant, timeout};

use crate::{connection::Connections, sql::Statement};

/// A new trigger or function is noticed within this time. After half of it, the server is asked again.
const VALID_FOR: Duration = Duration::from_secs(5);
/// Further texts go alone, so that texts with values in them do not each cost a query.
const MOST_TEXTS: usize = 256;

/// The members of a shared transaction would get the same value from these functions and from [`IDS`].
const TIMES: [&str; 6] =
    ["now", "current_timestamp", "current_time", "localtimestamp", "localtime", "transaction_timestamp"];
const IDS: [&str; 3] = ["pg_current_xact_id", "txid_current", "xmin"];
/// These functions read what a hook of the pool may have set for the handler's task.
const SETTINGS: [&str; 3] = ["current_setting", "current_schema", "current_schemas"];

/// Remembers for each SQL text whether it may share a transaction.
#[derive(Default)]
pub(crate) struct SharableCache {
    known: Mutex<HashMap<String, Entry>>,
    /// The store has made the pool, so all its connections have the same session.
    has_no_hooks: AtomicBool,
}

#[derive(Clone, Copy)]
struct Entry {
    asked: Instant,
    sharable_until: Instant,
}

impl SharableCache {
    pub(crate) fn note_no_hooks(&self) {
        self.has_no_hooks.store(true, Relaxed);
    }

    /// Returns whether the text may share a transaction. One caller asks the server, and the others do not
    /// wait for the reply.
    pub(super) async fn allow(&self, connections: &Connections, sql: &str) -> bool {
        let asked = {
            let (mut known, now) = (self.known(), Instant::now());
            let last = known.get(sql).copied();
            if let Some(last) = last.filter(|last| now < last.asked + VALID_FOR / 2) {
                return now < last.sharable_until;
            }
            known.retain(|_, entry| now < entry.asked + VALID_FOR);
            if last.is_none() && known.len() >= MOST_TEXTS {
                return false;
            }
            let sharable_until = last.map_or(now, |last| last.sharable_until);
            known.insert(sql.to_owned(), Entry { asked: now, sharable_until });
            now
        };
        let is_sharable = Box::pin(ask(connections, sql, self.has_no_hooks.load(Relaxed))).await;
        let sharable_until = if is_sharable { asked + VALID_FOR } else { asked };
        self.known().insert(sql.to_owned(), Entry { asked, sharable_until });
        is_sharable
    }

    fn known(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks on a connection of the pool, which shows the role that a hook gives to this task.
async fn ask(connections: &Connections, sql: &str, has_no_hooks: bool) -> bool {
    let lower = sql.to_ascii_lowercase();
    // `WITH … SELECT … INTO` creates a table, and names with escapes are not read.
    let is_simple = starts_with(sql, &["insert", "update", "delete", "merge", "with"])
        && !words(&lower).any(|word| matches!(word, "temp" | "temporary" | "pg_temp"))
        && !lower.contains("\"\"")
        && !lower.contains("u&")
        && !may_compare_times(&lower);
    if !is_simple {
        return false;
    }
    let (qualified, bare): (Vec<_>, Vec<_>) =
        names(&lower, words(&lower)).chain(names(sql, sql.split('"'))).partition(|it| it.1);
    let [qualified, bare]: [Vec<&str>; 2] =
        [qualified, bare].map(|names| names.into_iter().map(|it| it.0).collect());
    // With hooks, a name without a schema may stand for a table of any schema.
    let (on_path, anywhere) = if has_no_hooks { (&*bare, &[][..]) } else { (&[][..], &*bare) };
    let on_path: Vec<_> = on_path.iter().copied().filter(|name| !qualified.contains(name)).collect();
    let only_inserts = !words(&lower).any(|word| matches!(word, "update" | "delete" | "merge"));
    let refused = [&IDS[..], if has_no_hooks { &[] } else { &SETTINGS }].concat();
    let query = sqlx::query(connections.sql(Statement::Sharable).text.clone())
        .persistent(connections.has_named_statements());
    let query = query
        .bind([&*qualified, &bare].concat())
        .bind(on_path)
        .bind(anywhere)
        .bind(only_inserts)
        .bind(refused);
    // In a transaction, since a pooler may divide a statement without a name.
    let asking = async { query.fetch_one(&mut *connections.server().acquire().await?.begin().await?).await };
    let Ok(Ok(row)) = timeout(connections.call_timeout(), asking).await else { return false };
    if !has_no_hooks && row.try_get("has_role").unwrap_or(true) {
        connections.roles().note_set_by_pool();
    }
    row.try_get("is_sharable").unwrap_or(false)
}

/// Pairs each of these parts of a text with whether a dot precedes it.
fn names<'a>(text: &'a str, parts: impl Iterator<Item = &'a str>) -> impl Iterator<Item = (&'a str, bool)> {
    parts.map(|name| {
        let before = text.substr_range(name).and_then(|at| text.get(..at.start));
        (name, before.is_some_and(|it| it.trim_end_matches('"').ends_with('.')))
    })
}

/// Whether the time of the transaction can decide which rows are written, and not only be a value in them.
fn may_compare_times(lower: &str) -> bool {
    let is_time = |word: &str| TIMES.contains(&word);
    let may_search =
        words(lower).any(|word| matches!(word, "select" | "conflict" | "merge" | "with" | "join"));
    words(lower).skip_while(|word| !may_search && *word != "where").any(is_time)
}

pub(crate) fn controls_transaction(sql: &str) -> bool {
    starts_with(sql, &["begin", "start", "commit", "end", "rollback", "abort", "prepare"])
}

/// Whether the first word after comments and empty statements is one of these.
fn starts_with(mut sql: &str, commands: &[&str]) -> bool {
    let mut depth = 0_usize;
    while let Some(next) = sql.chars().next() {
        let skipped = match sql.get(..2) {
            Some("/*") => {
                depth += 1;
                2
            }
            Some("*/") if depth > 0 => {
                depth -= 1;
                2
            }
            Some("--") if depth == 0 => sql.find(['\n', '\r']).unwrap_or(sql.len()),
            _ if depth == 0 && next.is_alphabetic() => break,
            _ => next.len_utf8(),
        };
        sql = sql.split_at(skipped).1;
    }
    words(sql).next().is_some_and(|first| commands.iter().any(|command| command.eq_ignore_ascii_case(first)))
}

fn words(sql: &str) -> impl Iterator<Item = &str> {
    let is_gap = |it: char| it.is_ascii() && !it.is_ascii_alphanumeric() && !matches!(it, '_' | '$');
    sql.split(is_gap).filter(|word| !word.is_empty())
}
