//! What keys cost the server's disk, and the calls of operators on a large table:
//! `cargo bench -p idem-benches --bench postgres`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod operators;
mod storage;
mod stores;

use idem_test_support::Postgres;

fn main() {
    figures::run("postgres", ("on", 1_000_000), ("off", 2_000), measure);
}

async fn measure((fsync, operations): (&'static str, usize)) {
    let server = Postgres::builder().setting("fsync", fsync).start().await;
    storage::measure(&server.database().await, operations).await;
    operators::measure(&server.database().await, operations * 2).await;
}
