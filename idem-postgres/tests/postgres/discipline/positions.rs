//! Confirmations that only read the positions of the standbys.

use idem_core::{KeyStore as _, error::StoreErrorKind};
use idem_postgres::PostgresStore;
use idem_test_support::{Fault, Pooler, Postgres, Proxy, contains};

use super::{
    Path, in_the_end, interrupted, name_standby,
    paths::order,
    settings, shop,
    standbys::{CONFIRMATION, READ, Standby},
};
use crate::rig::{Rig, asks, id, kind, pool_to};

/// A store behind a proxy, on a server whose standby has caught up.
struct Reader {
    store: PostgresStore,
    proxy: Proxy,
    rig: Rig,
    standby: Standby,
    _server: Postgres,
}

impl Reader {
    async fn start(call_timeout_ms: u64) -> Self {
        let server = Postgres::builder().start().await;
        let rig = shop(&server).await;
        let standby = Standby::of(&server, &rig).await;
        let proxy = Proxy::to(server.addr()).await;
        let pool = pool_to(proxy.options(&rig.database), 4);
        let store = PostgresStore::with(pool, settings(call_timeout_ms)).await.unwrap();
        let reader = Self { store, proxy, rig, standby, _server: server };
        reader.until_a_read_confirms().await;
        reader
    }

    /// After a first read has succeeded, the next confirmation does not skip its reads.
    async fn until_a_read_confirms(&self) {
        in_the_end(async {
            for number in 0.. {
                let expected = (self.reads() + 1, self.proxy.count(contains(CONFIRMATION)));
                let claimed = self.store.claim(&asks(&id(&format!("warm{number}")))).await;
                if claimed.is_ok() && (self.reads(), self.proxy.count(contains(CONFIRMATION))) == expected {
                    return;
                }
            }
        })
        .await;
    }

    fn reads(&self) -> usize {
        self.proxy.count(contains(READ))
    }
}

#[tokio::test]
async fn a_read_accepts_no_standby_that_is_behind() {
    let reader = Reader::start(2000).await;
    reader.standby.freeze();
    let before = reader.reads();
    let claimed = interrupted(&reader.rig, "cancel", reader.store.claim(&asks(&id("k")))).await;
    name_standby(&reader.rig, "").await;
    assert_eq!(kind(claimed), StoreErrorKind::Unknown);
    assert!(reader.reads() > before);
}

#[tokio::test]
async fn a_read_accepts_no_other_server_although_its_standby_has_caught_up() {
    let old_server = Postgres::builder().start().await;
    let old = shop(&old_server).await;
    Path::Inbox.go(&old.store, "event").await.unwrap();
    name_standby(&old, "gone").await;
    let reader = Reader::start(30_000).await;
    let before = reader.reads();
    // The application's connection still leads to the old primary, and the store's own to the new one.
    let mut tx = old.direct.begin().await.unwrap();
    let is_new = reader.store.inbox().once(&mut tx, "shop", "event").await;
    drop(tx);
    for rig in [&old, &reader.rig] {
        name_standby(rig, "").await;
    }
    let error = is_new.expect_err("only the old primary has the marker");
    assert!(format!("{error:?}").contains("OtherServer"), "{error:?}");
    assert_eq!(reader.reads(), before + 1);
}

#[tokio::test]
async fn a_read_does_not_wait_for_what_was_flushed_after_the_first() {
    let reader = Reader::start(30_000).await;
    let signal = |name| reader.standby.signal(name);
    let mut other = reader.rig.direct.acquire().await.unwrap();
    sqlx::raw_sql("SET synchronous_commit = local").execute(&mut *other).await.unwrap();
    signal("STOP");
    order(&mut other, "before").await.unwrap();
    let second = reader.proxy.nth(2, contains(READ), Fault::Hold);
    let before = reader.proxy.count(contains(CONFIRMATION));
    let catch_up = async {
        second.struck().await;
        signal("CONT");
        let caught_up =
            "SELECT count(*) FROM pg_stat_replication WHERE flush_lsn >= pg_current_wal_flush_lsn()";
        reader.rig.until(caught_up, 1).await;
        signal("STOP");
        order(&mut other, "after").await.unwrap();
        second.release().await;
    };
    // The transaction writes nothing, so its commit waits for no standby.
    let commit = reader.store.commit(reader.store.pool().begin().await.unwrap());
    let (committed, ()) = in_the_end(async { tokio::join!(commit, catch_up) }).await;
    name_standby(&reader.rig, "").await;
    committed.unwrap();
    assert_eq!(reader.proxy.count(contains(CONFIRMATION)), before);
}

#[tokio::test]
async fn a_read_that_the_server_refuses_falls_back_to_the_full_confirmation() {
    let reader = Reader::start(30_000).await;
    let prepared = "SELECT name FROM pg_prepared_statements WHERE strpos(statement, $1) > 0";
    let (mut tx, name): (_, String) = in_the_end(async {
        loop {
            let mut tx = reader.store.pool().begin().await.unwrap();
            match sqlx::query_scalar(prepared).bind(READ).fetch_optional(&mut *tx).await.unwrap() {
                Some(name) => return (tx, name),
                None => reader.store.commit(tx).await.unwrap(),
            }
        }
    })
    .await;
    reader.until_a_read_confirms().await;
    let fail = format!("DEALLOCATE {name}; PREPARE {name} AS SELECT 1::bigint / 0, 0::bigint, 0::bigint");
    sqlx::raw_sql(sqlx::AssertSqlSafe(fail)).execute(&mut *tx).await.unwrap();
    let before = (reader.reads(), reader.proxy.count(contains(CONFIRMATION)));
    let committed = reader.store.commit(tx).await;
    name_standby(&reader.rig, "").await;
    committed.unwrap();
    assert_eq!((reader.reads(), reader.proxy.count(contains(CONFIRMATION))), (before.0 + 1, before.1 + 1));
}

#[tokio::test]
async fn a_pooler_hidden_positions_and_remote_write_use_only_the_full_confirmation() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql("CREATE ROLE service; GRANT ALL ON ALL TABLES IN SCHEMA public TO service").await;
    let _standby = Standby::of(&server, &rig).await;
    let pooler = Pooler::to(&rig.database).await;
    let with = |option| (server.addr(), rig.database.options().options([option]));
    let mut counts = Vec::new();
    for (address, options) in [
        (pooler.addr(), pooler.options()),
        with(("role", "service")),
        with(("synchronous_commit", "remote_write")),
    ] {
        let proxy = Proxy::to(address).await;
        let store = PostgresStore::with(pool_to(proxy.reroute(options), 4), settings(60_000)).await.unwrap();
        for number in 0..3 {
            Path::Begin.go(&store, &format!("{}-{number}", counts.len())).await.unwrap();
        }
        counts.push((proxy.count(contains(READ)), proxy.count(contains(CONFIRMATION)) >= 6));
    }
    name_standby(&rig, "").await;
    assert_eq!(counts, [(0, true); 3]);
}
