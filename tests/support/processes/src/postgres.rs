//! The Postgres servers for tests.

mod program;

use std::{io, path::PathBuf, sync::OnceLock, time::Duration};

use idem_postgres::Settings;
use sqlx::postgres::PgConnectOptions;

use crate::{Database, daemon::Program, server::Server};
pub(crate) use program::Account;
use program::{PostgresServer, TEMPLATE, TEMPLATE_VARIABLE};

/// The server that all tests of this process share. The first call starts it, and it ends with the process.
///
/// Never stop or kill this server, because other tests use it. Use [`Postgres::builder`] for a server that you may stop.
///
/// # Panics
///
/// Panics if there is no server. The message names the command that installs one.
pub fn postgres() -> &'static Postgres {
    // A failure is stored too, so that the other tests fail without another search.
    static SHARED: OnceLock<io::Result<Postgres>> = OnceLock::new();
    SHARED.get_or_init(Postgres::find).as_ref().unwrap_or_else(|error| panic!("{error}"))
}

/// Settings of a store whose time limits only end a test that hangs. A test of a limit sets a short one.
#[expect(clippy::missing_panics_doc, reason = "both values are valid")]
pub fn patient() -> Settings {
    let settings = Settings::new().lock_timeout(Duration::from_secs(20));
    settings.and_then(|it| it.call_timeout(Duration::from_mins(1))).expect("valid limits")
}

/// A Postgres server. Committed data survives a kill.
pub type Postgres = Server<PostgresServer>;

impl Postgres {
    /// Options for a new server.
    pub fn builder() -> Builder {
        Builder { settings: Vec::new() }
    }

    /// Creates a fresh, empty database with a unique name. The database is dropped with the value.
    ///
    /// # Panics
    ///
    /// Panics if the server does not create one within two minutes.
    pub async fn database(&self) -> Database {
        Database::create(self.options()).await
    }

    /// The variable that lets another process copy this server's files as `initdb` left them, and its value. Copying takes a tenth
    /// of the time of `initdb`. There is no value if the server was given by URL.
    pub fn template(&self) -> (&'static str, Option<PathBuf>) {
        (TEMPLATE_VARIABLE, self.folder().map(|folder| folder.join(TEMPLATE)))
    }

    /// The address of the server as `host:port`, for a [`Proxy`](crate::Proxy).
    pub fn addr(&self) -> String {
        let options = self.options();
        format!("{}:{}", options.get_host(), options.get_port())
    }

    /// The options for a connection to the server's `postgres` database. The user is the superuser if the server was started
    /// here.
    ///
    /// # Panics
    ///
    /// Panics if `IDEM_TEST_POSTGRES_URL` is not a URL with a host and a port.
    pub fn options(&self) -> PgConnectOptions {
        let variable = PostgresServer::VARIABLE;
        let options: Result<PgConnectOptions, _> = self.url().parse();
        let options = options.unwrap_or_else(|error| panic!("{variable} cannot be used: {error}"));
        assert!(options.get_socket().is_none(), "{variable} needs a host and a port, not a socket");
        // PgBouncer refuses this parameter.
        options.extra_float_digits(None)
    }
}

/// The options of a new server.
///
/// Default: `fsync` is off, 400 connections, a log that tests can read. With `fsync` off, a `SIGKILL` still loses no data that
/// the kernel has got, so only measurements need it on.
#[derive(Clone, Debug)]
pub struct Builder {
    settings: Vec<(String, String)>,
}

impl Builder {
    /// Sets one server parameter, like `-c name=value`. If a name is set twice, the later value wins.
    #[must_use]
    pub fn setting(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.push((name.into(), value.into()));
        self
    }

    /// Starts a new server, never the one in `IDEM_TEST_POSTGRES_URL`. The server accepts clients when this returns.
    ///
    /// # Panics
    ///
    /// Panics if the server does not start, with the reason and the package to install.
    pub async fn start(self) -> Postgres {
        Postgres::start_by(PostgresServer::with(self.settings)).await
    }
}
