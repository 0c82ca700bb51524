//! The demo passes all its scenarios when it is started as a user starts it.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail like the test itself")]

use std::process::Command;

#[cfg(feature = "postgres")]
use idem_test_support::Postgres;

fn play(arguments: &[&str]) {
    let demo = Command::new(env!("CARGO_BIN_EXE_charges")).arg("--demo").args(arguments).output().unwrap();
    let (out, err) = (String::from_utf8_lossy(&demo.stdout), String::from_utf8_lossy(&demo.stderr));
    assert!(demo.status.success() && out.contains("ok     killed and resumed"), "{out}{err}");
}

#[test]
fn the_demo_charges_once_with_keys_in_sqlite_and_killed_servers() {
    play(&[]);
}

/// `fsync` is on, because the server refuses a database that may lose committed data.
#[cfg(feature = "postgres")]
#[tokio::test(flavor = "multi_thread")]
async fn the_demo_charges_once_with_keys_in_postgres_and_killed_servers() {
    let postgres = Postgres::builder().setting("fsync", "on").start().await;
    play(&["--store", &postgres.url()]);
}
