//! The stores side by side, with every commit synced: `cargo bench -p idem-benches --bench stores`.

#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a bench prints its figures, or ends with the reason"
)]

use std::{env, fs, time::Duration};

use idem::{
    BoxError,
    conformance::{Harness as _, MemoryHarness, PostgresHarness, SqliteHarness, benchmark::Benchmark},
};
use idem_test_support::Postgres;

fn main() {
    let (full, tiny) = ((vec![1, 64], Duration::from_secs(15)), (vec![64], Duration::ZERO));
    figures::run("stores", full, tiny, async |(levels, each)| measure(levels, each).await.expect("figures"));
}

async fn measure(in_flight: Vec<usize>, each: Duration) -> Result<(), BoxError> {
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let report = Benchmark::new()
        .in_flight(in_flight)?
        .each(each)?
        .store("memory", MemoryHarness::start().await)
        .store("sqlite", SqliteHarness::new().await?)
        .store("postgres", PostgresHarness::connect(&server.url()).await?)
        .progress(|line| eprintln!("{line}"))
        .run()
        .await?;
    print!("{report}");
    if env::var_os("IDEM_WRITE_PICTURE").is_some() {
        fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/images/stores.svg"), report.svg())?;
    }
    Ok(())
}
