//! Write sets share a commit, and nothing else.

use std::{assert_matches, sync::Arc};

use futures_util::future::join_all;
use idem_core::{
    BoxError, Engine, KeyId, KeyStore as _, Operation, Scope, StoredResponse, engine::Answer,
    error::ErrorKind, outbox::Message, store::ClaimOutcome,
};
use idem_postgres::PostgresStore;
use idem_test_support::Fault;
use tokio::{
    sync::Barrier,
    task::{JoinHandle, yield_now},
};
use uuid::Uuid;

use super::shop::{Ran, Shop, executed, policy, told};
use crate::rig::{answer, asks, id, print};

/// The order shows the session in which it was written.
const ORDER: &str =
    "INSERT INTO orders (item) VALUES (coalesce(current_setting('shop.tenant', true), '') || $1)";
const CROWD: usize = 12;
const ODD: usize = 5;

/// Operations that end at the same moment. One has a further statement, and first runs `before` with its key.
fn crowd(shop: &Shop, odd: &'static str, before: &'static str) -> Vec<JoinHandle<Ran>> {
    let together = Arc::new(Barrier::new(CROWD));
    let start = |number: usize| {
        let (engine, store, together) = (shop.engine.clone(), shop.store.clone(), Arc::clone(&together));
        let key = Uuid::new_v4().to_string();
        let id = id(&key);
        let work = async move |op: Operation| {
            let mut writes = store.write_set(op).execute(sqlx::query(ORDER).bind(&key));
            if number == ODD {
                sqlx::query(before).bind(&key).execute(store.pool()).await?;
                writes = writes.execute_one(sqlx::query(odd));
            }
            let writes = writes.emit(Message::json("placed", &key)?);
            together.wait().await;
            // The odd one reaches the barrier last, and so would leave it first and commit alone.
            for _ in 0..number {
                yield_now().await;
            }
            Ok::<_, BoxError>(writes.complete(answer()).await?)
        };
        tokio::spawn(async move { engine.run(id, print(1), &policy(), work).await })
    };
    (0..CROWD).map(start).collect()
}

/// Waits for the neighbours, and returns the odd one.
async fn neighbours(mut crowd: Vec<JoinHandle<Ran>>) -> JoinHandle<Ran> {
    let odd = crowd.remove(ODD);
    for neighbour in crowd {
        let ran = neighbour.await.unwrap();
        assert!(executed(&ran), "{ran:?}");
    }
    odd
}

/// Each answer has one order with its key and one message, from its own transaction, and there are no others.
async fn is_whole(shop: &Shop) {
    let answers = shop.rig.count("SELECT count(*) FROM idempotency_key WHERE status = 'completed'").await;
    let whole =
        "SELECT count(DISTINCT key) FROM idempotency_key k JOIN orders o ON item = key AND o.xmin = k.xmin
        JOIN idempotency_key_outbox m ON m.operation = k.operation AND m.xmin = k.xmin";
    let messages = shop.rig.count("SELECT count(*) FROM idempotency_key_outbox").await;
    assert_eq!([shop.rig.count(whole).await, shop.orders().await, messages], [answers; 3]);
}

const NOTHING: &str = "SELECT $1";
const TAKE: &str = "UPDATE stock SET books = books - 1";

/// A shop in which `TAKE` has just shared a transaction.
async fn busy() -> Shop {
    let mut shop = Shop::new().await;
    // `ORDER` reads a setting, so it is shared only on a pool that is known to have no hooks.
    shop.store = PostgresStore::connect(&shop.proxy.url(&shop.rig.database)).await.unwrap();
    shop.engine = Engine::new(shop.store.clone());
    shop.rig.sql("CREATE TABLE stock (books int CHECK (books >= 0)); INSERT INTO stock VALUES (1000)").await;
    for _ in 0..200 {
        assert!(executed(&neighbours(crowd(&shop, TAKE, NOTHING)).await.await.unwrap()));
        if shop.rig.count("SELECT count(*) FROM orders o, stock s WHERE o.xmin = s.xmin").await > 1 {
            return shop;
        }
    }
    panic!("no transaction was shared");
}

#[tokio::test]
async fn one_that_fails_or_has_lost_its_key_commits_nothing_and_its_neighbours_do() {
    let shop = busy().await;
    let overtaken = "UPDATE idempotency_key SET token = 2 WHERE key = $1";
    let ran = neighbours(crowd(&shop, TAKE, overtaken)).await.await.unwrap();
    assert_matches!(ran, Ok(Answer::InProgress { .. }));
    for (odd, before, kind) in [
        (TAKE, "UPDATE stock SET books = 0", ErrorKind::RolledBack),
        (TAKE, "DELETE FROM stock", ErrorKind::RolledBack),
        ("DELETE FROM stock; COMMIT", NOTHING, ErrorKind::RolledBack),
        ("-- now\n/* é /* b */ c */ ;Commit", NOTHING, ErrorKind::Invalid),
    ] {
        let ran = neighbours(crowd(&shop, odd, before)).await.await.unwrap();
        assert_eq!(told(&ran), Some(kind), "{odd}: {ran:?}");
    }
    is_whole(&shop).await;
}

