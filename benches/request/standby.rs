//! A synchronous standby behind a slow link. `pg_receivewal` syncs and confirms the log, and does not replay it.

use std::time::Duration;

use sqlx::{PgPool, postgres::PgConnectOptions};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::link::Link;

const IS_AWAITED: &str = "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync')";

pub(crate) struct Standby {
    _process: Child,
    _folder: TempDir,
}

impl Standby {
    pub(crate) async fn of(server: &PgConnectOptions, pool: &PgPool, away: Duration) -> Self {
        let link = Link::to(format!("{}:{}", server.get_host(), server.get_port()), away);
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new("pg_receivewal");
        command.args(["--synchronous", "--no-loop", "--host=127.0.0.1", "--username", server.get_username()]);
        command.arg(format!("--port={}", link.port)).arg("--directory").arg(folder.path());
        let mut process = command.kill_on_drop(true).spawn().expect("pg_receivewal is in the PATH");
        configure(pool, "ALTER SYSTEM SET synchronous_standby_names = '*'").await;
        while !sqlx::query_scalar::<_, bool>(IS_AWAITED).fetch_one(pool).await.expect("the standbys") {
            assert!(process.try_wait().expect("a process").is_none(), "pg_receivewal has ended");
        }
        Self { _process: process, _folder: folder }
    }

    /// Without this call, no later commit of the server would return.
    pub(crate) async fn end(self, pool: &PgPool) {
        configure(pool, "ALTER SYSTEM RESET synchronous_standby_names").await;
    }
}

async fn configure(pool: &PgPool, setting: &'static str) {
    for sql in [setting, "SELECT pg_reload_conf()"] {
        sqlx::raw_sql(sql).execute(pool).await.expect("a setting");
    }
}
