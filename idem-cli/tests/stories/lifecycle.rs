//! `idem copy`, `idem erase`, and the sweep of answers.

use idem_test_support::Postgres;
use serde_json::{Value, json};

use crate::{World, idem};

#[tokio::test]
async fn a_service_with_a_doubt_is_copied_and_a_customer_is_erased() {
    let world = World::in_doubt().await;
    drop(world.retry("order-2").await);
    let (server, file) =
        (world.database.url(), format!("sqlite://{}/shop.db", world.folder.path().display()));
    for (from, to, code, cause) in [
        (&*server, &*file, 1, "`idem migrate` creates it"),
        (&*server, "shop.db", 2, "TO must be a URL"),
        (&*server, &*server, 3, "the same store"),
    ] {
        let said = idem("", &["copy", from, to]).await;
        assert!(said.code == code && said.error.contains(cause), "{said:?}");
    }
    idem(&file, &["migrate"]).await;
    let swapped = idem("", &["copy", &file, &server]).await;
    assert!(swapped.code == 3 && swapped.error.contains("swapped"), "{swapped:?}");
    for added in [2, 0] {
        let said = idem("", &["copy", &server, &file, "--json"]).await;
        let records = json!({ "table": "records", "rows": 2, "added": added, "only_in_target": 0 });
        assert_eq!(serde_json::from_str::<Value>(&said.text).unwrap()[0], records, "{said:?}");
    }
    assert_eq!(idem(&file, &["--check", "--overdue", "0s"]).await.code, 5, "the doubt has come along");

    let doubt = world.doubt().await;
    let erase = async |more: &[&str]| world.idem(&[&["erase", "--scope", "acct_7"], more].concat()).await;
    assert!(erase(&["--dry-run"]).await.text.contains("Would erase 1 record, 0 decisions"));
    assert_eq!(erase(&[]).await.code, 3, "it asks");
    assert_eq!(world.idem(&["erase", "--scope", "acct_7\r", "--yes"]).await.code, 2);
    assert!(world.idem(&["erase", "--scope", "acct", "--yes"]).await.text.contains("Nothing to erase"));
    let said = erase(&["--yes"]).await;
    assert!(
        said.code == 5 && said.text.contains("Erased 1 record") && said.text.contains(&doubt),
        "{said:?}"
    );
    let shown = world.idem(&["show", "order-2"]).await.text;
    assert!(shown.contains("dropped or erased") && !shown.contains("1970-01"), "{shown}");
    drop(world.retry("order-2").await);
    assert_eq!(world.charges().len(), 2);

    let said = idem("", &["copy", &file, &server]).await;
    assert!(said.code == 3 && said.error.contains("other content for the record"), "{said:?}");
    let said = idem(&file, &["sweep", "--keep-answers", "0s", "--keep-decisions", "1y"]).await;
    assert_eq!(said.text, "0 rows deleted, and 1 responses dropped.\n");
}

#[tokio::test]
async fn an_erase_names_the_right_that_it_lacks_and_changes_nothing() {
    let server = Postgres::builder().start().await;
    let world = World::of(server.database().await).await;
    drop(world.retry("order-1").await);
    // Since Postgres 17, ALL includes the right to analyse a table.
    let url = world.url_of_role("SELECT, INSERT, UPDATE, DELETE").await;
    sqlx::raw_sql("REVOKE DELETE ON idempotency_key_decision FROM limited")
        .execute(&world.pool)
        .await
        .unwrap();
    let said = idem(&url, &["erase", "--scope", "acct_7", "--yes"]).await;
    assert!(
        said.code == 1 && said.error.contains("GRANT SELECT, DELETE ON idempotency_key_decision"),
        "{said:?}"
    );
    assert!(world.idem(&["show", "order-1"]).await.text.contains("gets the stored response"));

    sqlx::raw_sql("GRANT DELETE ON idempotency_key_decision TO limited").execute(&world.pool).await.unwrap();
    let said = idem(&url, &["erase", "--scope", "acct_7", "--yes"]).await;
    assert!(said.code == 0 && said.error.contains("analyze") && said.error.contains("skipping"), "{said:?}");
    let said = world.idem(&["erase", "--scope", "acct_7", "--yes"]).await;
    assert!(said.code == 0 && !said.error.contains("skipping"), "{said:?}");
}

#[tokio::test]
async fn a_dead_letter_without_a_record_is_a_warning_and_fails_no_erase() {
    let world = World::new().await;
    let (server, file) =
        (world.database.url(), format!("sqlite://{}/shop.db", world.folder.path().display()));
    idem(&file, &["migrate"]).await;
    let warns = async |url| {
        let said = idem(url, &["erase", "--scope", "acct_7", "--yes"]).await;
        assert_eq!(said.code, 0, "{said:?}");
        said.error.contains("dead letters")
    };
    assert!(!warns(&server).await && !warns(&file).await);
    let dead = r"INSERT INTO idempotency_key_outbox
        (id, seq, operation, topic, content_type, headers, payload, created_at, due_at, dead_at, error)
        VALUES (gen_random_uuid(), 1, gen_random_uuid(), 'paid', 'text/plain', '\x01', '', now(), now(), now(), 'no')";
    sqlx::raw_sql(dead).execute(&world.pool).await.unwrap();
    assert_eq!(idem("", &["copy", &server, &file]).await.code, 0);
    assert!(warns(&server).await && warns(&file).await);
}
