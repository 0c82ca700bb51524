//! Stops a server when the test process that started it dies, for any reason.

use std::{
    io,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
};

/// A shell that waits for the end of this process and then cleans up.
///
/// The shell reads from a pipe whose only writing end belongs to this process. So its `cat` ends when this process ends, even
/// after `SIGKILL`. The shell also stops the server that a process shares, which is never dropped.
#[derive(Debug)]
pub(crate) struct Watchdog {
    shell: Child,
}

/// Stops the server of the folder `$1` and removes the folder. The server is a Postgres with its data in `data`, or a server that
/// wrote its `pid`. The process id is valid only if its command line contains the folder. A zombie has no command line.
const STOP_SERVER: &str = r#"
folder=$1
pid=$(cat "$folder/data/postmaster.pid" "$folder/pid" 2>/dev/null | head -n 1)
command_line() {
    if [ -d /proc/self ]; then tr '\0' ' ' <"/proc/$pid/cmdline"; else ps -o args= -p "$pid"; fi
}
runs() { [ -n "$pid" ] && command_line 2>/dev/null | grep -qF -- "$folder"; }
if runs; then
    # QUIT is for Postgres. Other servers may ignore it, as background jobs do. A paused server reacts only to CONT.
    for signal in QUIT TERM CONT; do kill -s "$signal" "$pid"; done
    tries=0
    while runs && [ "$tries" -lt 50 ]; do sleep 0.1; tries=$((tries + 1)); done
    if runs; then kill -s KILL "$pid"; fi
fi
rm -rf -- "$folder"
"#;

impl Watchdog {
    /// Starts the shell for the server of `folder`.
    pub(crate) fn start(folder: &Path) -> io::Result<Self> {
        // Ctrl-C and `timeout` are meant for the tests. The shell ignores their signals, because it must clean up afterwards.
        let script = format!("trap '' HUP INT QUIT TERM\ncat >/dev/null\n{STOP_SERVER}");
        let shell = Command::new("sh")
            .args(["-c", &script, "sh"])
            .arg(folder)
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        Ok(Self { shell })
    }
}

impl Drop for Watchdog {
    /// Lets the shell clean up now, and waits for it.
    fn drop(&mut self) {
        drop(self.shell.stdin.take());
        drop(self.shell.wait());
    }
}
