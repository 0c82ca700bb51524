//! Finds a store whose connections are in clear text although the server offers TLS.
//!
//! An application with another driver has TLS for its own pool, and does not expect that the store lacks it.

use std::net::IpAddr;

use sqlx::{
    Row as _,
    postgres::{PgConnectOptions, PgSslMode},
};

use crate::{connection::Kind, store::PostgresStore};

/// Has no row if the server does not offer TLS. The address is NULL on a Unix socket.
const CLIENT_OF_TLS_SERVER: &str = "SELECT host(inet_client_addr()) WHERE current_setting('ssl') = 'on'";

pub(super) const SKIPPED: &str = "the store's connections are not encrypted, although Postgres offers TLS: turn on the \
    feature tls-rustls of idem-keys, or a TLS feature of sqlx 0.9, and put sslmode=require into the URL. On a \
    network that you trust, put sslmode=disable there";

pub(super) async fn is_skipped(store: &PostgresStore) -> bool {
    let options = store.pool().connect_options();
    // Behind a pooler, the server's settings say nothing about the store's connection.
    if !skips_tls_unasked(&options) || is_local(&options) || !store.connections.is_direct() {
        return false;
    }
    let Ok(rows) = store.call(Kind::Check).inspect(CLIENT_OF_TLS_SERVER, |query| query).await else {
        return false;
    };
    let client: Option<&str> = rows.first().and_then(|row| row.try_get(0).ok());
    // Any name of a host may resolve to loopback.
    client.is_some_and(|client| !is_loopback(client))
}

/// Whether the driver does not try TLS, although the user has not turned it off. This does not ask
/// `pg_stat_ssl`, which describes the wrong connection behind a proxy that terminates TLS.
fn skips_tls_unasked(options: &PgConnectOptions) -> bool {
    match options.get_ssl_mode() {
        PgSslMode::Prefer => !sqlx_core::net::tls::available(),
        // sqlx never tries TLS in this mode.
        PgSslMode::Allow => true,
        PgSslMode::Disable | PgSslMode::Require | PgSslMode::VerifyCa | PgSslMode::VerifyFull => false,
    }
}

/// A local proxy, such as that of Cloud SQL, encrypts the rest of the way itself.
fn is_local(options: &PgConnectOptions) -> bool {
    let host = options.get_host();
    let is_socket = options.get_socket().is_some() || host.starts_with('/');
    is_socket || host.eq_ignore_ascii_case("localhost") || is_loopback(host.trim_matches(['[', ']']))
}

fn is_loopback(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}
