//! Each service ends with one charge and one row, whatever happens.

use std::time::Duration;

use idem::outbox::{MemoryPublisher, Relay};
use idem_test_support::Fault;
use tokio::process::Command;

use crate::{
    harness::commit_of_order,
    world::{TRACE, World, answers, in_time},
};

pub const PAST_LEASE: Duration = Duration::from_mins(5);

async fn a_retry(world: &mut World) {
    let client = world.order();
    world.call().await.answer().await;
    assert_eq!(answers(client).await, ["OK false ch_1"]);
}

async fn fifty_at_once(world: &mut World) {
    let clients = world.send("a book", 50, &["order-1"]);
    let call = world.call().await;
    // It only makes the requests overlap.
    tokio::time::sleep(Duration::from_millis(500)).await;
    call.answer().await;
    assert_eq!(answers(clients).await, [vec!["OK false ch_1"], vec!["OK true ch_1"; 49]].concat());
}

async fn a_hang_up(world: &mut World) {
    let mut client = world.order();
    let call = world.call().await;
    client.kill().await.unwrap();
    call.answer().await;
    world.until_emitted().await;
}

async fn a_lost_commit_reply(world: &mut World) {
    let lost = world.proxy.next(commit_of_order(), Fault::LoseReply);
    a_retry(world).await;
    assert_eq!(lost.count(), 1);
}

async fn sigkill_in_the_provider_call(world: &mut World) {
    world.crash(PAST_LEASE).await;
    let client = world.order();
    world.call().await.answer().await;
    // A worker may be first.
    assert!(answers(client).await[0].ends_with(" ch_1"));
}

async fn a_client_that_never_returns(world: &mut World) {
    world.crash(PAST_LEASE).await;
    world.call().await.answer().await;
    world.until_emitted().await;
}

macro_rules! trials {
    ($($module:ident $stack:literal)*) => {$(
        mod $module {
            trials!($stack: a_retry fifty_at_once a_hang_up a_lost_commit_reply sigkill_in_the_provider_call
                a_client_that_never_returns);
        }
    )*};
    ($stack:literal: $($trial:ident)*) => {$(
        #[tokio::test]
        async fn $trial() {
            let mut world = super::World::of($stack).await;
            super::$trial(&mut world).await;
            world.assert_once().await;
        }
    )*};
}

trials! {
    actix_diesel "actix-diesel"
    axum_diesel_sync "axum-diesel-sync"
    axum_sea_orm "axum-sea-orm"
    axum_sqlx08 "axum-sqlx08"
    tonic_postgres "tonic-postgres"
}

#[tokio::test]
async fn actix_finishes_its_runs_before_it_stops() {
    let mut world = World::of("actix-diesel").await;
    let mut client = world.order();
    let call = world.call().await;
    client.kill().await.unwrap();
    let terminate = format!("kill {}", world.service.process.id().unwrap());
    assert!(Command::new("sh").args(["-c", &terminate]).status().await.unwrap().success());
    in_time(async { while tokio::net::TcpStream::connect(&world.service.address).await.is_ok() {} }).await;
    // A worker looks once a second whether it may end.
    tokio::time::sleep(Duration::from_secs(3)).await;
    call.answer().await;
    assert!(in_time(world.service.process.wait()).await.unwrap().success());
    world.until_emitted().await;
}

#[tokio::test]
async fn grpcio_gets_the_codes_and_retries_by_itself() {
    let mut world = World::of("tonic-postgres").await;
    let table: [(_, &[&str], _); 6] = [
        ("a pen", &[], "INVALID_ARGUMENT - -"),
        ("a pen", &["a", "b"], "INVALID_ARGUMENT - -"),
        ("a pen", &[&"k".repeat(256)], "INVALID_ARGUMENT - -"),
        ("", &["a"], "NOT_FOUND false -"),
        ("", &["a"], "NOT_FOUND true -"),
        ("a pen", &["a"], "INVALID_ARGUMENT - -"),
    ];
    for (item, keys, answer) in table {
        assert_eq!(answers(world.send(item, 1, keys)).await, [answer]);
    }
    world.protocol = "grpc-retrying";
    let client = world.order();
    drop(world.call().await);
    world.call().await.answer().await;
    assert_eq!(answers(client).await, ["OK false ch_1"]);
    world.assert_once().await;
}

#[tokio::test]
async fn grpcio_hears_of_a_held_key_and_of_a_doubt() {
    for (pause, answer) in [(Duration::ZERO, "UNAVAILABLE - -"), (Duration::from_hours(7), "UNKNOWN - -")] {
        let mut world = World::of("tonic-postgres").await;
        world.crash(pause).await;
        assert_eq!(answers(world.order()).await, [answer]);
    }
}

#[tokio::test]
async fn the_openapi_document_is_valid_and_fits_a_real_problem() {
    let world = World::of("axum-sea-orm").await;
    let check = Command::new("python3").args(["-B", "tests/openapi.py", &world.service.address]).status();
    assert!(in_time(check).await.unwrap().success());
}

#[tokio::test]
async fn a_trace_reaches_the_message_also_through_the_worker_of_another_process() {
    for crashes in [false, true] {
        let mut world = World::of("axum-sqlx08").await;
        if crashes {
            world.crash(PAST_LEASE).await;
            world.call().await.answer().await;
        } else {
            a_retry(&mut world).await;
        }
        let (span, output) = (format!("span charge in trace {TRACE}"), &mut world.service.output);
        in_time(async { while output.next_line().await.unwrap().unwrap() != span {} }).await;

        let (publisher, mut published) = MemoryPublisher::bounded(1);
        let store = idem::PostgresStore::connect(&world.database.url()).await.unwrap();
        Relay::new(store, publisher).pass().await.unwrap();
        let message = published.try_recv().unwrap();
        let [(name, parent), state] = message.headers() else { panic!("two headers") };
        assert!(name == "traceparent" && parent.starts_with(format!("00-{TRACE}-").as_bytes()));
        assert_eq!(*state, ("tracestate".into(), "shop=1".into()));
        world.assert_once().await;
    }
}
