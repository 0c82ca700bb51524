//! A host grants every new table to the roles with which its generated API serves the public.

use idem_client::PostgresJournal;
use idem_test_support::Postgres;
use sqlx::{Executor as _, PgPool};

#[tokio::test]
async fn the_role_of_an_api_loses_its_grants_or_no_journal_opens() {
    let server = Postgres::builder().start().await;
    let database = server.database().await;
    let pool = database.pool(2).await;
    let is_exposed = async || -> bool {
        let ask = sqlx::query_scalar("SELECT has_table_privilege('anon', 'idem_intent', 'SELECT')");
        ask.fetch_one(&pool).await.unwrap()
    };
    let defaults = "CREATE ROLE anon; CREATE ROLE service; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, service";
    pool.execute(defaults).await.unwrap();
    PostgresJournal::open(pool.clone()).await.unwrap();
    assert!(!is_exposed().await);

    pool.execute("GRANT SELECT ON idem_intent TO anon").await.unwrap();
    let service = PgPool::connect_lazy_with(database.options().options([("role", "service")]));
    let refusal = PostgresJournal::open(service.clone()).await.unwrap_err().to_string();
    assert!(refusal.contains("REVOKE ALL ON public.idem_intent FROM anon"), "{refusal}");
    PostgresJournal::open(pool.clone()).await.unwrap();
    assert!(!is_exposed().await);
    PostgresJournal::open(service).await.unwrap();
}
