//! The kinds of calls that go to the server in groups.

use std::{collections::HashMap, time::Duration};

use idem_core::{
    KeyId, StoredResponse,
    store::{Claim, ClaimOutcome, ClaimRequest, Fence, RecoveryPoint, Repeat, StoredRequest},
};
use sqlx::postgres::PgRow;
use uuid::Uuid;

use super::Row;
use crate::{
    connection::{Bound, Columns, Kind, bigint, column, micros},
    row::claim::{FirstMark, Found, judge},
    sql::Statement,
};

/// The size of a row without its texts and bytes.
const ROW: usize = 300;

/// An end with an answer.
pub(crate) struct End {
    id: KeyId,
    fence: Fence,
    response: StoredResponse,
    retention: Duration,
}

impl End {
    pub(crate) fn new(claim: &Claim, response: &StoredResponse, retention: Duration) -> Self {
        Self { id: claim.id().clone(), fence: claim.fence(), response: response.clone(), retention }
    }
}

impl Row for End {
    type Answer = ();

    const STATEMENT: Statement = Statement::GroupOfEnds;

    fn bytes(&self) -> usize {
        ROW + self.response.body().len()
    }

    fn bind<'q>(rows: &'q [Self], query: Bound<'q>) -> Bound<'q> {
        fenced(query, rows.iter().map(|row| (&row.id, row.fence)))
            .bind(column(rows, |row| i16::try_from(row.response.status()).unwrap_or(i16::MAX)))
            .bind(column(rows, |row| row.response.encode_headers().to_vec()))
            .bind(column(rows, |row| &row.response.body()[..]))
            .bind(column(rows, |row| micros(row.retention)))
    }

    fn answers(rows: &[Self], found: &[PgRow]) -> Vec<Option<()>> {
        written(rows.len(), found)
    }
}

/// A mark: a checkpoint that judges no time.
pub(crate) struct Mark {
    id: KeyId,
    fence: Fence,
    point: RecoveryPoint,
    repeat: Repeat,
}

impl Mark {
    pub(crate) fn new(claim: &Claim, point: &RecoveryPoint, repeat: Repeat) -> Self {
        Self { id: claim.id().clone(), fence: claim.fence(), point: point.clone(), repeat }
    }
}

impl Row for Mark {
    type Answer = ();

    const STATEMENT: Statement = Statement::GroupOfMarks;

    fn bytes(&self) -> usize {
        ROW + self.point.data().len()
    }

    fn kind(rows: &[Self]) -> Option<Kind> {
        (!needs_sync(rows)).then_some(Kind::UnsyncedCheckpoint)
    }

    fn bind<'q>(rows: &'q [Self], query: Bound<'q>) -> Bound<'q> {
        fenced(query, rows.iter().map(|row| (&row.id, row.fence)))
            .bind(column(rows, |row| bigint(row.point.checkpoint())))
            .bind(column(rows, |row| row.point.name()))
            .bind(column(rows, |row| &row.point.data()[..]))
            .bind(column(rows, |row| repetition(row.repeat).0))
            .bind(column(rows, |row| micros(repetition(row.repeat).1)))
            .bind(needs_sync(rows))
    }

    fn answers(rows: &[Self], found: &[PgRow]) -> Vec<Option<()>> {
        written(rows.len(), found)
    }
}

fn needs_sync(marks: &[Mark]) -> bool {
    marks.iter().any(|mark| mark.point.needs_sync())
}

/// A claim, or a look, which gets the answer of a claim and writes nothing.
pub(crate) struct Seek {
    asked: ClaimRequest,
    mark: FirstMark,
    is_claim: bool,
}

impl Seek {
    pub(crate) fn new(request: &ClaimRequest, is_claim: bool, mark: FirstMark) -> Self {
        let mut asked = request.again();
        asked.attempt = request.attempt;
        Self { asked, mark, is_claim }
    }

    fn answer(&self, row: &PgRow) -> Option<<Self as Row>::Answer> {
        // A group compares with the current fingerprint only.
        let has_older = self.asked.fingerprints.iter().nth(1).is_some();
        match judge(row, &self.asked.id, self.mark.point.as_ref()) {
            Ok(Found::Answer(ClaimOutcome::Mismatch)) if has_older => None,
            Ok(Found::Answer(outcome)) => Some(Some(outcome)),
            Ok(Found::Write(..)) if !self.is_claim => Some(None),
            Ok(Found::Write(..) | Found::Again) | Err(_) => None,
        }
    }
}

