//! Work without a doubt: a search for a customer, dead letters, and the tables.

use super::*;

#[tokio::test]
async fn a_customer_who_was_charged_twice_had_two_keys() {
    let world = World::new().await;
    let charge = async |key: &str| {
        let id = KeyId::new(Scope::new("acct_7").expect("a scope"), key.parse().expect("a key"));
        let same = Fingerprint::of("charge").body(b"order 1").finish();
        let work = async |op: Operation| Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "")?).await?);
        assert!(
            Engine::new(world.store.clone()).run(id.clone(), same, &Policy::default(), work).await.is_ok()
        );
        id.name()
    };
    let (first, second) = (charge("a").await, charge("b").await);
    let found = world.idem(&["find", "a"]).await;
    assert!(found.text.contains(&format!("the same request as {second}")), "{found:?}");
    let log = format!("INFO run{{key=KeyId({first})}}: charged\nINFO run{{key=KeyId({second})}}: charged");
    assert_eq!(world.idem(&["find", &log, "--json"]).await.text.matches("\"completed\"").count(), 2);
    for text in ["unknown", " ", "charge"] {
        assert_eq!(world.idem(&["find", text]).await.code, 4, "{text}");
    }
}

#[tokio::test]
async fn dead_letters_are_sent_again_by_their_error() {
    let world = World::new().await;
    let mut tx = world.pool.begin().await.expect("a transaction");
    let messages = (0..7).map(|number| Message::json("order.charged", &number).expect("a message"));
    world.store.outbox().add_all(&mut tx, messages).await.expect("added");
    tx.commit().await.expect("committed");
    let die = "UPDATE idempotency_key_outbox SET dead_at = now(), tries = 20,
        error = CASE WHEN payload IN ('0', '1') THEN 'too large: 9 bytes' ELSE 'refused by 10.0.0.' || convert_from(payload, 'UTF8') END";
    sqlx::raw_sql(die).execute(&world.pool).await.expect("the broker was down");

    let groups = world.idem(&["outbox"]).await.text;
    assert!(groups.contains("5      order.charged  refused by #"), "{groups}");
    let one = world.idem(&["outbox", "retry", "--error", "refused", "--limit", "1", "--yes"]).await;
    assert!(one.code == 0 && one.text.contains("1 message will"), "{one:?}");
    assert_eq!(world.idem(&["outbox", "retry", "--error", "refused", "--yes"]).await.code, 0);
    assert_eq!(world.idem(&["outbox", "discard", "--error", "too large", "--yes"]).await.code, 0);
    assert_eq!(world.idem(&["outbox"]).await.text, "No dead letters.\n");
    let (broker, _events) = MemoryPublisher::bounded(9);
    let report = Relay::new(world.store.clone(), broker).pass().await.expect("published");
    assert_eq!(report.published, 5);
}

#[tokio::test]
async fn a_person_can_create_the_tables_from_printed_sql() {
    let database = postgres().database().await;
    let idem = async |arguments| idem(&database.url(), arguments).await;
    let missing = idem(&["doubts"]).await;
    assert!(
        missing.code == 1 && missing.error.contains("the tables idempotency_key are missing in"),
        "{missing:?}"
    );
    let sql = idem(&["migrate", "--print"]).await.text;
    let pool = database.pool(1).await;
    let inner = idem(&["migrate", "--print", "--no-transaction"]).await.text;
    assert_eq!(format!("BEGIN;\n{inner}COMMIT;\n"), sql);
    sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(&pool).await.expect("it is complete");
    assert_eq!(idem(&["migrate", "--print"]).await.text, "", "nothing is left to do");
    assert_eq!(idem(&["doubts"]).await.text, "No operation waits for a decision.\n");
    assert_eq!(idem(&["sweep"]).await.text, "0 rows deleted.\n");

    let pending = "DELETE FROM idempotency_key_migration WHERE version > 1";
    sqlx::raw_sql(pending).execute(&pool).await.expect("the later migrations are pending");
    let outdated = idem(&["doubts"]).await;
    assert!(outdated.code == 1 && outdated.error.contains("migrat"), "{outdated:?}");

    let newer = "INSERT INTO idempotency_key_migration (version, oldest_code) VALUES (999, 999)";
    sqlx::raw_sql(newer).execute(&pool).await.expect("a later version has migrated");
    let refused = idem(&["doubts"]).await;
    assert!(refused.code == 1 && refused.error.contains("newer version"), "{refused:?}");
}

#[tokio::test]
async fn an_event_that_nobody_publishes_fails_only_the_check_that_asks_for_it() {
    let world = World::new().await;
    let check = async |flags: &[&str]| world.idem(&[&["--check"], flags].concat()).await;
    assert_eq!(check(&["--oldest-message", "0s"]).await.code, 0);
    let delayed: idem::JobName<(), (), idem::Delayed> =
        idem::JobName::new("renewal").longest_delay(Duration::from_hours(1000));
    let now = idem::admin::Search::place(&world.store).await.expect("the time").1;
    let job = delayed.message_at("next month", (), now + Duration::from_hours(720)).expect("a job");
    for (message, code) in [(job, 0), (Message::json("order.charged", &1).expect("an event"), 5)] {
        let mut tx = world.pool.begin().await.expect("a transaction");
        world.store.outbox().add(&mut tx, message).await.expect("added");
        tx.commit().await.expect("committed");
        assert_eq!(check(&["--oldest-message", "1h"]).await.code, 0);
        idem_test_support::elapse_all(&world.pool, "idempotency_key", Duration::from_hours(2)).await;
        assert_eq!(check(&["--oldest-message", "1h", "--json"]).await.code, code);
        assert_eq!(check(&["--overdue", "1h", "--oldest-message", "1d"]).await.code, code);
    }
    let said = check(&["--oldest-message", "1h"]).await;
    assert!(said.text.contains("! 1 message waits") && said.text.contains("publisher"), "{said:?}");
    for flags in [&[][..], &["--waiting", "1h"], &["--oldest-message", "1d"]] {
        assert_eq!(check(flags).await.code, 0, "{flags:?}");
    }
    assert_eq!(world.idem(&["--oldest-message", "1h"]).await.code, 2);
}
