//! Which statements may share a transaction. A wrong "no" only costs time.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use sqlx::Row as _;
use tokio::time::Instant;

use crate::{
    connection::{Call, Kind, Sessions},
    sql::Statement,
};

/// A new trigger or function is noticed within this time. After half of it, the server is asked again.
const VALID_FOR: Duration = Duration::from_secs(5);
/// Further texts go alone, so that texts with values in them do not each cost a question.
const MOST_TEXTS: usize = 256;

#[derive(Default)]
pub(super) struct Verdicts(Mutex<HashMap<String, Verdict>>);

#[derive(Clone, Copy)]
struct Verdict {
    asked: Instant,
    sharable_until: Instant,
}

impl Verdicts {
    /// One caller asks the server. The others do not wait for it.
    pub(super) async fn allow(&self, sessions: &Sessions, sql: &str) -> bool {
        let asked = {
            let (mut known, now) = (self.known(), Instant::now());
            let last = known.get(sql).copied();
            if let Some(last) = last.filter(|last| now < last.asked + VALID_FOR / 2) {
                return now < last.sharable_until;
            }
            known.retain(|_, verdict| now < verdict.asked + VALID_FOR);
            if last.is_none() && known.len() >= MOST_TEXTS {
                return false;
            }
            let sharable_until = last.map_or(now, |last| last.sharable_until);
            known.insert(sql.to_owned(), Verdict { asked: now, sharable_until });
            now
        };
        let is_sharable = Box::pin(ask(sessions, sql)).await;
        let sharable_until = if is_sharable { asked + VALID_FOR } else { asked };
        self.known().insert(sql.to_owned(), Verdict { asked, sharable_until });
        is_sharable
    }

    fn known(&self) -> MutexGuard<'_, HashMap<String, Verdict>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn ask(sessions: &Sessions, sql: &str) -> bool {
    let lower = sql.to_ascii_lowercase();
    // `WITH … SELECT … INTO` creates a table, and names with escapes are not read.
    let is_plain = starts_with(sql, &["insert", "update", "delete", "merge", "with"])
        && !words(&lower).any(|word| matches!(word, "temp" | "temporary" | "pg_temp"))
        && !lower.contains("\"\"")
        && !lower.contains("u&");
    if !is_plain {
        return false;
    }
    let names: Vec<&str> = words(&lower).chain(sql.split('"')).collect();
    let rows =
        Call::start(sessions, Kind::Check).answer(Statement::Sharable, |query| query.bind(&names)).await;
    rows.is_ok_and(|rows| rows.first().is_some_and(|row| row.try_get("is_sharable").unwrap_or(false)))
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