impl Row for Seek {
    /// `None` if the call is a look, and a claim would write.
    type Answer = Option<ClaimOutcome>;

    const STATEMENT: Statement = Statement::GroupOfSeeks;

    fn bytes(&self) -> usize {
        ROW + self.asked.request.as_ref().map_or(0, |request| request.data().len())
    }

    fn bind<'q>(rows: &'q [Self], query: Bound<'q>) -> Bound<'q> {
        query
            .bind(column(rows, |row| row.asked.id.scope().as_str()))
            .bind(column(rows, |row| row.asked.id.key().as_str()))
            .bind(column(rows, |_| Uuid::new_v4()))
            .bind(column(rows, |row| Uuid::from_bytes(row.asked.attempt.to_bytes())))
            .bind(column(rows, |row| row.asked.fingerprints.current().to_bytes()))
            .bind(column(rows, |row| micros(row.asked.lease)))
            .bind(column(rows, |row| micros(row.asked.retention)))
            .bind(column(rows, |row| row.asked.request.as_ref().map(StoredRequest::route)))
            .bind(column(rows, |row| row.asked.request.as_ref().map(|request| &request.data()[..])))
            .bind(column(rows, |row| row.is_claim))
            .bind(column(rows, |row| row.asked.id.name()))
            .bind(column(rows, |row| row.mark.name()))
            .bind(column(rows, |row| row.mark.data()))
            .bind(column(rows, |row| row.mark.window))
    }

    fn answers(rows: &[Self], found: &[PgRow]) -> Vec<Option<Self::Answer>> {
        // A look finds no row where a claim would insert one.
        let mut answers = column(rows, |row| (!row.is_claim).then_some(None));
        let attempts: HashMap<Uuid, usize> =
            rows.iter().map(|row| Uuid::from_bytes(row.asked.attempt.to_bytes())).zip(0..).collect();
        for row in found {
            let columns = Columns::of(row, "claim");
            let number =
                place(row).or_else(|| attempts.get::<Uuid>(&columns.value("attempt").ok()?).copied());
            if let Some(number) = number
                && let (Some(asked), Some(answer)) = (rows.get(number), answers.get_mut(number))
            {
                *answer = asked.answer(row);
            }
        }
        answers
    }
}

/// Binds the keys and the fences of writes, `$1` to `$4`.
fn fenced<'q>(query: Bound<'q>, rows: impl Iterator<Item = (&'q KeyId, Fence)> + Clone) -> Bound<'q> {
    query
        .bind(rows.clone().map(|(id, _)| id.scope().as_str().to_owned()).collect::<Vec<_>>())
        .bind(rows.clone().map(|(id, _)| id.key().as_str().to_owned()).collect::<Vec<_>>())
        .bind(rows.clone().map(|(_, fence)| Uuid::from_bytes(fence.operation.to_bytes())).collect::<Vec<_>>())
        .bind(rows.map(|(_, fence)| bigint(fence.token)).collect::<Vec<_>>())
}

/// The index of the call that a row answers. The statements count from 1.
fn place(row: &PgRow) -> Option<usize> {
    let number: Option<i64> = Columns::of(row, "group").value("n").ok()?;
    usize::try_from(number? - 1).ok()
}

/// Reads the numbers of the rows that were written.
fn written(rows: usize, found: &[PgRow]) -> Vec<Option<()>> {
    let mut answers = vec![None; rows];
    for row in found {
        if let Some(answer) = place(row).and_then(|number| answers.get_mut(number)) {
            *answer = Some(());
        }
    }
    answers
}

/// The name and the window of an instruction, as the statements take them.
pub(crate) fn repetition(repeat: Repeat) -> (&'static str, Duration) {
    match repeat {
        Repeat::Always => ("always", Duration::ZERO),
        Repeat::Until(window) => ("until", window),
        Repeat::Never => ("never", Duration::ZERO),
        Repeat::Again => ("again", Duration::ZERO),
        Repeat::Keep => ("keep", Duration::ZERO),
    }
}
