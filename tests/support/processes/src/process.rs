//! Signals and waiting for processes, by process id only.

use std::{
    fs, io, net,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

const POLL: Duration = Duration::from_millis(10);

/// Sends one signal to all of `pids`. It is no error if a process has already ended.
pub(crate) fn signal(name: &str, pids: &[u32]) {
    let script = r#"signal=$1; shift; for pid do kill -s "$signal" "$pid"; done"#;
    let mut sh = Command::new("sh");
    sh.args(["-c", script, "sh", name]).args(pids.iter().map(u32::to_string));
    drop(sh.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status());
}

/// The child processes of `pid`. Empty without `/proc`.
pub(crate) fn children(pid: u32) -> Vec<u32> {
    let Ok(processes) = fs::read_dir("/proc") else { return Vec::new() };
    processes
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter(|child| status(*child).is_some_and(|(_, parent)| parent == pid))
        .collect()
}

/// Whether `pid` still runs. A zombie does not run.
fn runs(pid: u32) -> bool {
    status(pid).is_some_and(|(state, _)| state != 'Z')
}

/// The state letter and the parent, from `/proc/<pid>/stat`. The program's name may contain spaces and brackets, so both are read
/// after the last bracket.
fn status(pid: u32) -> Option<(char, u32)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, rest) = stat.rsplit_once(')')?;
    let mut words = rest.split_whitespace();
    Some((words.next()?.chars().next()?, words.next()?.parse().ok()?))
}

/// Polls until `done` returns a value, for at most `bound`.
#[expect(
    clippy::disallowed_methods,
    reason = "processes run in real time, even if a test's clock is stopped"
)]
pub(crate) fn poll<T>(bound: Duration, mut done: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(answer) = done() {
            return Some(answer);
        }
        if start.elapsed() >= bound {
            return None;
        }
        thread::sleep(POLL);
    }
}

/// Waits for the end of `child`, for at most `bound`.
pub(crate) fn wait(child: &mut Child, bound: Duration) -> Option<ExitStatus> {
    poll(bound, || child.try_wait().ok().flatten())
}

/// Waits until all of `pids` have ended, for at most `bound`.
pub(crate) fn wait_gone(pids: &[u32], bound: Duration) {
    poll(bound, || (!pids.iter().any(|pid| runs(*pid))).then_some(()));
}

/// Waits until `SIGSTOP` has taken effect, for at most `bound`. A process first finishes a fork it has begun.
pub(crate) fn wait_stopped(pid: u32, bound: Duration) {
    poll(bound, || status(pid).is_none_or(|(state, _)| matches!(state, 'T' | 't' | 'Z')).then_some(()));
}

/// A free loopback port. Another process may take it before it is used, so callers must be ready to try again.
pub(crate) fn free_port() -> io::Result<u16> {
    Ok(net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}
