//! A server program of this machine, with a temporary folder and a free loopback port.

use std::{
    env,
    fmt::Debug,
    fs::{self, File},
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use uuid::Uuid;

use crate::{
    process::{children, free_port, poll, signal, wait, wait_gone, wait_stopped},
    watchdog::Watchdog,
};

/// Enough for a crash recovery on a slow disk.
const START_WITHIN: Duration = Duration::from_mins(1);
const STOP_WITHIN: Duration = Duration::from_secs(30);
/// Another process may take the port after it was found free.
const PORTS_TO_TRY: u32 = 5;
/// The errors of the server programs when a port is in use, in lower case. The second one comes from a cluster node whose second
/// port, 10000 higher, would be too high.
const TAKEN: [&str; 2] = ["address already in use", "port number too high"];
/// The error of Postgres while any process still has the memory of the killed server.
const MEMORY_IN_USE: &str = "pre-existing shared memory block";

/// The differences between the server programs.
pub trait Program: Debug + Send + Sized + 'static {
    /// The name of the server.
    const NAME: &str;
    /// The Debian package.
    const PACKAGE: &str;
    /// The environment variable that may hold the URL of a server to use instead.
    const VARIABLE: &str;
    /// The default port of such servers.
    const PORT: u16;

    /// The URL of a server that was started here.
    fn url(port: u16) -> String;

    /// Looks for the program on this machine.
    ///
    /// # Errors
    ///
    /// The program is missing. The error names the command that installs it.
    fn find() -> io::Result<Self>;

    /// The parent of the new folder.
    fn parent(&self) -> PathBuf {
        env::temp_dir()
    }

    /// Creates the files that the server needs before its first start.
    ///
    /// # Errors
    ///
    /// A file cannot be created.
    fn prepare(&self, _folder: &Path) -> io::Result<()> {
        Ok(())
    }

    /// The command that serves on `port` of the loopback address in the foreground. Its command line contains `folder`, and the
    /// server writes its process id into that folder, where the watchdog reads it.
    fn command(&self, folder: &Path, port: u16) -> Command;

    /// Whether the process `pid` accepts clients. `said` is its output since the start.
    fn is_ready(&self, folder: &Path, pid: u32, said: &str) -> bool;

    /// The signal that ends the server at once when its data is not needed any more.
    fn last_signal(&self) -> &'static str {
        "KILL"
    }
}

/// The folder contains the server's `log` and its own files. It is removed when this is dropped or when this process dies.
#[derive(Debug)]
pub(crate) struct Daemon<P: Program> {
    program: P,
    folder: PathBuf,
    port: u16,
    running: Option<Child>,
    /// The last field: it is dropped after the server was stopped, and removes the rest.
    _watchdog: Watchdog,
}

impl<P: Program> Daemon<P> {
    /// Creates a folder and starts a server in it. The server accepts clients when this returns.
    pub(crate) fn launch(program: P) -> io::Result<Self> {
        let name = format!("idem-{}-{}", P::PACKAGE, Uuid::new_v4().simple());
        let folder = program.parent().join(name);
        let failed = |error| io::Error::other(format!("{} in {}: {error}", P::NAME, folder.display()));
        Self::on(&folder, program).map_err(failed)
    }

    fn on(folder: &Path, program: P) -> io::Result<Self> {
        fs::create_dir(folder)?;
        let watchdog = Watchdog::start(folder)?;
        let mut daemon =
            Self { program, folder: folder.into(), port: free_port()?, running: None, _watchdog: watchdog };
        daemon.program.prepare(folder)?;
        for _ in 1..PORTS_TO_TRY {
            match daemon.start() {
                Err(error) if is_taken(&error.to_string()) => daemon.port = free_port()?,
                started => return started.map(|()| daemon),
            }
        }
        daemon.start().map(|()| daemon)
    }

