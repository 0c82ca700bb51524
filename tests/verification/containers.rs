//! The harnesses in Docker.

use idem::conformance::{Harness, PostgresContainer, RedisContainer, cases, lockstep, run_case};
use tokio::runtime::Runtime;

fn passes_the_suite<H: Harness>() {
    // Keeps the container between the cases, and outlives its runtime.
    let _first = Runtime::new().expect("a runtime").block_on(H::start());
    for case in cases() {
        Runtime::new().expect("a runtime").block_on(run_case::<H>(case.name));
    }
}

#[test]
#[ignore = "needs Docker; `tests/verification/run containers` runs it"]
fn postgres_passes_the_suite() {
    passes_the_suite::<PostgresContainer>();
}

#[test]
#[ignore = "needs Docker; `tests/verification/run containers` runs it"]
fn redis_passes_the_suite() {
    passes_the_suite::<RedisContainer>();
}

#[test]
#[ignore = "needs Docker; `tests/verification/run containers` runs it"]
fn both_together_follow_the_state_functions() {
    println!("{}", lockstep::run::<RedisContainer<PostgresContainer>>(5, 40));
}

#[tokio::test]
#[ignore = "needs Docker; `tests/verification/run containers` runs it"]
async fn the_check_of_a_service_accepts_the_server() {
    PostgresContainer::start().await.postgres().check().await.unwrap();
}
