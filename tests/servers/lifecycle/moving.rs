//! A service moves from SQLite to Postgres and back.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use async_trait::async_trait;
use idem::{
    MemoryStore, StoredResponse,
    admin::{
        Admin,
        copy::{self, Row, Table},
    },
    conformance::SqliteHarness,
    engine::Answer,
    error::{StoreError, StoreErrorKind},
};
use idem_test_support::{Hook, Hooked};

use crate::{
    id, rows,
    shop::{self, Kind},
};

/// A target whose connection breaks after each import.
#[derive(Debug)]
struct Interrupted(Arc<dyn Admin>, AtomicUsize);

#[async_trait]
impl Hook for Interrupted {
    fn store(&self) -> &dyn Admin {
        &*self.0
    }

    async fn import_rows(&self, rows: &[Row]) -> Result<(), StoreError> {
        self.0.import_rows(rows.split_at(rows.len().div_ceil(2)).0).await?;
        self.1.fetch_add(1, SeqCst);
        Err(StoreError::new(StoreErrorKind::Unknown, "import_rows"))
    }
}

async fn copy_in_pieces(from: &dyn Admin, to: impl Admin) -> Vec<u64> {
    let to = Hooked(Interrupted(Arc::new(to), AtomicUsize::new(0)));
    loop {
        match copy::run(from, &to, |_, _, _| ()).await {
            Ok(copied) if to.0.1.load(SeqCst) > 10 => return copied.iter().map(|it| it.rows).collect(),
            stopped => assert_eq!(stopped.unwrap_err().kind(), StoreErrorKind::Unknown),
        }
    }
}

fn is_replay(answer: Option<Answer>) -> bool {
    let first = StoredResponse::json(201, "x answer").unwrap().header("link", "x header");
    matches!(answer, Some(Answer::Replayed(it)) if it == first)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_copy_goes_on_and_nothing_runs_again() {
    let (first, second, third) = (
        SqliteHarness::new().await.unwrap(),
        crate::on_postgres().await,
        SqliteHarness::new().await.unwrap(),
    );
    let (first, second, third) = (&first.sqlite(), &second.postgres(), &third.sqlite());
    for number in 0..50 {
        shop::order(first, id("a", number), shop::kind(number), "x").await;
        if number == 10 {
            shop::publish(first).await;
        }
    }
    shop::order(first, id("a", "doubt"), Kind::Doubt, "x").await;
    assert!(shop::deliver(first, "event").await);

    assert_eq!(copy_in_pieces(first, second.clone()).await, [51, 1, 1, 47]);
    assert!(is_replay(shop::order(second, id("a", 7), Kind::Long, "x").await));
    let doubt = shop::order(second, id("a", "doubt"), Kind::Plain, "x").await;
    assert!(matches!(doubt, Some(Answer::InDoubt { .. })) && !shop::deliver(second, "event").await);
    shop::order(second, id("a", "long"), Kind::Long, "x").await;
    shop::order(second, id("a", "doubt 2"), Kind::Doubt, "x").await;

    assert_eq!(copy_in_pieces(second, third.clone()).await, [53, 1, 1, 48]);
    assert_eq!(rows(third, Table::Records).await, rows(second, Table::Records).await);
    assert!(is_replay(shop::order(third, id("a", "long"), Kind::Long, "x").await));
    assert!(!shop::deliver(third, "event").await);
    assert_eq!(third.stuck(10).await.unwrap().iter().filter(|it| it.in_doubt).count(), 2);
    // All messages have one order key, and the one that was added on the way comes last.
    let published = shop::publish(third).await;
    assert_eq!((published.len(), &published), (39, &shop::publish(second).await));
    assert_eq!(published.split_last().unwrap().1, shop::publish(first).await);
}

/// A source whose service is still running.
#[derive(Debug)]
struct Live(idem::SqliteStore, AtomicUsize);

#[async_trait]
impl Hook for Live {
    fn store(&self) -> &dyn Admin {
        &self.0
    }

    async fn export_rows(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        if table == Table::Inbox {
            shop::order(&self.0, id("a", self.1.fetch_add(1, SeqCst)), Kind::Failed, "x").await;
        }
        self.0.export_rows(table, after).await
    }
}

#[tokio::test]
async fn a_source_that_changes_and_a_store_as_its_own_target_are_errors() {
    let harness = SqliteHarness::new().await.unwrap();
    let live = Hooked(Live(harness.sqlite(), AtomicUsize::new(0)));
    let error = copy::run(&live, &MemoryStore::new(), |_, _, _| ()).await.unwrap_err();
    assert!(error.to_string().contains("stop every process"), "{error}");
    let error = copy::run(&harness.sqlite(), &harness.sqlite(), |_, _, _| ()).await.unwrap_err();
    assert!(error.to_string().contains("the same store"), "{error}");
}

/// The source has finished and swept what a rehearsal has left in the target.
#[tokio::test]
async fn a_target_whose_own_rows_would_run_is_refused() {
    use Kind::{Doubt, Plain};
    let source = SqliteHarness::new().await.unwrap();
    shop::order(&source.sqlite(), id("a", "m"), Plain, "x").await;
    // Before and behind the last row of the source.
    for (key, kind, row) in
        [("a", Doubt, "the record"), ("z", Doubt, "the record"), ("z", Plain, "the message")]
    {
        let target = SqliteHarness::new().await.unwrap();
        let (source, target) = (&source.sqlite(), &target.sqlite());
        shop::order(target, id("a", key), kind, "x").await;
        let error = copy::run(source, target, |_, _, _| ()).await.unwrap_err().to_string();
        assert!(error.contains(&format!("only the target has {row}")), "{error}");
        assert_eq!(rows(target, Table::Records).await.len(), 1, "nothing was added");
        if shop::publish(target).await.len() == 1 {
            let copied = copy::run(source, target, |_, _, _| ()).await.unwrap();
            assert_eq!(copied.iter().map(|it| it.only_in_target).collect::<Vec<_>>(), [1, 0, 0, 1]);
        }
    }
}

#[tokio::test]
async fn copied_decisions_are_listed_in_the_order_of_their_times() {
    let (source, target) = (SqliteHarness::new().await.unwrap(), SqliteHarness::new().await.unwrap());
    for key in ["c", "a", "b"] {
        shop::order(&source.sqlite(), id("a", key), Kind::Decided, "x").await;
    }
    copy::run(&source.sqlite(), &target.sqlite(), |_, _, _| ()).await.unwrap();
    let log = idem::admin::Search::latest_decisions(&target.sqlite()).await.unwrap();
    assert_eq!(log.iter().map(|(id, _)| id.key().as_str()).collect::<Vec<_>>(), ["b", "a", "c"]);
}
