//! A synchronous standby that is there, silent or absent.

use std::{
    fs,
    path::PathBuf,
    process::{Child, Command},
};

use futures_util::future::join_all;
use idem_core::{KeyStore as _, admin::Admin as _, error::StoreErrorKind};
use idem_postgres::{PostgresStore, Replication, Warning};
use idem_test_support::{Postgres, Proxy, postgres};
use uuid::Uuid;

use super::{Path, in_the_end, interrupted, name_standby, paths::count, pause, settings, shop};
use crate::rig::{Rig, asks, id, kind, pool, pool_to, statements_of_calls};

/// A part of the statement that confirms a commit.
pub(super) const CONFIRMATION: &str = "SAVEPOINT confirm";

/// A part of the statement that only reads the positions.
pub(super) const READ: &str = "array_agg(flush_lsn";

/// `pg_receivewal`, which confirms WAL as a standby does.
pub(super) struct Standby(Child, PathBuf);

impl Standby {
    pub(super) async fn of(server: &Postgres, rig: &Rig) -> Self {
        let programs = sqlx::query_scalar("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
        let programs: String = programs.fetch_one(&rig.direct).await.unwrap();
        let folder = std::env::temp_dir().join(format!("idem-wal-{}", Uuid::new_v4()));
        fs::create_dir(&folder).unwrap();
        let mut receiver = Command::new(format!("{programs}/pg_receivewal"));
        receiver.args(["--synchronous", "--no-loop", "-d", &server.url(), "-D"]).arg(&folder);
        let standby = Self(receiver.spawn().unwrap(), folder);
        name_standby(rig, "ANY 1 (pg_receivewal, node2)").await;
        rig.until("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'", 1).await;
        standby
    }

    pub(super) fn freeze(&self) {
        self.signal("STOP");
    }

    pub(super) fn signal(&self, name: &str) {
        let kill = format!("kill -{name} {}", self.0.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait(), fs::remove_dir_all(&self.1)));
    }
}

async fn checked(store: &PostgresStore) -> (Replication, Vec<Warning>) {
    let mut checked = store.check().await.unwrap();
    checked.warnings.retain(|warning| *warning != Warning::FullPageWritesOff);
    (checked.replication, checked.warnings)
}

#[tokio::test]
async fn every_path_works_with_a_standby_and_check_says_what_it_promises() {
    use Replication::{Asynchronous, Synchronous};

    let server = Postgres::builder().setting("wal_level", "logical").start().await;
    let rig = shop(&server).await;
    rig.sql("CREATE ROLE service; GRANT ALL ON ALL TABLES IN SCHEMA public TO service").await;
    rig.sql("SELECT pg_create_logical_replication_slot('changes', 'test_decoding')").await;
    let with = async |option| {
        let pool = pool_to(rig.database.options().options([option]), 4);
        PostgresStore::with(pool, settings(30_000)).await.unwrap()
    };
    let (owner, service) = (with(("role", "none")).await, with(("role", "service")).await);
    assert_eq!(checked(&owner).await, (Replication::None, vec![]));

    let standby = Standby::of(&server, &rig).await;
    assert_eq!(checked(&owner).await, (Synchronous, vec![]));
    assert_eq!(checked(&service).await, (Synchronous, vec![Warning::StandbyUnseen]));
    let local = with(("synchronous_commit", "local")).await;
    assert_eq!(checked(&local).await, (Asynchronous, vec![Warning::StandbyIgnored]));
    for (number, store) in [&owner, &service, &local].into_iter().enumerate() {
        for path in Path::ALL {
            let name = path.prepare(&rig, number).await;
            path.go(store, &name).await.unwrap_or_else(|error| panic!("{name}: {error:?}"));
            path.is_done_once(&rig, &name).await;
        }
        Path::Inbox.go(store, "Inbox0").await.expect("a duplicate");
    }
    let messages = "pg_logical_slot_get_changes('changes', NULL, NULL) WHERE data LIKE 'message%'";
    assert_eq!(count(&rig, messages).await, 0, "a confirmation is no change");

    rig.sql("REVOKE EXECUTE ON FUNCTION pg_stat_get_wal_senders FROM PUBLIC").await;
    let denied = with(("role", "service")).await;
    assert_eq!(checked(&denied).await, (Synchronous, vec![Warning::CannotConfirm]));
    Path::Begin.go(&denied, "denied").await.expect("it works without confirmations");
    name_standby(&rig, "").await;
    assert_eq!(checked(&owner).await, (Asynchronous, vec![]));
    drop(standby);
}

#[tokio::test]
async fn a_silent_standby_confirms_nothing_however_often_the_wait_is_cancelled() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    let store = PostgresStore::with(pool(&rig.database, 4), settings(2000)).await.unwrap();
    let standby = Standby::of(&server, &rig).await;
    standby.freeze();
    assert_eq!(
        kind(interrupted(&rig, "cancel", store.claim(&asks(&id("k")))).await),
        StoreErrorKind::Unknown
    );
    assert!(store.find(&id("k")).await.unwrap().is_some(), "an operator sees the record");
    assert_eq!(checked(&store).await.1, [Warning::StandbyAbsent]);
    name_standby(&rig, "").await;
}

