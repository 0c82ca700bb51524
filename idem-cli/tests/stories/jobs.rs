//! An operator stops, retries, ends and settles a job with the lines that the command prints.

use std::{
    assert_matches,
    sync::{Arc, Mutex},
};

use idem::{Fault, Job, JobError, worker::Worker};

use super::*;

type Paid = Arc<Mutex<Vec<u32>>>;

/// The bank has no keys. It fails in this way, or else pays.
fn payout(world: &World, paid: &Paid, fault: Option<fn(&'static str) -> Fault>) -> Job<u32, String> {
    let paid = Arc::clone(paid);
    Job::new(&Engine::new(world.store.clone()), "payout", async move |mut op: Operation, cents: u32| {
        op.effect("reserve", Effect::repeatable(), async |_| Ok((cents, "DE1".to_owned()))).await?;
        let transfer = async |_| {
            fault.map_or(Ok(()), |fault| Err(fault("the bank is away")))?;
            paid.lock().expect("no panic").push(cents);
            Ok("tr_1".to_owned())
        };
        Ok(op.effect("transfer", Effect::at_most_once(), transfer).await?)
    })
}

/// Runs the first suggested line that has these words.
async fn follow(world: &World, text: &str, words: &str) -> String {
    let line = text.lines().map(str::trim).find(|line| line.starts_with("idem ") && line.contains(words));
    let line = line.unwrap_or_else(|| panic!("no {words} in {text}"));
    let before = line.split(" --why").next().expect("a line");
    let arguments: Vec<_> = before.split(' ').skip(1).chain(["--why", "checked", "--yes"]).collect();
    let said = world.idem(&arguments).await;
    assert_eq!(said.code, 0, "{line}: {said:?}");
    said.text
}

#[tokio::test]
async fn the_command_speaks_of_a_job_and_the_ledger_agrees() {
    let (world, paid) = (World::new().await, Paid::default());
    let job = payout(&world, &paid, None);
    let pass = async || {
        world.elapse(10).await;
        Worker::new(&world.store).job(&job).pass().await.expect("a pass");
        std::mem::take(&mut *paid.lock().expect("no panic"))
    };
    for (key, cents) in [("fraud", 1), ("owed", 2)] {
        assert!(payout(&world, &paid, Some(Fault::not_done)).run(key, cents).await.is_err());
    }
    assert!(payout(&world, &paid, Some(Fault::unknown)).run("lost", 3).await.is_err());
    world.elapse(10).await;

    let show = async |key| world.idem(&["show", key, "--reveal"]).await.text;
    let listed = world.idem(&["list", "--route", "payout"]).await.text;
    assert_eq!(listed.matches("abandoned").count(), 2, "{listed}");
    assert!(world.idem(&["show", "owed"]).await.text.contains("[number, string]"));
    for text in [show("owed").await, show("lost").await, world.idem(&["doubts", "--all"]).await.text] {
        assert!(
            ["client", "request with", "next request", "account"].iter().all(|it| !text.contains(it)),
            "{text}"
        );
        // A random id may have these digits.
        assert!(text.split(|it: char| !it.is_alphanumeric()).all(|word| word != "409"), "{text}");
    }

    let stopped = world.idem(&["stop", "--scope", "payout", "--why", "fraud", "--yes"]).await.text;
    assert!(stopped.contains("Stopped (3)") && stopped.contains("next scheduled run"), "{stopped}");
    assert_eq!(pass().await, [0_u32; 0]);

    let stopped = world.idem(&["stop", "fraud", "--why", "fraud", "--yes"]).await.text;
    assert!(stopped.contains("begun or done: reserve.") && stopped.contains("update its row"), "{stopped}");
    world.elapse(10).await;
    follow(&world, &stopped, " answer ").await;
    assert_matches!(job.run("fraud", 1).await, Err(JobError::Expired));

    follow(&world, &show("owed").await, " retry ").await;
    assert_eq!(pass().await, [2]);

    follow(&world, &show("lost").await, "--not-done").await;
    assert!(pass().await.is_empty(), "it is still stopped");
    follow(&world, &show("lost").await, " retry ").await;
    assert_eq!(pass().await, [3]);
    assert_eq!(world.idem(&["--check"]).await.code, 0);
}

#[tokio::test]
async fn a_job_that_waits_for_a_release_that_reads_its_input_shows_that_cause() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Old {}
    let world = World::new().await;
    let message =
        idem::JobName::<Value>::new("refund").message("k", serde_json::json!({ "only_cents": 300 }));
    let mut tx = world.pool.begin().await.expect("a transaction");
    world.store.outbox().add(&mut tx, message.expect("a message")).await.expect("added");
    tx.commit().await.expect("committed");
    let old = Job::new(&Engine::new(world.store.clone()), "refund", async |_, _: Old| Ok(()));
    Relay::without_publisher(world.store.clone()).job(&old).pass().await.expect("a pass");
    for command in [&[][..], &["jobs"]] {
        let said = world.idem(command).await.text;
        assert!(said.contains("failing") && said.contains("the stored input of the job"), "{said}");
    }
}
