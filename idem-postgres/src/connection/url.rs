//! Reads a URL as libpq does, and gives the driver only the options that it obeys.
//!
//! The driver would drop each other option with a warning that prints its value.

use std::{env, fmt::Write as _, path::Path};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sqlx::postgres::PgConnectOptions;
use tracing::warn;

/// The options that are passed on to sqlx. The names with a hyphen are sqlx's own.
const OBEYED: &str = "host hostaddr port dbname user password application_name options sslmode sslrootcert sslcert \
    sslkey statement-cache-capacity target_session_attrs";

/// The options that are left out, because no promise of the URL rests on them.
const HARMLESS: &str = "connect_timeout keepalives keepalives_idle keepalives_interval keepalives_count \
    tcp_user_timeout client_encoding fallback_application_name load_balance_hosts sslcompression sslsni \
    sslkeylogfile ssl_max_protocol_version max_protocol_version krbsrvname gsslib gssdelegation";

/// Options that the driver lacks, with their variables, and the values that ask for nothing.
const LACKING: [(&str, &str, &[&str]); 15] = [
    ("channel_binding", "PGCHANNELBINDING", &["disable", "prefer"]),
    ("require_auth", "PGREQUIREAUTH", &[]),
    ("gssencmode", "PGGSSENCMODE", &["disable", "prefer"]),
    ("requirepeer", "PGREQUIREPEER", &[]),
    ("sslcrl", "PGSSLCRL", &[]),
    ("sslcrldir", "PGSSLCRLDIR", &[]),
    ("sslcertmode", "PGSSLCERTMODE", &["allow"]),
    ("sslnegotiation", "PGSSLNEGOTIATION", &["postgres"]),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
    ("min_protocol_version", "", &["3.0"]),
    ("sslpassword", "", &[]),
    ("passfile", "", &[]),
    ("service", "", &[]),
    ("oauth_issuer", "", &[]),
    ("replication", "", &["false", "off", "no", "0"]),
];

/// A URL in parts. The values of its options are decoded.
pub(super) struct Url<'a> {
    scheme: &'a str,
    /// The user and the password with their `@`, or an empty text.
    user: String,
    pub(super) addresses: &'a str,
    path: &'a str,
    options: Vec<(String, String)>,
    /// Whether the URL has `sslrootcert=system`. The driver trusts the system's roots anyway, and would take
    /// the word `system` for a file.
    pub(super) has_system_roots: bool,
}

impl<'a> Url<'a> {
    /// Parses a URL. The error names an option, and never a value.
    pub(super) fn parse(url: &'a str) -> Result<Self, String> {
        let (scheme, rest) = url
            .split_once("://")
            .filter(|(scheme, _)| !scheme.contains([':', '=']))
            .ok_or("not a Postgres URL; use postgres://host/database")?;
        // A password may have a question mark, and an option may have an `@`.
        let start = rest.split('/').next().unwrap_or_default();
        let is_option = |at: usize| {
            start.get(..at).and_then(|it| it.split_once('?')).is_some_and(|it| it.1.contains('='))
        };
        let at = start.rmatch_indices('@').map(|(at, _)| at).find(|at| !is_option(*at));
        let (user, rest) = rest.split_at(at.map_or(0, |at| at + 1));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (addresses, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        // The server would quote the password as part of the name of a database.
        if path.contains("password=") {
            return Err("the options of a URL begin with `?`".to_owned());
        }
        let user = user.replace('?', "%3F").replace('#', "%23");
        let mut url = Self { scheme, user, addresses, path, options: Vec::new(), has_system_roots: false };
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            url.add(pair)?;
        }
        if url
            .get("port")
            .is_some_and(|ports| ports.split(',').any(|it| !it.is_empty() && it.parse::<u16>().is_err()))
        {
            return Err("port must be a number".to_owned());
        }
        if url.get("sslmode").is_none() && env::var_os("PGSERVICE").is_some_and(|it| !it.is_empty()) {
            return Err("the driver sqlx cannot read PGSERVICE, which may ask for TLS; write its options and sslmode into the URL".to_owned());
        }
        url.refuse_lacking()?;
        url.choose_tls()?;
        if addresses.is_empty() {
            for (name, variable) in [("host", "PGHOST"), ("port", "PGPORT")] {
                let list = env::var(variable).ok().filter(|it| it.contains(',') && url.get(name).is_none());
                url.options.extend(list.map(|list| (name.to_owned(), list)));
            }
        }
        Ok(url)
    }

