//! Synchronous diesel through `idem::engine::data_layer`. `services.rs` runs its usual trials.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use idem_test_support::Fault;

use crate::{
    harness::column,
    services::PAST_LEASE,
    world::{World, answers},
};

fn commit_of(table: &'static str) -> impl Fn(&str) -> bool + Send + Sync {
    let has_inserted = AtomicBool::new(false);
    move |sql| has_inserted.fetch_or(sql.contains(table), SeqCst) && sql == "COMMIT"
}

#[tokio::test]
async fn a_kill_after_the_commit_of_a_write_or_a_booking_leaves_one_row() {
    for (table, has_charged) in [("reservations", false), ("orders", true)] {
        let mut world = World::of("axum-diesel-sync").await;
        let committed = world.proxy.next(commit_of(table), Fault::KeepReply);
        let mut client = world.order();
        if has_charged {
            world.call().await.answer().await;
        }
        committed.struck().await;
        client.kill().await.unwrap();
        assert_eq!(column(&world.database, &format!("SELECT id FROM {table}")).await, ["1"]);

        world.restart(PAST_LEASE).await;
        if !has_charged {
            world.call().await.answer().await;
        }
        world.until_emitted().await;
        world.assert_once().await;
        assert_eq!(column(&world.database, "TABLE reservations").await.len(), 1);
        // The next run has found the row of `done`, and has not tried to insert again.
        assert_eq!(column(&world.database, &format!("SELECT last_value FROM {table}_id_seq")).await, ["1"]);
    }
}

#[tokio::test]
async fn a_refusal_is_stored_and_replayed() {
    let world = World::of("axum-diesel-sync").await;
    let first = answers(world.send("", 1, &["order-1"])).await;
    assert!(first[0].starts_with("404 false"), "{first:?}");
    assert!(answers(world.send("", 1, &["order-1"])).await[0].starts_with("404 true"));
    assert_eq!(column(&world.database, "SELECT result FROM done").await, [r#"{"Err":"UnknownItem"}"#]);
}