#[tokio::test]
async fn backends_that_wait_for_an_absent_standby_count_against_the_pool() {
    join_all(["none", "service"].map(backends_count_against_the_pool)).await;
}

async fn backends_count_against_the_pool(role: &str) {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql("CREATE ROLE service; GRANT ALL ON ALL TABLES IN SCHEMA public TO service").await;
    let pool = pool_to(rig.database.options().options([("role", role)]), 4);
    let store = PostgresStore::with(pool, settings(500).schema("public").unwrap()).await.unwrap();
    name_standby(&rig, "gone").await;
    for round in 0..4 {
        let requests = [0, 1, 2, 3].map(|number| asks(&id(&format!("{round}-{number}"))));
        assert!(join_all(requests.iter().map(|it| store.claim(it))).await.iter().all(Result::is_err));
    }
    let waiting = count(&rig, "pg_stat_activity WHERE wait_event = 'SyncRep'").await;
    name_standby(&rig, "").await;
    assert!(waiting <= 4, "{waiting} backends with the role {role}");
    in_the_end(async {
        while store.claim(&asks(&id("k"))).await.is_err() {
            pause().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_session_that_syncs_no_commit_has_its_claims_confirmed_too() {
    let server = Postgres::builder().start().await;
    let (rig, proxy) = (shop(&server).await, Proxy::to(server.addr()).await);
    let _standby = Standby::of(&server, &rig).await;
    let options = proxy.options(&rig.database).options([("synchronous_commit", "off")]);
    let store = PostgresStore::with(pool_to(options, 2), settings(60_000)).await.unwrap();
    Path::Begin.go(&store, "k").await.unwrap();
    assert!(statements_of_calls(&proxy).iter().any(|sql| sql.contains("FROM pg_stat_get_wal_senders()")));
}

#[tokio::test]
async fn without_a_standby_nothing_is_confirmed() {
    let (rig, proxy) = (shop(postgres()).await, Proxy::to(postgres().addr()).await);
    let store =
        PostgresStore::with(pool_to(proxy.options(&rig.database), 2), settings(60_000)).await.unwrap();
    store.check().await.unwrap();
    // Claim, BEGIN, fence, order, message, CLOSE, answer, COMMIT; then a replay.
    for statements in [8, 1] {
        let before = statements_of_calls(&proxy).len();
        Path::Begin.go(&store, "k").await.unwrap();
        let sent = statements_of_calls(&proxy).split_off(before);
        assert_eq!(sent.len(), statements, "{sent:#?}");
    }
}

/// Transactions wait only briefly for a confirmation of others, so on a busy machine a round may share none.
#[tokio::test]
async fn transactions_that_commit_together_share_confirmations() {
    const TOGETHER: usize = 8;
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    let _standby = Standby::of(&server, &rig).await;
    let proxy = Proxy::to(server.addr()).await;
    let store =
        PostgresStore::with(pool_to(proxy.options(&rig.database), 16), settings(60_000)).await.unwrap();
    let mut sent = TOGETHER;
    let confirms = |sql: &str| sql.contains(CONFIRMATION) || sql.contains(READ);
    for _ in 0..1000 {
        let before = proxy.count(confirms);
        let open = join_all((0..TOGETHER).map(|_| store.pool().begin())).await;
        for committed in join_all(open.into_iter().map(|tx| store.commit(tx.unwrap()))).await {
            committed.unwrap();
        }
        sent = proxy.count(confirms) - before;
        if sent < TOGETHER {
            break;
        }
    }
    name_standby(&rig, "").await;
    assert!((1..TOGETHER).contains(&sent), "{sent}");
}

#[tokio::test]
async fn a_consumer_of_logical_changes_is_no_standby() {
    let server = Postgres::builder().setting("wal_level", "logical").start().await;
    let rig = shop(&server).await;
    rig.sql("SELECT pg_create_logical_replication_slot('changes', 'test_decoding')").await;
    let programs = sqlx::query_scalar("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
    let programs: String = programs.fetch_one(&rig.direct).await.unwrap();
    let mut consumer = Command::new(format!("{programs}/pg_recvlogical"));
    consumer.args([
        "--start",
        "--no-loop",
        "-Schanges",
        "-f/dev/null",
        "-F1",
        "-s1",
        "-d",
        &rig.database.url(),
    ]);
    let _consumer = Standby(consumer.spawn().unwrap(), PathBuf::new());
    name_standby(&rig, "*").await;
    rig.until("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'", 1).await;
    let store = PostgresStore::with(pool(&rig.database, 4), settings(30_000)).await.unwrap();
    let checked = format!("{:?}", checked(&store).await);
    name_standby(&rig, "").await;
    assert_eq!(checked, "(None, [StandbyLogical])");
}
