//! Writes records, messages, inbox markers and decisions in every state.

use std::{env, fs, future::pending, path::PathBuf, process::Command, sync::Arc, time::Duration};

use async_trait::async_trait;
use idem::{
    BoxError, Engine, Policy, StoredResponse,
    admin::{self, Decided, Decision, Doubt},
    client::{PostgresJournal, SqliteJournal},
    error::Invalid,
    outbox::{Message, Outgoing, Publisher, Relay},
};
use idem_test_support::{Database, postgres};
use tokio::sync::Notify;

use crate::{
    backend::Backend,
    client, delayed, long_delay, queued,
    release::{Release, Snapshot},
    sales,
    shop::{Shop, Trouble, id},
    single,
};

const REQUESTS: [(&str, Trouble); 48] = [
    ("repeatable-completed", Trouble::None),
    ("repeatable-failed", Trouble::Timeout("pay")),
    ("repeatable-crashed", Trouble::Crash("pay")),
    ("order-completed", Trouble::None),
    ("order-failed", Trouble::Refusal("start")),
    ("order-claimed", Trouble::Crash("start")),
    ("order-after-step", Trouble::Crash("quote")),
    ("order-in-charge", Trouble::Crash("charge")),
    ("order-charge-timed-out", Trouble::Timeout("charge")),
    ("order-charge-refused", Trouble::Refusal("charge")),
    ("order-in-doubt", Trouble::Crash("mail")),
    ("order-settled", Trouble::Crash("mail")),
    ("order-settled-not-done", Trouble::Crash("mail")),
    ("order-before-commit", Trouble::Crash("end")),
    ("refund-completed", Trouble::None),
    ("refund-declined", Trouble::Refusal("refund")),
    ("refund-in-doubt", Trouble::Crash("refund")),
    ("refund-answered", Trouble::Crash("refund")),
    ("refund-not-done", Trouble::Crash("refund")),
    ("payout-completed", Trouble::None),
    ("payout-in-the-list", Trouble::Crash("bob")),
    ("payout-timed-out", Trouble::Timeout("cay")),
    ("payout-in-doubt", Trouble::Crash("mail")),
    ("payout-long", Trouble::Crash("bob")),
    ("charge-completed", Trouble::None),
    ("charge-claimed", Trouble::Crash("start")),
    ("charge-in-charge", Trouble::Crash("charge")),
    ("charge-failed-and-cancelled", Trouble::Refusal("start")),
    ("sealed-completed", Trouble::None),
    ("sealed-failed", Trouble::Refusal("ann")),
    ("sealed-in-the-list", Trouble::Crash("bob")),
    ("sealed-long", Trouble::Crash("bob")),
    ("sealed-in-doubt", Trouble::Crash("mail")),
    ("sealed-settled", Trouble::Crash("mail")),
    ("job-completed", Trouble::None),
    ("job-in-charge", Trouble::Crash("charge")),
    ("job-in-doubt", Trouble::Crash("mail")),
    ("void-completed", Trouble::None),
    ("void-open", Trouble::Crash("void")),
    ("order-new-key", Trouble::Crash("mail")),
    ("charge-stopped", Trouble::Crash("charge")),
    ("charge-stopped-in-doubt", Trouble::Crash("mail")),
    ("nested-claimed", Trouble::Crash("start")),
    ("nested-in-charge", Trouble::Crash("charge")),
    ("account-completed", Trouble::None),
    ("account-claimed", Trouble::Crash("start")),
    ("account-in-charge", Trouble::Crash("charge")),
    ("order-running", Trouble::Crash("charge")),
];

