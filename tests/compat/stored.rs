//! The checkout migrates the dump of each release, and does with it what the release itself did.

use idem::{
    Policy,
    admin::{Admin as _, Decided, Doubt, Recorded},
    postgres::{MemoryPublisher, Relay, Wanted},
};
use idem_test_support::postgres;
use sqlx::AssertSqlSafe;

use crate::{
    release::{Release, Snapshot},
    shop::{Shop, Trouble, id},
};

const KEYS: &str = "SELECT key FROM idempotency_key ORDER BY key";

#[tokio::test]
async fn a_migration_keeps_every_row_and_ends_with_the_tables_of_a_new_database() {
    let schema = "SELECT concat_ws(' ', t, what) FROM (
        SELECT table_name::text, concat_ws(' ', column_name, data_type, is_nullable, column_default)
            FROM information_schema.columns
        UNION SELECT tablename, indexdef FROM pg_indexes) AS parts (t, what)
        WHERE t LIKE 'idempotency%' ORDER BY 1";
    let empty = postgres().database().await;
    let new = Shop::start(&empty).await.texts(schema).await;
    for release in Release::all() {
        let database = release.restore().await;
        let pool = database.pool(1).await;
        let tables = "SELECT string_agg(format('SELECT to_jsonb(t) FROM %I t', tablename), ' UNION ALL ')
            FROM pg_tables WHERE schemaname = 'public'";
        let rows: String = sqlx::query_scalar(tables).fetch_one(&pool).await.unwrap();
        let copy = format!("CREATE TABLE earlier (r) AS {rows}");
        assert!(sqlx::query(AssertSqlSafe(copy)).execute(&pool).await.unwrap().rows_affected() > 0);
        assert_eq!(Shop::start(&database).await.texts(schema).await, new);
        let lost = format!("SELECT r::text FROM earlier WHERE NOT r <@ ANY ({rows})");
        let lost: Vec<String> = sqlx::query_scalar(AssertSqlSafe(lost)).fetch_all(&pool).await.unwrap();
        assert!(lost.is_empty(), "{lost:#?}");
    }
}

#[tokio::test]
async fn retries_replay_or_resume_under_the_same_provider_keys_and_message_ids() {
    for release in Release::all() {
        let database = release.restore().await;
        let (shop, mut seen) = (Shop::start(&database).await, Snapshot::default());
        for key in shop.texts(KEYS).await {
            seen.add(format!("{key} retry 1"), shop.ask(&key, Trouble::None).await);
            seen.add(format!("{key} retry 2"), shop.ask(&key, Trouble::None).await);
            seen.add(format!("{key} other body"), shop.send(&key, "{}", Trouble::None).await);
            seen.add(format!("{key} calls"), shop.calls());
        }
        publish(&shop, &mut seen).await;
        release.compare("retries.txt", &seen);
    }
}

#[tokio::test]
async fn a_worker_finishes_stored_requests() {
    for release in Release::all() {
        let database = release.restore().await;
        let (shop, mut seen) = (Shop::start(&database).await, Snapshot::default());
        seen.add("finished", shop.worker().pass().await.unwrap().settled);
        // The messages repeat the content type and the body of the request.
        let ends = "SELECT concat_ws(' ', key, status, encode(response_body, 'escape'), (
            SELECT string_agg(content_type || ' ' || encode(payload, 'escape'), ' ' ORDER BY seq)
            FROM idempotency_key_outbox WHERE order_key = key)) FROM idempotency_key";
        for line in shop.texts(ends).await {
            let (key, end) = line.split_once(' ').unwrap();
            seen.add(key, end);
        }
        release.compare("worker.txt", &seen);
    }
}

#[tokio::test]
async fn operators_find_and_settle_records_and_consumers_know_their_events() {
    for release in Release::all() {
        let database = release.restore().await;
        let (shop, mut seen) = (Shop::start(&database).await, Snapshot::default());
        let store = &shop.store;
        for stuck in store.stuck(100).await.unwrap() {
            seen.add(format!("{} in doubt", stuck.id.key().as_str()), stuck.in_doubt);
        }
        for key in shop.texts(KEYS).await {
            let effects = Recorded::of(&store.find(&id(&key)).await.unwrap().unwrap()).unwrap();
            let effects: Vec<_> = effects.iter().map(|effect| (&effect.name, &effect.result)).collect();
            seen.add(format!("{key} effects"), format!("{effects:?}"));
            for it in store.decisions(&id(&key)).await.unwrap() {
                seen.add(
                    format!("{key} decision"),
                    [it.decision, it.decided.by(), it.decided.reason()].join(", "),
                );
            }
        }
        let record = store.find(&id("order-in-doubt")).await.unwrap().unwrap();
        for (name, wanted) in [
            ("name", Wanted::Any { names: vec![record.id.name()], operations: vec![], keys: vec![] }),
            ("content", Wanted::Content("found")),
            ("effect", Wanted::With { effect: "mail", like: &record }),
        ] {
            let found = store.search(&wanted).await.unwrap();
            let keys: Vec<_> = found.iter().map(|record| record.id.key().as_str()).collect();
            seen.add(format!("search by {name}"), format!("{keys:?}"));
        }
        let doubt = Doubt::of(&record).unwrap();
        seen.add("provider key in doubt", doubt.provider_key("mail"));
        let decision = doubt.happened("mail", "later").unwrap().resume().unwrap();
        let decided = Decided::new("operator", "after the upgrade").unwrap();
        store.resolve(&record, &decision, &decided, Policy::RETENTION).await.unwrap();
        seen.add("settled answer", shop.ask("order-in-doubt", Trouble::None).await);
        seen.add("settled calls", shop.calls());
        let mut tx = store.pool().begin().await.unwrap();
        for event in ["published", "unseen"] {
            let is_new = store.inbox().once(&mut tx, "shipping", event).await.unwrap();
            seen.add(format!("inbox takes {event}"), is_new);
        }
        release.compare("operators.txt", &seen);
    }
}

async fn publish(shop: &Shop, seen: &mut Snapshot) {
    let dead: Vec<_> = shop.store.dead_letters(10).await.unwrap().iter().map(|letter| letter.id).collect();
    seen.add("dead letters", shop.store.retry_dead_letters(&dead).await.unwrap());
    shop.texts("UPDATE idempotency_key_outbox SET due_at = due_at - interval '1 hour'").await;
    let (publisher, mut broker) = MemoryPublisher::bounded(1000);
    let relay = Relay::new(shop.store.clone(), publisher);
    while relay.pass().await.unwrap().claimed > 0 {}
    seen.add("messages", broker.len());
    while let Ok(it) = broker.try_recv() {
        let content = (it.topic(), it.order_key(), it.content_type(), it.headers(), it.payload());
        seen.add(format!("message {}", it.id()), format!("{content:?}"));
    }
}
