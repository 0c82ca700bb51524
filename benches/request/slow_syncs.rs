//! Runs this bench again in a process whose syncs take 2 ms more, for idem and its rivals alike.

use std::{env, fs, process::Command, time::Duration};

use tokio::time::Instant;

/// The argument that the second process gets.
const SLOWED: &str = "slowed";

/// Returns whether this is the second process.
pub(crate) fn is_slowed() -> bool {
    env::args().any(|argument| argument == SLOWED)
}

/// Checks that the library is in use, since a loader that cannot preload it only warns.
pub(crate) fn check() {
    let file = tempfile::tempfile().expect("a file");
    for _ in 0..10 {
        let began = Instant::now();
        file.sync_all().expect("a sync");
        assert!(began.elapsed() >= Duration::from_millis(2), "the syncs are not slower");
    }
}

/// Builds the library with the C compiler that SQLite needs too, and waits for the second process.
pub(crate) fn run_slowed() {
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return println!("\nThe table with slower syncs needs Linux and glibc.");
    }
    // The usual temporary folder may not allow programs.
    let bench = env::current_exe().expect("this program");
    let folder = tempfile::tempdir_in(bench.parent().expect("its folder")).expect("a folder");
    let source = folder.path().join("slow_syncs.c");
    let library = source.with_extension("so");
    fs::write(&source, include_str!("slow_syncs.c")).expect("the source");
    let built = Command::new("cc").args(["-shared", "-fPIC", "-o"]).arg(&library).arg(&source).status();
    assert!(built.expect("a C compiler").success());
    let measured =
        Command::new(bench).args(env::args().skip(1)).arg(SLOWED).env("LD_PRELOAD", library).status();
    assert!(measured.expect("a second process").success());
}
