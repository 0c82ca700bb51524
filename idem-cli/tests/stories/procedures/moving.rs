//! A service moves from SQLite to Postgres, after a rehearsal.

use std::sync::Arc;

use idem::Engine;
use idem_sqlite::SqliteStore;

use super::{
    inline, paste,
    restoring::{PAYOUT, pay_out},
    tutorial::{Mode, Tutorial},
};
use crate::World;

const HELP: &str = include_str!("../../../src/help/copy.txt");

/// Returns the statement that empties a target.
fn truncate() -> &'static str {
    let (_, from_it) = HELP.split_at(HELP.find("TRUNCATE").expect("the statement"));
    from_it.split_once(';').expect("its end").0
}

#[tokio::test]
async fn a_payout_that_was_open_in_the_rehearsal_is_not_made_again_after_the_move() {
    let target = World::new().await;
    let folder = target.folder.path();
    let copy = inline(HELP, "idem copy sqlite:")
        .replace("postgres://db/shop", &format!("'{}'", target.database.url()));
    let service = Tutorial::with_a_payment(folder).await;
    let job = PAYOUT.job(&service.engine, Arc::clone(&service.bank), pay_out);
    service.bank.set(Mode::Refuses);
    job.run("early", ()).await.unwrap_err();
    job.run("late", ()).await.unwrap_err();
    let said = paste(folder, &format!("mkdir old && idem backup old/shop.db && {copy}")).await;
    assert_eq!(said.code, 0, "{said:?}");
    service.bank.set(Mode::Works);
    job.run("early", ()).await.unwrap();
    let stopped = tempfile::tempdir().unwrap();
    let folder = stopped.path();
    let bank = service.stop_into(folder).await;

    assert_eq!(paste(folder, inline(HELP, "mkdir old")).await.code, 0);
    let forgotten = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.display())).await;
    assert!(forgotten.is_err(), "a process with the old address must not start");
    assert_ne!(paste(folder, &copy).await.code, 0, "the target still has the rehearsal");
    sqlx::raw_sql(truncate()).execute(&target.pool).await.unwrap();
    // Either of two copies at once may fail, and is then run again.
    tokio::join!(paste(folder, &copy), paste(folder, &copy));
    let said = paste(folder, &copy).await;
    assert_eq!(said.code, 0, "{said:?}");

    let job = PAYOUT.job(&Engine::new(target.store.clone()), Arc::clone(&bank), pay_out);
    job.run("early", ()).await.unwrap();
    let (one, other) = tokio::join!(job.run("late", ()), job.run("late", ()));
    one.or(other).unwrap();
    assert_eq!(bank.keys("/payouts"), ["early", "late"]);
}