#[tokio::test]
async fn accounts_with_one_key_keep_their_own_responses_in_a_shared_transaction() {
    let shop = Shop::new().await;
    let together = Arc::new(Barrier::new(CROWD));
    let book = async |account: usize, key: &str| {
        let id = KeyId::new(Scope::new(account).unwrap(), key.parse().unwrap());
        let store = shop.store.clone();
        let together = Arc::clone(&together);
        let work = async move |op: Operation| {
            let writes = store.write_set(op);
            together.wait().await;
            Ok::<_, BoxError>(writes.complete(StoredResponse::json(201, &account)?).await?)
        };
        let ran = shop.engine.run(id.clone(), print(1), &policy(), work).await;
        assert!(executed(&ran), "{ran:?}");
        let replay = shop.store.claim(&asks(&id)).await.unwrap();
        let own = account.to_string();
        assert_matches!(&replay, ClaimOutcome::Completed(it) if *it.body() == own);
    };
    let shared = "SELECT count(*) - count(DISTINCT xmin::text) FROM idempotency_key";
    for round in 0..200 {
        let key = format!("order-{round}");
        join_all((0..CROWD).map(|account| book(account, &key))).await;
        if shop.rig.count(shared).await > 0 {
            return;
        }
    }
    panic!("no transaction was shared");
}

#[tokio::test]
async fn the_neighbours_end_while_one_waits_for_a_lock() {
    let shop = busy().await;
    let mut holder = shop.rig.direct.begin().await.unwrap();
    sqlx::query(TAKE).execute(&mut *holder).await.unwrap();
    let odd = neighbours(crowd(&shop, TAKE, NOTHING)).await;
    shop.rig.blocked(1).await;
    holder.rollback().await.unwrap();
    assert!(executed(&odd.await.unwrap()));
    is_whole(&shop).await;
}

#[tokio::test]
async fn no_neighbour_sees_a_changed_session() {
    let shop = busy().await;
    shop.rig
        .sql(
            r#"CREATE FUNCTION "Log in"() RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT set_config('shop.tenant', 'x', true)$$;
            CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN SET LOCAL shop.tenant = 'x'; RETURN NEW; END$$;
            CREATE TABLE plain (a text);
            CREATE TABLE filled (a text DEFAULT set_config('shop.tenant', 'x', true));
            CREATE TABLE checked (a text CHECK (a <> "Log in"()));
            CREATE VIEW seen AS SELECT set_config('shop.tenant', 'x', true);
            CREATE TABLE parent (a int PRIMARY KEY);
            CREATE TABLE split (a int REFERENCES parent ON UPDATE CASCADE) PARTITION BY LIST (a);
            CREATE TABLE hooked PARTITION OF split DEFAULT;
            INSERT INTO parent VALUES (1); INSERT INTO split VALUES (1);
            CREATE TRIGGER hook BEFORE UPDATE ON hooked FOR EACH ROW EXECUTE FUNCTION hook()"#,
        )
        .await;
    for odd in [
        "SELECT set_config('shop.tenant', 'x', true)",
        "INSERT INTO plain VALUES (SET_CONFIG /* ! */ ('shop.tenant', 'x', true))",
        r#"INSERT INTO plain VALUES ("Log in"())"#,
        "INSERT INTO plain TABLE seen",
        "INSERT INTO filled DEFAULT VALUES",
        "INSERT INTO checked VALUES ('a')",
        "UPDATE hooked SET a = a",
        "UPDATE split SET a = a",
        "UPDATE parent SET a = a + 1",
    ] {
        // The first time, it waits for the verdict and comes last.
        for _ in 0..2 {
            let ran = neighbours(crowd(&shop, odd, NOTHING)).await.await.unwrap();
            assert!(executed(&ran), "{odd}: {ran:?}");
        }
        assert_eq!(shop.rig.count("SELECT count(*) FROM orders WHERE item LIKE 'x%'").await, 0, "{odd}");
    }
    is_whole(&shop).await;
}

#[tokio::test]
async fn each_member_finds_out_what_became_of_a_lost_commit() {
    for fault in [Fault::LoseReply, Fault::LoseRequest] {
        let (shop, commits) = (busy().await, matches!(fault, Fault::LoseReply));
        let before = shop.orders().await;
        shop.proxy.every(|sql| sql.trim() == "COMMIT", fault);
        for member in crowd(&shop, TAKE, NOTHING) {
            let ran = member.await.unwrap();
            assert!(
                if commits { executed(&ran) } else { told(&ran) == Some(ErrorKind::RolledBack) },
                "{ran:?}"
            );
        }
        assert_eq!(shop.orders().await > before, commits);
        is_whole(&shop).await;
    }
}

#[tokio::test]
async fn a_success_after_a_dropped_write_set_ends_nothing() {
    let shop = Shop::new().await;
    let forgetful = shop.run(async |store, op| {
        drop(store.write_set(op).execute(sqlx::query(ORDER).bind("book")));
        Ok(answer())
    });
    assert!(forgetful.await.is_err());
    assert!(executed(&shop.order().await));
}
