//! `with-postgres <command> [argument…]`: runs a command with `IDEM_TEST_POSTGRES_URL` set to an existing server or to a new one.
//! A new server is removed afterwards. The exit status is the command's.
//!
//! With `IDEM_TEST_HANGS_AFTER=<seconds>` it ends a command that writes no line for that time, because a test in it hangs.

use std::{
    env,
    io::{BufRead as _, BufReader, Write as _, pipe, stdout},
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use idem_test_support::Postgres;

fn main() -> ExitCode {
    let mut words = env::args_os().skip(1);
    let Some(program) = words.next() else { return complain("usage: with-postgres <command> [argument…]") };
    let patience = env::var("IDEM_TEST_HANGS_AFTER").ok().and_then(|seconds| seconds.parse().ok());
    let server = match Postgres::find() {
        Ok(server) => server,
        Err(error) => return complain(&error.to_string()),
    };
    let mut command = Command::new(&program);
    command.args(words).env("IDEM_TEST_POSTGRES_URL", server.url()).env_remove("IDEM_TEST_HANGS_AFTER");
    if let (variable, Some(folder)) = server.template()
        && folder.exists()
    {
        command.env(variable, folder);
    }
    let ended = match patience {
        None => command.status(),
        Some(seconds) => watch(command, Duration::from_secs(seconds)),
    };
    match ended {
        Ok(status) => status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1).into(),
        Err(error) => complain(&format!("{}: {error}", program.display())),
    }
}

/// Passes on the output of the command. Ends the command with all its processes after `patience` without output.
fn watch(mut command: Command, patience: Duration) -> std::io::Result<std::process::ExitStatus> {
    let (output, input) = pipe()?;
    let mut child = command.stdout(input.try_clone()?).stderr(input).process_group(0).spawn()?;
    drop(command); // the command holds the other end of the pipe
    // The command has a process group of its own, so that all its processes can be ended together. Ctrl-C reaches only the group
    // of this program.
    let group = child.id();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        if runtime.is_ok_and(|runtime| runtime.block_on(tokio::signal::ctrl_c()).is_ok()) {
            drop(end(group, "TERM"));
        }
    });
    let (line, lines) = channel();
    thread::spawn(move || {
        BufReader::new(output).split(b'\n').map_while(Result::ok).try_for_each(|it| line.send(it))
    });
    loop {
        match lines.recv_timeout(patience) {
            Ok(line) => stdout().write_all(&[&line, &b"\n"[..]].concat())?,
            Err(RecvTimeoutError::Disconnected) => return child.wait(),
            Err(RecvTimeoutError::Timeout) => {
                let _ = complain(&format!("nothing was written for {} s: a test hangs", patience.as_secs()));
                end(group, "KILL")?;
                return child.wait();
            }
        }
    }
}

/// Sends a signal to all processes of a group.
fn end(group: u32, signal: &str) -> std::io::Result<()> {
    Command::new("kill").args(["-s", signal, "--", &format!("-{group}")]).status().map(drop)
}

fn complain(what: &str) -> ExitCode {
    eprintln!("with-postgres: {what}");
    ExitCode::from(2)
}
