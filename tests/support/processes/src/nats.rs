//! A NATS server with `JetStream`, for tests that publish messages.

use std::{
    io,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use crate::{
    daemon::{self, Program},
    server::Server,
};

/// The server that all tests of this process share. The first call starts it, and it ends with the process. Use unique names for
/// streams and subjects.
///
/// # Panics
///
/// Panics if there is no server. The message names the command that installs one.
pub fn nats() -> &'static Nats {
    static SHARED: OnceLock<io::Result<Nats>> = OnceLock::new();
    SHARED.get_or_init(Nats::find).as_ref().unwrap_or_else(|error| panic!("{error}"))
}

/// A NATS server with `JetStream`. Acknowledged messages survive a kill.
pub type Nats = Server<NatsServer>;

/// The program `nats-server`.
#[derive(Debug)]
pub struct NatsServer {
    program: PathBuf,
}

impl Program for NatsServer {
    const NAME: &str = "NATS";
    const PACKAGE: &str = "nats-server";
    const VARIABLE: &str = "IDEM_TEST_NATS_URL";
    const PORT: u16 = 4222;

    fn url(port: u16) -> String {
        format!("nats://127.0.0.1:{port}")
    }

    fn find() -> io::Result<Self> {
        let folders = ["/usr/sbin", "/usr/local/sbin", "/usr/local/bin", "/opt/homebrew/bin"];
        Ok(Self { program: daemon::find::<Self>("IDEM_TEST_NATS_PROGRAM", &["nats-server"], &folders)? })
    }

    fn command(&self, folder: &Path, port: u16) -> Command {
        let mut nats = Command::new(&self.program);
        nats.args(["-js", "-a", "127.0.0.1", "-p", &port.to_string()]);
        nats.arg("-sd").arg(folder.join("store")).arg("-P").arg(folder.join("pid"));
        nats
    }

    fn is_ready(&self, _folder: &Path, _pid: u32, said: &str) -> bool {
        said.contains("Server is ready")
    }
}
