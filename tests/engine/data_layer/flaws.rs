//! Flawed tables, results and ids, on a synchronous data layer whose transactions are closures.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use axum::{Router, http::StatusCode, routing::post};
use idem::{
    engine::data_layer::{DataLayer, DoneRow, MUST_FINISH, WriteId, Written, book_once, write_once},
    error::Invalid,
    prelude::*,
};
use serde::{Serialize, de::DeserializeOwned};
use tower::ServiceExt as _;

use super::{request, wrapper};

const MAX_RESULT: usize = 100;

#[derive(Debug, thiserror::Error)]
enum DbError {
    #[error("refused")]
    Refused(String),
    #[error("the database has failed")]
    Failed,
    #[error(transparent)]
    Unstorable(#[from] Invalid),
}

#[derive(Clone, Default)]
struct Tables {
    rows: u32,
    done: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Flaw {
    #[default]
    None,
    /// `ON CONFLICT DO NOTHING`.
    IgnoresConflict,
    /// `ON CONFLICT DO UPDATE`.
    Replaces,
    /// `recall` reads a replica that never catches up.
    ReadsReplica,
    /// Both of the last two.
    ReplacesAndReadsReplica,
    ForgetsCommit,
}

#[derive(Clone, Default)]
struct Db {
    tables: Arc<Mutex<Tables>>,
    flaw: Flaw,
    /// So many calls fail: a transaction after its commit, and any other call at once.
    outage: Arc<Mutex<u32>>,
}

impl Db {
    /// Its first write is committed, and that run cannot find out.
    fn hiding_a_commit(flaw: Flaw) -> Self {
        Self { flaw, outage: Arc::new(Mutex::new(2)), ..Self::default() }
    }

    fn transaction<T>(&self, work: impl FnOnce(&mut Tables) -> Result<T, DbError>) -> Result<T, DbError> {
        let mut tables = self.tables.lock().unwrap();
        let mut draft = tables.clone();
        let result = work(&mut draft)?;
        if self.flaw != Flaw::ForgetsCommit {
            *tables = draft;
        }
        self.reach().map(|()| result)
    }

    fn reach(&self) -> Result<(), DbError> {
        let mut outage = self.outage.lock().unwrap();
        let Some(left) = outage.checked_sub(1) else { return Ok(()) };
        *outage = left;
        Err(DbError::Failed)
    }

    fn insert(&self, tables: &mut Tables, row: DoneRow) -> Result<u64, DbError> {
        match (tables.done.contains_key(&row.id), self.flaw) {
            (true, Flaw::IgnoresConflict) => return Ok(0),
            (false, _) | (true, Flaw::Replaces | Flaw::ReplacesAndReadsReplica) => {
                tables.done.insert(row.id, row.result)
            }
            (true, _) => return Err(DbError::Failed),
        };
        Ok(1)
    }

    fn add<T: Serialize + DeserializeOwned>(&self, id: WriteId, result: T) -> Result<Written<T>, DbError> {
        self.transaction(|tables| {
            tables.rows += 1;
            id.blocking_insert_with(result, |row| self.insert(tables, row))
        })
    }
}

#[async_trait]
impl DataLayer for Db {
    type Error = DbError;
    type Refusal = String;

