//! The option `--distribute`.

use idem_test_support::postgres;
use sqlx::{AssertSqlSafe, Executor as _, PgPool};

use crate::idem;

#[tokio::test]
async fn distribute_needs_citus_and_a_known_column() {
    let database = postgres().database().await;
    for (command, other) in [("migrate", "sqlite::memory:"), ("conformance", "memory"), ("bench", "memory")] {
        let said = idem(&database.url(), &[command, "--distribute", "key"]).await;
        assert!(said.code == 1 && said.error.contains("CREATE EXTENSION citus"), "{said:?}");
        let said = idem(&database.url(), &[command, "--distribute", "tenant"]).await;
        assert!(said.code == 2 && said.error.contains("scope, key"), "{said:?}");
        let said = idem(other, &[command, "--distribute", "key"]).await;
        assert!(said.code == 2 && said.error.contains("Citus"), "{said:?}");
    }
}

#[tokio::test]
#[ignore = "needs the cluster of IDEM_TEST_CITUS_URL"]
async fn the_commands_work_on_distributed_tables() {
    let url = std::env::var("IDEM_TEST_CITUS_URL").unwrap();
    let (pool, schema) = (PgPool::connect(&url).await.unwrap(), format!("idem's \\ {}", std::process::id()));
    let create = format!(r#"CREATE SCHEMA "{schema}"; CREATE TABLE "{schema}".orders ()"#);
    pool.execute(AssertSqlSafe(create)).await.unwrap();
    let mut wrong = Vec::new();
    for (command, code, words) in [
        ("migrate --distribute key --print", 0, "create_distributed_table"),
        ("migrate --distribute scope", 0, "by scope"),
        ("migrate --distribute scope", 0, "warning: check fails"),
        ("migrate --distribute key", 1, "undistribute_table"),
        ("migrate", 0, "up to date"),
        ("check", 1, "--unrelated-table"),
        ("--check", 0, ""),
        ("find ch_1", 4, ""),
        ("sweep", 0, "0 rows"),
        ("bench --distribute scope --in-flight 16 --each 1s", 0, "citus"),
    ] {
        let arguments: Vec<_> = command.split(' ').chain(["--schema", &schema]).collect();
        let said = idem(&url, &arguments).await;
        if said.code != code || !(said.text.contains(words) || said.error.contains(words)) {
            wrong.push((command, said));
        }
    }
    pool.execute(AssertSqlSafe(format!(r#"DROP SCHEMA "{schema}" CASCADE"#))).await.unwrap();
    assert!(wrong.is_empty(), "{wrong:#?}");
}
