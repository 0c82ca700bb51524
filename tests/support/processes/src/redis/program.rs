//! `redis-server` or `valkey-server`, as a server or a Sentinel.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::daemon::{self, Program};

/// The program and its arguments.
#[derive(Debug)]
pub struct RedisServer {
    program: PathBuf,
    arguments: Vec<String>,
    /// The configuration file of a Sentinel. The Sentinel also writes to it.
    sentinel: Option<String>,
}

impl RedisServer {
    pub(crate) fn with(settings: &[(&str, &str)]) -> io::Result<Self> {
        let names = ["redis-server", "valkey-server"];
        let folders = ["/usr/bin", "/usr/local/bin", "/opt/homebrew/bin"];
        let program = daemon::find::<Self>("IDEM_TEST_REDIS_PROGRAM", &names, &folders)?;
        let arguments = settings.iter().flat_map(|(name, value)| [format!("--{name}"), (*value).to_owned()]);
        Ok(Self { program, arguments: arguments.collect(), sentinel: None })
    }

    /// A Sentinel: it stores no keys and watches other servers.
    pub(crate) fn sentinel(configuration: String) -> io::Result<Self> {
        Ok(Self { sentinel: Some(configuration), ..Self::find()? })
    }
}

impl Program for RedisServer {
    const NAME: &str = "Redis";
    const PACKAGE: &str = "redis-server";
    const VARIABLE: &str = "IDEM_TEST_REDIS_URL";
    const PORT: u16 = 6379;

    fn url(port: u16) -> String {
        format!("redis://127.0.0.1:{port}")
    }

    fn find() -> io::Result<Self> {
        Self::with(&[])
    }

    fn prepare(&self, folder: &Path) -> io::Result<()> {
        let Some(configuration) = &self.sentinel else { return Ok(()) };
        fs::write(folder.join("sentinel.conf"), configuration)
    }

    fn command(&self, folder: &Path, port: u16) -> Command {
        let mut redis = Command::new(&self.program);
        if self.sentinel.is_some() {
            redis.arg(folder.join("sentinel.conf")).arg("--sentinel");
        }
        redis.args(["--bind", "127.0.0.1", "--port", &port.to_string()]);
        redis.arg("--dir").arg(folder).arg("--pidfile").arg(folder.join("pid"));
        // The usual process title would hide the folder from the watchdog. Settings from a test come last, so they win.
        redis.args(["--set-proc-title", "no", "--save", ""]).args(&self.arguments);
        redis
    }

    fn is_ready(&self, _folder: &Path, _pid: u32, said: &str) -> bool {
        said.contains(if self.sentinel.is_some() { "+monitor" } else { "Ready to accept connections" })
    }
}