    /// The port stays the same after a restart.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The log since the first start.
    pub(crate) fn log(&self) -> String {
        let log = fs::read(self.folder.join("log")).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Starts the server on its port and data, as soon as other processes have let go of both.
    pub(crate) fn start_again(&mut self) -> io::Result<()> {
        let is_held = |said: &str| said.contains(MEMORY_IN_USE) || is_taken(said);
        let outcome = poll(STOP_WITHIN, || match self.start() {
            Err(error) if is_held(&error.to_string()) => None,
            outcome => Some(outcome),
        });
        outcome.unwrap_or_else(|| self.start())
    }

    /// Starts the server if it does not run. Returns when the server accepts clients.
    fn start(&mut self) -> io::Result<()> {
        if self.running.is_some() {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(self.folder.join("log"))?;
        let before = self.log().len();
        let said = |daemon: &Self| daemon.log().get(before..).unwrap_or_default().to_owned();
        let mut command = self.program.command(&self.folder, self.port);
        command.current_dir(&self.folder).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // The server has a process group of its own. So Ctrl-C reaches only the tests, and the watchdog then stops the server in
        // order.
        let mut child = command.process_group(0).spawn()?;
        let outcome = poll(START_WITHIN, || match child.try_wait() {
            Ok(None) => self.program.is_ready(&self.folder, child.id(), &said(self)).then_some(true),
            Ok(Some(_)) | Err(_) => Some(false),
        });
        self.running = Some(child);
        if outcome == Some(true) {
            return Ok(());
        }
        self.end("KILL");
        Err(io::Error::other(format!("it does not start: {}", said(self))))
    }

    /// Sends one signal and waits for the end.
    pub(crate) fn end(&mut self, with: &str) {
        let Some(mut child) = self.running.take() else { return };
        signal(with, &[child.id()]);
        // A paused server would not notice the signal.
        signal("CONT", &[child.id()]);
        if wait(&mut child, STOP_WITHIN).is_none() {
            drop(child.kill());
            drop(child.wait());
        }
    }

    /// Sends `SIGKILL` to all processes of the server at once. Returns when all of them have ended.
    pub(crate) fn kill(&mut self) {
        let Some(child) = &self.running else { return };
        let pid = child.id();
        // The server is stopped first, so it starts no child that is missing in this list.
        signal("STOP", &[pid]);
        wait_stopped(pid, STOP_WITHIN);
        let mut all = children(pid);
        all.push(pid);
        signal("KILL", &all);
        self.end("KILL");
        wait_gone(&all, STOP_WITHIN);
    }

    pub(crate) fn signal(&self, name: &str) {
        if let Some(child) = &self.running {
            signal(name, &[child.id()]);
        }
    }
}

impl<P: Program> Drop for Daemon<P> {
    fn drop(&mut self) {
        self.end(self.program.last_signal());
        drop(fs::remove_dir_all(&self.folder));
    }
}

fn is_taken(said: &str) -> bool {
    TAKEN.iter().any(|text| said.to_ascii_lowercase().contains(text))
}

/// Only the program in `variable`, if it is set. Otherwise the first of `names` on `PATH` or in the usual `folders`.
pub(crate) fn find<P: Program>(variable: &str, names: &[&str], folders: &[&str]) -> io::Result<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain(folders.iter().map(PathBuf::from));
    let programs: Vec<_> = match env::var_os(variable) {
        Some(program) => vec![program.into()],
        None => folders.flat_map(|folder| names.iter().map(move |name| folder.join(name))).collect(),
    };
    programs.iter().find(|program| program.is_file()).cloned().ok_or_else(|| missing::<P>(&programs))
}

/// No program was found at these places.
pub(crate) fn missing<P: Program>(places: &[PathBuf]) -> io::Error {
    io::Error::other(format!(
        "no {} to test against, and a test that cannot run fails.\n\
         Install one:      apt-get install -y --no-install-recommends {}\n\
         or point at one:  export {}={} (enough for tests that share it)\n\
         Looked for:       {places:?}",
        P::NAME,
        P::PACKAGE,
        P::VARIABLE,
        P::url(P::PORT)
    ))
}