/// In a rolling deploy and after a rollback, the release reads what the checkout wrote.
#[tokio::test]
async fn the_same_requests_write_the_same_bytes() {
    let database = postgres().database().await;
    let shop = Shop::start(&database).await;
    let mut seen = write(&shop).await;
    // Every release passes over an entry of the journal that has only a name, so notes may be added as one.
    // The sealed journal of a queued job has such a note, so only its plain first line is compared.
    // A claim need not carry the start record of a keyed call, so keys that end right after it are left out.
    // The header that 0.1.3 stores for a nested route differs in each build.
    let columns = r#"SELECT key || ' ' || c, coalesce(v, 'NULL') FROM idempotency_key, LATERAL (VALUES
        ('identity', concat_ws(' ', scope, name, encode(fingerprint, 'hex'))),
        ('status', status),
        ('point', CASE WHEN key LIKE 'repeatable%' THEN recovery_point END),
        ('repeat', CASE WHEN isfinite(repeat_until) THEN 'window' ELSE repeat_until::text END),
        ('journal', CASE WHEN key LIKE '%-long' THEN NULL
            WHEN key LIKE 'sealed-queued%' THEN split_part(encode(recovery_data, 'hex'), '7d0a', 1)
            WHEN key LIKE 'sealed%' THEN encode(recovery_data, 'hex')
            ELSE regexp_replace(convert_from(recovery_data, 'UTF8'),
            ',\{"name":"idem:notes ([^"\\]|\\.)*"\}', '') END),
        ('tried', CASE WHEN key LIKE 'rent%' THEN substring(convert_from(recovery_data, 'UTF8') FROM 'tried[^]]*]') END),
        ('delay', substring(encode(recovery_data, 'escape') FROM 'delay[^,}]*')),
        ('request', request_route || ' ' || CASE WHEN key LIKE 'nested%' THEN '' ELSE encode(request_data, 'hex') END),
        ('answer', response_code || ' ' || encode(response_headers, 'hex'))) AS columns (c, v)
        WHERE (c NOT IN ('point', 'tried', 'delay') OR v IS NOT NULL) AND key NOT LIKE 'first%-claimed'
        UNION SELECT 'headers of ' || topic, encode(headers, 'hex') FROM idempotency_key_outbox
        WHERE coalesce(order_key, '') NOT LIKE 'sealed%' AND topic NOT LIKE 'idem.job.%'"#;
    let rows: Vec<(String, String)> = sqlx::query_as(columns).fetch_all(shop.store.pool()).await.unwrap();
    for (name, value) in rows {
        seen.add(name, value);
    }
    seen.compare_with_shared("written.txt");
    for release in Release::all() {
        if release.is_new && !release.folder.join("postgres.sql").exists() {
            save(&release, &database).await;
        }
    }
}

#[tokio::test]
async fn the_same_requests_write_the_same_bytes_to_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let shop = Shop::open(folder.path()).await;
    let mut seen = write(&shop).await;
    let columns = "SELECT key, concat_ws(' ', scope, name, hex(fingerprint), status, sign(repeat_until),
            recovery_offset > 0, request_route, iif(key LIKE 'nested%', '', hex(request_data)), response_code,
            hex(response_headers))
        FROM idempotency_key WHERE key NOT LIKE 'first%-claimed'
        UNION SELECT 'headers of ' || topic, hex(headers) FROM idempotency_key_outbox
        WHERE coalesce(order_key, '') NOT LIKE 'sealed%' AND topic NOT LIKE 'idem.job.%'";
    let rows: Vec<(String, String)> = sqlx::query_as(columns).fetch_all(shop.store.pool()).await.unwrap();
    for (name, value) in rows {
        seen.add(name, value);
    }
    seen.compare_with_shared("sqlite-written.txt");
    for release in Release::all() {
        if release.is_new && !release.folder.join("shop.db").exists() {
            shop.save(folder.path(), &release).await;
        }
    }
}

async fn write<S: Backend>(shop: &Shop<S>) -> Snapshot {
    let (store, mut seen) = (&shop.store, Snapshot::default());
    messages(shop).await;
    shop.ask("order-window-over", Trouble::Crash("charge")).await;
    seen.add("order-window-over calls", shop.calls());
    for (key, call) in [("void-window-over", "void"), ("charge-window-over-stopped", "charge")] {
        shop.ask(key, Trouble::Crash(call)).await;
        seen.add(format!("{key} calls"), shop.calls());
    }
    store.age_records(Duration::from_hours(25)).await;
    tombstones(shop, &mut seen).await;
    shop.ask("missed-once", Trouble::Crash("charge")).await;
    seen.add("missed-once calls", shop.calls());
    store.age_records(Duration::from_mins(20)).await;
    assert_eq!(shop.worker_behind_a_closed_layer().pass().await.unwrap().unsettled, 1);
    delayed::write_held(shop, &mut seen).await;
    queued::write(shop, &mut seen).await;
    delayed::write(shop, &mut seen).await;
    long_delay::write(shop, &mut seen).await;
    store.texts("CREATE TABLE bookings (key text)").await;
    store.execute(sales::TABLES).await;
    for (key, trouble) in sales::REQUESTS.into_iter().chain(single::REQUESTS) {
        seen.add(format!("{key} first answer"), shop.ask(key, trouble).await);
        seen.add(format!("{key} calls"), shop.calls());
    }
    // The ids of writes begin with a random one, so the releases' own rows pin those.
    for result in store.texts("SELECT result FROM done").await {
        seen.add("a result in done", result);
    }
    for (key, trouble) in REQUESTS {
        store.age_records(Duration::from_mins(20)).await;
        seen.add(format!("{key} first answer"), shop.ask(key, trouble).await);
        seen.add(format!("{key} calls"), shop.calls());
    }
    store.texts(S::KEEP_RUNNING).await;
    let decided = Decided::new("operator", "compared with the provider's list").unwrap();
    for key in ["order-settled", "order-settled-not-done", "refund-answered", "refund-not-done"] {
        let record = store.find(&id(key)).await.unwrap().unwrap();
        let doubt = || Doubt::of(&record).unwrap();
        let decision = match key {
            "order-settled" => doubt().happened("mail", "found").unwrap().resume().unwrap(),
            "order-settled-not-done" => doubt().did_not_happen("mail").unwrap().resume().unwrap(),
            "refund-answered" => Decision::Complete(StoredResponse::json(200, "found").unwrap()),
            _ => Decision::NotDone,
        };
        store.resolve(&record, &decision, &decided, Policy::RETENTION).await.unwrap();
    }
    let record = async |key| store.find(&id(key)).await.unwrap().unwrap();
    let in_doubt = record("order-new-key").await;
    let decision = Doubt::of(&in_doubt).unwrap().needs_new_key("mail").unwrap().resume().unwrap();
    store.resolve(&in_doubt, &decision, &decided, Policy::RETENTION).await.unwrap();
    for key in ["charge-stopped", "charge-stopped-in-doubt", "charge-window-over-stopped"] {
        admin::stop(store, &record(key).await, &decided).await.unwrap();
    }
    let cancelled = Engine::new(store.clone()).cancel(&id("job-cancelled"), &Policy::default()).await;
    assert_eq!(cancelled.unwrap(), idem::KeyStatus::Cancelled);
    let sealed = shop.sealed().store;
    let record = sealed.find(&id("sealed-settled")).await.unwrap().unwrap();
    let decision = Doubt::of(&record).unwrap().happened("mail", "found").unwrap().resume().unwrap();
    sealed.resolve(&record, &decision, &decided, Policy::RETENTION).await.unwrap();
    for key in ["charge-failed-and-cancelled", "charge-cancelled"] {
        seen.add(format!("{key} cancel"), shop.status("DELETE", key).await);
    }
    store.sweep(100).await.unwrap();
    seen
}

