//! A `PgBouncer` in transaction mode, which a test can lead to another server.

use std::{
    fs, io,
    os::unix::{fs::chown, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use sqlx::{AssertSqlSafe, Connection as _, Executor as _, PgConnection, postgres::PgConnectOptions};

use crate::{
    Database,
    daemon::{self, Daemon, Program},
    postgres::Account,
    server::off_runtime,
};

const SETTINGS: &str = "
listen_addr = 127.0.0.1
unix_socket_dir =
pidfile = pid
auth_type = any
admin_users = postgres
pool_mode = transaction
server_login_retry = 1
%include database.ini
";

/// A pooler in front of one database. It ends when this is dropped.
#[derive(Debug)]
pub struct Pooler(Daemon<PgBouncer>);

impl Pooler {
    /// Starts it.
    ///
    /// # Panics
    ///
    /// Panics if it does not start, with the reason and the package to install.
    pub async fn to(database: &Database) -> Self {
        let database = section(database);
        let launch = move || Daemon::launch(PgBouncer { database, ..PgBouncer::find()? });
        Self(off_runtime("start a pooler", launch).await)
    }

    /// Its address as `host:port`, for a [`Proxy`](crate::Proxy).
    pub fn addr(&self) -> String {
        format!("127.0.0.1:{}", self.0.port())
    }

    /// The URL of the database behind it.
    pub fn url(&self) -> String {
        PgBouncer::url(self.0.port())
    }

    /// The options for a connection to that database.
    pub fn options(&self) -> PgConnectOptions {
        let options = PgConnectOptions::new_without_pgpass().host("127.0.0.1").port(self.0.port());
        options.username("postgres").database("shop").extra_float_digits(None)
    }

    /// Leads new transactions to this database, while the connections of the clients stay.
    ///
    /// # Panics
    ///
    /// Panics if the pooler cannot be told.
    pub async fn lead_to(&self, database: &Database) {
        let written = fs::write(self.0.folder().join("database.ini"), section(database));
        written.unwrap_or_else(|error| panic!("cannot configure the pooler: {error}"));
        self.command("RELOAD").await;
    }

    /// Sends a command such as `PAUSE`, and waits until it is carried out.
    ///
    /// # Panics
    ///
    /// Panics if the pooler refuses it.
    pub async fn command(&self, command: &str) {
        let sent = async {
            let mut console = PgConnection::connect_with(&self.options().database("pgbouncer")).await?;
            console.execute(AssertSqlSafe(command)).await
        };
        sent.await.unwrap_or_else(|error| panic!("{command}: {error}"));
    }
}

fn section(database: &Database) -> String {
    let options = database.options();
    format!(
        "[databases]\nshop = host={} port={} dbname={} user={}\n",
        options.get_host(),
        options.get_port(),
        database.name(),
        options.get_username()
    )
}

#[derive(Debug)]
struct PgBouncer {
    program: PathBuf,
    /// It refuses to run as root.
    account: Option<Account>,
    database: String,
}

impl Program for PgBouncer {
    const NAME: &str = "PgBouncer";
    const PACKAGE: &str = "pgbouncer";
    const VARIABLE: &str = "IDEM_TEST_PGBOUNCER_PROGRAM";
    const PORT: u16 = 6432;

    fn url(port: u16) -> String {
        format!("postgres://postgres@127.0.0.1:{port}/shop")
    }

    fn find() -> io::Result<Self> {
        let folders = ["/usr/sbin", "/usr/local/bin", "/opt/homebrew/bin"];
        let program = daemon::find::<Self>(Self::VARIABLE, &["pgbouncer"], &folders)
            .map_err(|_| io::Error::other("no PgBouncer to test against: install the package pgbouncer"))?;
        Ok(Self { program, account: Account::if_root(), database: String::new() })
    }

    fn prepare(&self, folder: &Path) -> io::Result<()> {
        if let Some(Account { uid, gid }) = self.account {
            chown(folder, Some(uid), Some(gid))?;
        }
        fs::write(folder.join("database.ini"), &self.database)
    }

    fn command(&self, folder: &Path, port: u16) -> Command {
        let file = folder.join("pgbouncer.ini");
        // It takes its port only from the file, and says so if that is missing.
        drop(fs::write(&file, format!("[pgbouncer]\nlisten_port = {port}{SETTINGS}")));
        let mut pgbouncer = Command::new(&self.program);
        if let Some(Account { uid, gid }) = self.account {
            pgbouncer.uid(uid).gid(gid);
        }
        pgbouncer.arg(file);
        pgbouncer
    }

    fn is_ready(&self, _folder: &Path, _pid: u32, said: &str) -> bool {
        said.contains("process up")
    }
}
