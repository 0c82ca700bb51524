//! No store starts with connections in clear text. The server makes its certificate with `openssl`.
//!
//! Whether sqlx has TLS depends on the features of the build. With `sslmode=allow` it uses none in any build.

use idem_postgres::PostgresStore;
use idem_test_support::{Pooler, Postgres};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

use super::{in_the_end, pause, settings, shop};
use crate::rig::pool_to;

/// It leads to this machine, but the store cannot tell that from its text.
const HOST: &str = "0.0.0.0";

const TURN_ON_TLS: [&str; 3] = [
    "COPY (SELECT WHERE false) TO PROGRAM 'umask 077; openssl req -x509 -newkey rsa:2048 -nodes \
     -subj /CN=localhost -addext basicConstraints=CA:FALSE -keyout server.key -out server.crt'",
    "ALTER SYSTEM SET ssl = on",
    "SELECT pg_reload_conf()",
];

/// The server listens only on loopback. A function that hides the built-in one lets it see a distant client.
fn client_address_is(expression: &str) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION public.inet_client_addr() RETURNS inet LANGUAGE sql AS $$SELECT {expression}$$"
    )
}

async fn refuses(options: PgConnectOptions) -> bool {
    let store = PostgresStore::with(pool_to(options, 3), settings(30_000)).await.unwrap();
    let Err(refusal) = store.migrate().await else { return false };
    for text in [refusal.to_string(), store.check().await.unwrap_err().to_string()] {
        assert!(text.contains("not encrypted") && text.contains("sslmode=disable"), "{text}");
    }
    true
}

#[tokio::test]
async fn a_start_is_refused_only_for_clear_text_that_leaves_the_machine_unasked() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    let plain = rig.database.options().host(HOST).ssl_mode(PgSslMode::Allow);
    rig.sql(format!("ALTER DATABASE {} SET search_path = public, pg_catalog", rig.database.name())).await;
    rig.sql(client_address_is("'192.0.2.7'::inet")).await;
    assert!(!refuses(plain.clone()).await, "the server offers no TLS");

    for statement in TURN_ON_TLS {
        rig.sql(statement).await;
    }
    let ask = async |options: &PgConnectOptions, sql: &'static str| -> bool {
        sqlx::query_scalar(sql).fetch_one(&pool_to(options.clone(), 1)).await.unwrap()
    };
    in_the_end(async {
        while !ask(&plain, "SELECT current_setting('ssl') = 'on'").await {
            pause().await;
        }
    })
    .await;
    assert!(refuses(plain.clone()).await);

    let default = plain.clone().ssl_mode(PgSslMode::Prefer);
    let is_encrypted = ask(&default, "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()").await;
    assert_eq!(refuses(default).await, !is_encrypted);
    assert!(!refuses(plain.clone().ssl_mode(PgSslMode::Disable)).await);
    for host in ["127.0.0.1", "localhost"] {
        assert!(!refuses(plain.clone().host(host)).await, "a proxy on {host}");
    }
    let pooler = Pooler::to(&rig.database).await;
    assert!(!refuses(pooler.options().host(HOST).ssl_mode(PgSslMode::Allow)).await, "a pooler");

    for address in ["pg_catalog.inet_client_addr()", "'::1'::inet", "NULL::inet", "(1 / 0)::text::inet"] {
        rig.sql(client_address_is(address)).await;
        assert!(!refuses(plain.clone()).await, "{address}");
    }
}