/// Runs while no other operation has ended, because both calls reach all that have.
async fn tombstones<S: Backend>(shop: &Shop<S>, seen: &mut Snapshot) {
    shop.ask("refund-erased", Trouble::None).await;
    seen.add("erased", shop.store.erase_scope(id("any").scope(), false).await.unwrap().records);
    shop.ask("refund-dropped", Trouble::None).await;
    seen.add("dropped", shop.store.drop_answers(Duration::ZERO, 100).await.unwrap());
    seen.add("tombstone calls", shop.calls());
    shop.ask("job-erased", Trouble::Timeout("quote")).await;
    seen.add("erased jobs", shop.store.erase_scope(id("job").scope(), false).await.unwrap().records);
    seen.add("job-erased calls", shop.calls());
}

/// Treats a message as its topic says.
#[derive(Debug)]
struct Broker(Arc<Notify>);

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        match message.topic() {
            "dead" => Err(Invalid::new("topic", "one with a stream").into()),
            "failed" => Err("the broker is down".into()),
            "claimed" => {
                self.0.notify_one();
                pending().await
            }
            _ => Ok(()),
        }
    }
}

async fn messages(Shop { store, .. }: &Shop<impl Backend>) {
    for topic in ["published", "dead", "failed", "claimed"] {
        let message = Message::new(topic, "application/octet-stream", &b"\x00\xff"[..]).unwrap();
        assert!(store.consume(topic, Some(message.header("trace", "t-0").unwrap())).await);
        let crashed = Arc::new(Notify::new());
        let relay = Relay::new(store.clone(), Broker(Arc::clone(&crashed)));
        tokio::select! {
            report = relay.pass() => assert!(report.unwrap().claimed > 0),
            () = crashed.notified() => {}
        }
    }
}

async fn save(release: &Release, database: &Database) {
    let pool = database.pool(2).await;
    client::write(SqliteJournal::open(release.folder.join("intents.db")).await.unwrap()).await;
    client::write(PostgresJournal::open(pool.clone()).await.unwrap()).await;
    sqlx::query("CREATE TABLE dumped AS SELECT now() AS at").execute(&pool).await.unwrap();
    let mut pg_dump =
        Command::new(PathBuf::from(env::var("IDEM_PG_BIN").unwrap_or_default()).join("pg_dump"));
    let dump =
        pg_dump.args(["--inserts", "--no-owner", "--no-privileges", &database.url()]).output().unwrap();
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    // Without settings and commands for psql, any driver loads it into any version of Postgres.
    let is_kept = |line: &&str| {
        !["\n", "--", "\\", "SET ", "SELECT pg_catalog.set_config"].iter().any(|it| line.starts_with(it))
    };
    let sql: String = str::from_utf8(&dump.stdout).unwrap().split_inclusive('\n').filter(is_kept).collect();
    fs::write(release.folder.join("postgres.sql"), sql).unwrap();
}
