//! Tells whether connections would leave this machine in clear text, although nobody has asked for that.
//!
//! An application with another driver has TLS for its own pool, and does not expect that the store lacks it. The
//! server is not asked what it offers, since a pooler or a proxy would make its answer wrong.

use std::net::IpAddr;

use sqlx::{
    ConnectOptions as _,
    postgres::{PgConnectOptions, PgSslMode},
};

pub(crate) const SKIPPED: &str = "the store's connections are not encrypted, and the host is not this machine: turn on \
    the feature tls-rustls of idem-keys, or a TLS feature of sqlx 0.9, and put sslmode=verify-full into the URL. On a \
    network that you trust, such as that of a Compose file, put sslmode=disable there";

pub(crate) fn is_skipped(options: &PgConnectOptions) -> bool {
    skips_tls_unasked(options) && !is_local(options)
}

/// Whether the driver does not try TLS, although the user has not turned it off.
fn skips_tls_unasked(options: &PgConnectOptions) -> bool {
    match options.get_ssl_mode() {
        PgSslMode::Prefer => !sqlx_core::net::tls::available(),
        // sqlx never tries TLS in this mode.
        PgSslMode::Allow => true,
        PgSslMode::Disable | PgSslMode::Require | PgSslMode::VerifyCa | PgSslMode::VerifyFull => false,
    }
}

/// A local proxy, such as that of Cloud SQL, encrypts the rest of the way itself.
pub(crate) fn is_local(options: &PgConnectOptions) -> bool {
    let host = options.get_host();
    if options.get_socket().is_some() || host.starts_with('/') {
        return true;
    }
    match hostaddr(options) {
        Some(address) => is_loopback(&address),
        None => host.eq_ignore_ascii_case("localhost") || is_loopback(host.trim_matches(['[', ']'])),
    }
}

/// Returns the address to which the driver connects in place of the host. Only its URL shows that, and making the URL
/// panics for some hosts and users.
fn hostaddr(options: &PgConnectOptions) -> Option<String> {
    let url = options.clone().host("localhost").username("").to_url_lossy();
    url.query_pairs().find(|(name, _)| name == "hostaddr").map(|(_, address)| address.into_owned())
}

fn is_loopback(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}
