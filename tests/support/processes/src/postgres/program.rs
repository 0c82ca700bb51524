//! The Postgres programs of this machine, and the user that runs them.

use std::{
    env, fs, io,
    os::unix::{
        fs::{MetadataExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{
    daemon::{Program, missing},
    folder_in_memory,
};

/// The folder beside `data` that keeps the result of `initdb`.
pub(super) const TEMPLATE: &str = "template";
/// Names such a folder of another server with the same programs.
pub(super) const TEMPLATE_VARIABLE: &str = "IDEM_TEST_POSTGRES_TEMPLATE";

/// `postgres` and `initdb`. The data is in `data`.
#[derive(Debug)]
pub struct PostgresServer {
    bin: PathBuf,
    /// Postgres refuses to run as root. If the tests run as root, another user runs it.
    account: Option<Account>,
    settings: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Account {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

impl PostgresServer {
    /// Uses only the programs in `IDEM_PG_BIN`, if it is set. Otherwise the first working programs on `PATH` or in the newest of
    /// Debian's and Homebrew's folders.
    pub(crate) fn with(settings: Vec<(String, String)>) -> io::Result<Self> {
        let folders = env::var_os("IDEM_PG_BIN").map_or_else(usual_folders, |bin| vec![bin.into()]);
        let account = Account::if_root();
        let bin = folders.iter().find(|bin| work(bin, account)).ok_or_else(|| missing::<Self>(&folders))?;
        Ok(Self { bin: bin.clone(), account, settings })
    }

    /// The last setting wins, as in the server.
    fn is_synced(&self) -> bool {
        let fsync = self.settings.iter().rev().find(|(name, _)| name == "fsync");
        fsync.is_some_and(|(_, value)| value != "off")
    }
}

impl Program for PostgresServer {
    const NAME: &str = "Postgres";
    const PACKAGE: &str = "postgresql";
    const VARIABLE: &str = "IDEM_TEST_POSTGRES_URL";
    const PORT: u16 = 5432;

    fn url(port: u16) -> String {
        format!("postgres://postgres@127.0.0.1:{port}/postgres")
    }

    fn find() -> io::Result<Self> {
        let fsync = env::var("IDEM_PG_FSYNC").map(|value| ("fsync".to_owned(), value));
        Self::with(fsync.into_iter().collect())
    }

    /// Without `fsync` the data can be in memory, where a new database takes a tenth of the time. If `TMPDIR` is set, it decides.
    fn parent(&self) -> PathBuf {
        folder_in_memory().filter(|_| !self.is_synced()).unwrap_or_else(env::temp_dir)
    }

    fn prepare(&self, folder: &Path) -> io::Result<()> {
        if let Some(Account { uid, gid }) = self.account {
            chown(folder, Some(uid), Some(gid))?;
        }
        let template = env::var_os(TEMPLATE_VARIABLE).map_or_else(|| folder.join(TEMPLATE), PathBuf::from);
        if !template.exists() {
            let mut initdb = command(&self.bin, "initdb", self.account);
            initdb.current_dir(folder).arg("-D").arg(&template).args(["-U", "postgres", "-A", "trust"]);
            run(initdb.args(["-E", "UTF8", "--locale=C", "--no-sync"]))?;
        }
        run(Command::new("cp").arg("-Rp").arg(template).arg(folder.join("data")))
    }

    fn command(&self, folder: &Path, port: u16) -> Command {
        let mut postgres = command(&self.bin, "postgres", self.account);
        postgres.arg("-D").arg(folder.join("data"));
        let port = port.to_string();
        let own = [
            ("listen_addresses", "127.0.0.1"),
            ("port", &port),
            ("unix_socket_directories", ""),
            ("fsync", "off"),
            ("max_connections", "400"),
        ];
        // Settings from the builder come last, so they win.
        let given = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        for (name, value) in own.into_iter().chain(given) {
            postgres.arg("-c").arg(format!("{name}={value}"));
        }
        postgres
    }

    /// Reads the same file as `pg_ctl -w`. The file of a killed server stays, so the process id must match too.
    fn is_ready(&self, folder: &Path, pid: u32, _said: &str) -> bool {
        let Ok(pid_file) = fs::read_to_string(folder.join("data/postmaster.pid")) else { return false };
        let mut lines = pid_file.lines().map(str::trim);
        lines.next() == Some(&pid.to_string()) && matches!(lines.nth(6), Some("ready" | "standby"))
    }

    /// An immediate shutdown. A killed server would leave its shared memory behind.
    fn last_signal(&self) -> &'static str {
        "QUIT"
    }
}

/// Runs `program` as the user that may run Postgres.
fn command(bin: &Path, program: &str, account: Option<Account>) -> Command {
    let mut command = Command::new(bin.join(program));
    if let Some(Account { uid, gid }) = account {
        command.uid(uid).gid(gid);
    }
    command
}

fn run(command: &mut Command) -> io::Result<()> {
    let output = command.output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    let failed = || io::Error::other(format!("{}: {said}", command.get_program().display()));
    output.status.success().then_some(()).ok_or_else(failed)
}

/// Whether both programs start for that user. For example, other users cannot read a folder in `/root`.
fn work(bin: &Path, account: Option<Account>) -> bool {
    ["postgres", "initdb"].iter().all(|program| {
        let mut version = command(bin, program, account);
        version.current_dir("/").arg("--version").stdout(Stdio::null()).stderr(Stdio::null());
        version.status().is_ok_and(|status| status.success())
    })
}

fn usual_folders() -> Vec<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut folders: Vec<_> = env::split_paths(&path).filter(|dir| dir.join("initdb").exists()).collect();
    let mut versions: Vec<(u32, PathBuf)> = ["/usr/lib/postgresql", "/opt/homebrew/opt", "/usr/local/opt"]
        .iter()
        .filter_map(|parent| fs::read_dir(parent).ok())
        .flatten()
        .filter_map(|entry| {
            let name = entry.as_ref().ok()?.file_name();
            let version = name.to_str()?.trim_start_matches("postgresql@").parse().ok()?;
            Some((version, entry.ok()?.path().join("bin")))
        })
        .collect();
    versions.sort_by_key(|(version, _)| std::cmp::Reverse(*version));
    folders.extend(versions.into_iter().map(|(_, bin)| bin));
    folders
}

impl Account {
    pub(crate) fn if_root() -> Option<Self> {
        let own_files_belong_to = fs::metadata("/proc/self").ok()?.uid();
        if own_files_belong_to != 0 {
            return None;
        }
        let users = fs::read_to_string("/etc/passwd").ok()?;
        Self::named("postgres", &users).or_else(|| Self::named("nobody", &users))
    }

    fn named(name: &str, users: &str) -> Option<Self> {
        let line = users.lines().find(|line| line.split(':').next() == Some(name))?;
        let mut fields = line.split(':').skip(2);
        Some(Self { uid: fields.next()?.parse().ok()?, gid: fields.next()?.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_read_from_the_password_file() {
        let users = "root:x:0:0:root:/root:/bin/bash\npostgresql:x:7:7::/:/bin/sh\npostgres:x:101:104:,,,:/:/bin/bash\n";
        let account = Account::named("postgres", users).unwrap();
        assert_eq!((account.uid, account.gid), (101, 104));
        assert!(Account::named("nobody", users).is_none());
    }
}