    fn add(&mut self, pair: &str) -> Result<(), String> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode(name);
        // For libpq a plus is a plus. For sqlx it is a space, which only these options can mean.
        let has_spaces = name.starts_with("options") || name == "application_name";
        let value = decode(&if has_spaces { value.replace('+', " ") } else { value.to_owned() });
        let (name, value) = match (&*name, &*value) {
            ("ssl", "true") | ("requiressl", "1") => ("sslmode", "require"),
            ("ssl", "false" | "0") => return Ok(()),
            ("requiressl", "0") => ("sslmode", "prefer"),
            ("ssl-mode", _) => ("sslmode", &*value),
            ("ssl-root-cert" | "ssl-ca", _) => ("sslrootcert", &*value),
            ("ssl-cert", _) => ("sslcert", &*value),
            ("ssl-key", _) => ("sslkey", &*value),
            pair => pair,
        };
        let is_in = |names: &str| names.split(' ').any(|it| it == name);
        if is_in(OBEYED) || name.starts_with("options[") || LACKING.iter().any(|it| it.0 == name) {
            self.options.extend((!value.is_empty()).then(|| (name.to_owned(), value.to_owned())));
        } else if name.to_ascii_lowercase().starts_with("ssl") && !is_in(HARMLESS) {
            return Err(format!(
                "the option {} is unknown, and may ask for TLS; use sslmode",
                shown(name, pair)
            ));
        } else if !is_in(HARMLESS) {
            warn!(option = shown(name, pair), "the URL has an unknown option, which is ignored");
        }
        Ok(())
    }

    fn refuse_lacking(&mut self) -> Result<(), String> {
        for (name, variable, harmless) in LACKING {
            let (source, value) = match self.get(name) {
                Some(value) => (name, value.to_owned()),
                None if variable.is_empty() => continue,
                None => (variable, env::var(variable).unwrap_or_default()),
            };
            if !value.is_empty() && !harmless.contains(&&*value) {
                let instead = match name {
                    "sslpassword" => "give sslkey a key that is not encrypted",
                    "passfile" => "name the file in PGPASSFILE",
                    "service" => "write its options into the URL",
                    "oauth_issuer" | "replication" | "min_protocol_version" => "connect without it",
                    _ => "sslmode=verify-full authenticates the server",
                };
                return Err(format!(
                    "the driver sqlx cannot do what {source} asks for, so remove it; {instead}"
                ));
            }
            self.options.retain(|option| option.0 != name);
        }
        Ok(())
    }

    /// Writes libpq's rules for TLS as options.
    fn choose_tls(&mut self) -> Result<(), String> {
        let given = |name, variable| {
            self.get(name).map(Into::into).or(env::var(variable).ok().filter(|it| !it.is_empty()))
        };
        let (mode, root): (Option<String>, _) =
            (given("sslmode", "PGSSLMODE"), given("sslrootcert", "PGSSLROOTCERT"));
        let mode = mode.or_else(|| {
            env::var("PGREQUIRESSL").is_ok_and(|it| it.starts_with('1')).then(|| "require".to_owned())
        });
        let usual = || {
            Some(env::home_dir()?.join(".postgresql/root.crt").to_str()?.to_owned()).filter(|it| exists(it))
        };
        let (mode, root) = match (mode.map(|it| it.to_ascii_lowercase()).as_deref(), root) {
            (None | Some("verify-full"), Some(root)) if root == "system" => {
                self.has_system_roots = true;
                ("verify-full", None)
            }
            (_, Some(root)) if root == "system" => {
                return Err("sslrootcert=system needs sslmode=verify-full".to_owned());
            }
            (Some("disable"), root) => ("disable", root),
            // The driver's `allow` never uses TLS, even if the server asks for it.
            (None | Some("allow" | "prefer"), root) => ("prefer", root),
            (Some("require"), root) => match root.or_else(usual).filter(|it| exists(it)) {
                Some(root) => ("verify-ca", Some(root)),
                None => ("require", None),
            },
            (Some("verify-ca"), root) => ("verify-ca", root.or_else(usual)),
            (Some("verify-full"), root) => ("verify-full", root.or_else(usual)),
            (Some(_), _) => {
                return Err(
                    "sslmode must be disable, allow, prefer, require, verify-ca or verify-full".to_owned()
                );
            }
        };
        if mode.starts_with("verify") && root.as_ref().is_some_and(|root| !exists(root)) {
            return Err("the file of sslrootcert does not exist".to_owned());
        }
        let has_revocations = || env::home_dir().is_some_and(|it| it.join(".postgresql/root.crl").exists());
        if mode.starts_with("verify") && !self.has_system_roots && has_revocations() {
            return Err("the driver sqlx cannot check the revocation list ~/.postgresql/root.crl; move it \
                        away to connect without that check"
                .to_owned());
        }
        self.options.retain(|(name, _)| name != "sslmode" && name != "sslrootcert");
        self.options.push(("sslmode".to_owned(), mode.to_owned()));
        // Only in the variable can the driver read the certificate itself.
        self.options
            .extend(root.filter(|root| !is_inline(root)).map(|root| ("sslrootcert".to_owned(), root)));
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.options.iter().rfind(|option| option.0 == name).map(|(_, value)| &**value)
    }

    /// Returns the driver's URL for one address, and one value of `host` and of `port`.
    pub(super) fn for_one(&self, [address, host, port]: [&str; 3]) -> String {
        let Self { scheme, user, path, options, .. } = self;
        let shared =
            options.iter().filter(|(name, _)| !matches!(&**name, "host" | "port" | "target_session_attrs"));
        // The driver's parser needs a host beside a user or a port, and libpq does not.
        let lacks_host = address.starts_with(':') || address.is_empty() && !user.is_empty();
        let usual = (lacks_host && host.is_empty()).then(PgConnectOptions::new_without_pgpass);
        let host = usual.as_ref().map_or(host, PgConnectOptions::get_host);
        let own = [("host", host), ("port", port)].into_iter().filter(|(_, value)| !value.is_empty());
        let stand_in = if lacks_host { "localhost" } else { "" };
        let mut url = format!("{scheme}://{user}{stand_in}{address}{}?", path.replace('#', "%23"));
        for (name, value) in shared.map(|(name, value)| (&**name, &**value)).chain(own) {
            let _ = write!(url, "{}={}&", encode(name), encode(value));
        }
        url
    }
}

fn is_inline(root: &str) -> bool {
    root.trim_start().starts_with("-----BEGIN")
}

fn exists(root: &str) -> bool {
    is_inline(root) || Path::new(root).exists()
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Returns the name to show in a message. A text that is no option may be the rest of a password, and is
/// hidden.
fn shown<'a>(name: &'a str, pair: &str) -> &'a str {
    let is_name = name.len() <= 40 && name.bytes().all(|it| it.is_ascii_alphabetic() || b"_-".contains(&it));
    if is_name && pair.contains('=') { name } else { "(not shown)" }
}
