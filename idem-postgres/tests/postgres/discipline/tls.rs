//! No store starts with connections in clear text, unless its URL asks for that.
//!
//! Whether sqlx has TLS depends on the features of the build. With `sslmode=allow` it uses none in any build.

use std::net::IpAddr;

use idem_postgres::{Hosts, PostgresStore};
use idem_test_support::{Pooler, postgres};
use sqlx::postgres::{PgConnectOptions, PgSslMode};

use super::{settings, shop};
use crate::rig::pool_to;

/// It leads to this machine, but the store cannot tell that from its text.
const HOST: &str = "0.0.0.0";

fn assert_remedy(text: &str) {
    assert!(
        ["not encrypted", "tls-rustls", "verify-full", "sslmode=disable"].iter().all(|it| text.contains(it)),
        "{text}"
    );
}

async fn refuses(options: PgConnectOptions) -> bool {
    let store = PostgresStore::with(pool_to(options, 3), settings(30_000)).await.unwrap();
    let Err(refusal) = store.migrate().await else { return false };
    assert_remedy(&refusal.to_string());
    assert_remedy(&store.check().await.unwrap_err().to_string());
    true
}

#[tokio::test]
async fn a_start_is_refused_only_for_clear_text_that_leaves_the_machine_unasked() {
    let rig = shop(postgres()).await;
    let pooler = Pooler::to(&rig.database).await;
    for options in [rig.database.options(), pooler.options()] {
        let plain = options.host(HOST).ssl_mode(PgSslMode::Allow);
        assert!(refuses(plain.clone()).await);
        assert_eq!(
            refuses(plain.clone().ssl_mode(PgSslMode::Prefer)).await,
            !sqlx_core::net::tls::available()
        );
        assert!(!refuses(plain.clone().ssl_mode(PgSslMode::Disable)).await);
        for host in ["127.0.0.1", "localhost"] {
            assert!(!refuses(plain.clone().host(host)).await, "a proxy on {host}");
        }
    }
}

#[tokio::test]
async fn the_address_to_which_the_driver_connects_counts_and_not_the_name() {
    let rig = shop(postgres()).await;
    let to = |host, address: &str| {
        let address: IpAddr = address.parse().unwrap();
        rig.database.options().ssl_mode(PgSslMode::Allow).host(host).hostaddr(address)
    };
    assert!(refuses(to("localhost", HOST)).await);
    for host in ["db.test", "::1"] {
        assert!(!refuses(to(host, "127.0.0.1")).await, "{host}");
    }
}

#[tokio::test]
async fn a_host_that_only_a_failover_would_reach_counts_too() {
    let database = postgres().database().await;
    let port = database.options().get_port();
    let primary = async |standby: &str| {
        let url = format!("postgres://postgres@127.0.0.1:{port},{standby}:{port}/{}", database.name());
        url.parse::<Hosts>().unwrap().map_options(|it| it.ssl_mode(PgSslMode::Allow)).primary().await
    };
    assert_remedy(&primary(HOST).await.unwrap_err().to_string());
    primary("localhost").await.unwrap();
}