    fn refusal(&self, error: DbError) -> Result<String, BoxError> {
        if let DbError::Refused(why) = error { Ok(why) } else { Err(error.into()) }
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        self.reach()?;
        self.transaction(|tables| self.insert(tables, row))?;
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        self.reach()?;
        let found = self.tables.lock().unwrap().done.get(id).cloned();
        Ok(found.filter(|_| !matches!(self.flaw, Flaw::ReadsReplica | Flaw::ReplacesAndReadsReplica)))
    }
}

/// The statuses of a request and its two retries, the rows that were added, and the rows in `done`.
type Seen = ([u16; 3], u32, usize);

async fn run<F, Fut>(db: Db, work: F) -> Seen
where
    F: Fn(Operation, Db) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Result<(), Problem>> + Send + 'static,
{
    let shared = db.clone();
    let idem = wrapper(Engine::new(MemoryStore::new()))
        .policy(Policy::default().retention(Duration::from_hours(7 * 24)).max_result(MAX_RESULT));
    let router =
        Router::new().route("/", post(idem.resumable(move |op: Operation| work(op, shared.clone()))));
    let mut statuses = [0; 3];
    for status in &mut statuses {
        *status = router.clone().oneshot(request()).await.unwrap().status().as_u16();
    }
    let tables = db.tables.lock().unwrap();
    (statuses, tables.rows, tables.done.len())
}

fn refused(_: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Refused")
}

async fn write<T>(db: Db, name: String, result: T) -> Seen
where
    T: Clone + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    run(db, move |mut op, db| {
        let (name, result) = (name.clone(), result.clone());
        async move {
            let written = write_once(&mut op, name, MUST_FINISH, &db, async |id| db.add(id, result));
            written.await?.map(drop).map_err(refused)
        }
    })
    .await
}

async fn book(call_id: String, result: String) -> Seen {
    book_in(Db::default(), call_id, result).await
}

async fn book_in(db: Db, call_id: String, result: String) -> Seen {
    run(db, move |mut op, db| {
        let (call_id, result) = (call_id.clone(), result.clone());
        async move {
            book_once(&mut op, "book", &call_id, &db, async |id| db.add(id, result)).await?;
            Ok(())
        }
    })
    .await
}

fn text(length: usize) -> String {
    "x".repeat(length)
}

#[tokio::test]
async fn no_flaw_writes_twice_after_a_lost_reply() {
    for (flaw, seen) in [
        (Flaw::None, ([503, 200, 200], 1, 1)),
        (Flaw::IgnoresConflict, ([503, 200, 200], 1, 1)),
        (Flaw::ReadsReplica, ([503, 503, 503], 1, 1)),
        (Flaw::Replaces, ([503, 200, 200], 1, 1)),
    ] {
        assert_eq!(write(Db::hiding_a_commit(flaw), text(1), 1).await, seen);
    }
}

#[tokio::test]
async fn a_write_that_recall_does_not_find_is_in_doubt_and_never_repeated() {
    for (flaw, rows) in [(Flaw::ForgetsCommit, 0), (Flaw::ReplacesAndReadsReplica, 1)] {
        let (db, seen) = (|| Db { flaw, ..Db::default() }, ([503, 409, 409], rows, rows as usize));
        assert_eq!(write(db(), text(1), 1).await, seen);
        assert_eq!(book_in(db(), "ch_1".to_owned(), text(1)).await, seen);
    }
}

#[tokio::test]
async fn two_operations_book_one_payment_once_although_the_insert_replaces() {
    let db = Db { flaw: Flaw::Replaces, ..Db::default() };
    for _ in 0..2 {
        assert_eq!(book_in(db.clone(), "ch_1".to_owned(), text(1)).await, ([200; 3], 1, 1));
    }
}

#[tokio::test]
async fn a_result_that_this_run_could_not_record_commits_nothing() {
    let largest = MAX_RESULT - r#"{"Ok":""}"#.len();
    let nothing = ([503; 3], 0, 0);
    assert_eq!(write(Db::default(), text(1), text(largest)).await, ([200; 3], 1, 1));
    assert_eq!(write(Db::default(), text(1), text(largest + 1)).await, nothing);
    assert_eq!(write(Db::default(), text(1), f64::NAN).await, nothing);
    assert_eq!(write(Db::default(), text(1), Some(())).await, nothing);
    assert_eq!(write(Db::default(), text(1), vec![Some(None::<i64>)]).await, nothing);
}

#[tokio::test]
async fn a_refusal_that_this_run_could_not_record_is_not_stored() {
    let largest = MAX_RESULT - r#"{"Err":""}"#.len();
    for (length, seen) in [(largest, ([422; 3], 0, 1)), (largest + 1, ([503; 3], 0, 0))] {
        let work = move |mut op: Operation, db: Db| async move {
            let refuse = async |_| Err::<Written<()>, _>(DbError::Refused(text(length)));
            write_once(&mut op, "add", MUST_FINISH, &db, refuse).await?.map_err(refused)
        };
        assert_eq!(run(Db::default(), work).await, seen);
    }
}

#[tokio::test]
async fn a_booking_is_committed_whatever_its_result() {
    assert_eq!(book("ch_1".to_owned(), text(MAX_RESULT)).await, ([503, 409, 409], 1, 1));
}

#[tokio::test]
async fn an_empty_or_long_id_writes_nothing() {
    assert_eq!(write(Db::default(), text(218), 1).await, ([200; 3], 1, 1));
    assert_eq!(write(Db::default(), text(219), 1).await, ([500; 3], 0, 0));

    let longest = 255 - " book".len();
    assert_eq!(book("é".repeat(longest), text(1)).await, ([200; 3], 1, 1));
    assert_eq!(book(text(longest + 1), text(1)).await, ([503; 3], 0, 0));
    assert_eq!(book(String::new(), text(1)).await, ([503; 3], 0, 0));
}

/// A loop needs names that are made at run time, and a trait object must not keep the handler from being `Send`.
#[tokio::test]
async fn a_loop_writes_each_item_once_through_a_trait_object() {
    let work = async |mut op: Operation, db: Db| {
        let data: &dyn DataLayer<Error = DbError, Refusal = String> = &db;
        for item in 0..3 {
            let add = async |id| db.add(id, item);
            write_once(&mut op, format!("add {item}"), MUST_FINISH, data, add).await?.map_err(refused)?;
        }
        Ok(())
    };
    assert_eq!(run(Db::hiding_a_commit(Flaw::None), work).await, ([503, 200, 200], 3, 3));
}
