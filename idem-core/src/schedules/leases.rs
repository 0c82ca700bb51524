//! Tests of renewals at the end of a run, of lost claims, and of tasks that take as long as a lease.

use std::{future::pending, time::Duration};

use idem_schedules::{
    check,
    rand::{Rng as _, thread_rng},
    sync::oneshot,
    task::JoinHandle,
    time::{let_pass, sleep},
};

use super::{AT_ONCE, LEASE, LONG, Ran, Rig, answer, executed, pay, refused};
use crate::{
    Engine, Operation, Policy, StoredResponse,
    engine::{Answer, RunError},
    store::State,
};

/// The answers of the calls that succeeded.
fn successes(ran: &[Ran]) -> Vec<&StoredResponse> {
    let sent = |ran| match ran {
        &Ok(Answer::Executed(ref sent) | Answer::Replayed(ref sent)) => Some(sent),
        _ => None,
    };
    ran.iter().filter_map(sent).collect()
}

#[test]
fn no_renewal_lands_after_the_lease_is_released() {
    check(&["an end beside a renewal"], async || {
        // A random schedule alone seldom holds one task back for the whole end of a run.
        let rig = Rig { detour: thread_rng().gen_range(0..40), ..Rig::new() };
        // The first renewal may become due at any time during the drain.
        let_pass(LEASE / 3);
        let engine = rig.engine();
        let (started, has_started) = oneshot::channel();
        let caller = rig.call(&engine, "a", AT_ONCE, async move |_: Operation| {
            let _ = started.send(());
            Ok(pending::<StoredResponse>().await)
        });
        has_started.await.expect("the key is free");
        assert_eq!(engine.drain(Duration::ZERO).await, 0);
        let ran = caller.await.unwrap();
        assert!(refused(&ran), "{ran:?}");
        let next = rig.call(&rig.engine(), "a", AT_ONCE, pay).await.unwrap();
        assert!(executed(&next), "the lease was released: {next:?}; {:?}", rig.log());
    });
}

#[test]
fn a_run_that_lost_its_claim_never_returns_its_own_answer() {
    check(&["a loser believes itself", "torn step"], async || {
        let rig = Rig::new();
        let cut_off = rig.without_renewals().engine();
        let (started, has_started) = oneshot::channel();
        let owner = rig.call(&cut_off, "a", AT_ONCE, async move |op: Operation| {
            let _ = started.send(());
            // This owner continues although it should stop.
            op.lost().await;
            op.complete(answer(201, "paid by the first")).await
        });
        has_started.await.expect("the key is free");
        let_pass(LEASE + Duration::from_secs(2));
        let rival = rig.call(&rig.engine(), "a", LEASE + Duration::from_secs(1), pay);
        let ran = [owner.await.unwrap(), rival.await.unwrap()];
        let Some(State::Completed { response, .. }) = rig.state("a") else {
            panic!("no call ended it: {ran:?}")
        };
        let answers = successes(&ran);
        assert!(!answers.is_empty() && answers.iter().all(|sent| **sent == response), "{ran:?}");
    });
}

fn call(rig: &Rig, engine: &Engine, body: &'static str) -> JoinHandle<Ran> {
    // The work takes about as long as a lease, so either caller may end the operation.
    let busy = Duration::from_millis(thread_rng().gen_range(8000..10_000));
    rig.call(engine, "a", LEASE + Duration::from_secs(3), async move |op: Operation| {
        sleep(busy).await;
        op.complete(answer(201, body)).await
    })
}

/// Any timeout may occur at any step: of a write, a renewal, a duplicate that waits, or a whole lease.
#[test]
fn every_success_matches_the_record_despite_late_statements() {
    check(&["a loser believes itself"], async || {
        let mut rig = Rig::new();
        rig.policy =
            Policy::default().lease(LEASE).settle_within(Duration::from_secs(1)).max_execution(LEASE * 2);
        let_pass(LONG);
        // The first caller cannot renew its lease, so a takeover may happen during its work.
        let (here, elsewhere) = (rig.without_renewals().engine(), rig.engine());
        let (one, other) = (call(&rig, &here, "paid by one"), call(&rig, &elsewhere, "paid by two"));
        let ran = [one.await.unwrap(), other.await.unwrap()];
        // A call without success has to say that the caller may try again, or that the outcome is unknown.
        let is_honest = |ran: &Ran| {
            matches!(
                ran,
                Ok(Answer::Executed(_) | Answer::Replayed(_) | Answer::InProgress { .. })
                    | Err(RunError::Engine(_) | RunError::Work(_))
            )
        };
        assert!(ran.iter().all(is_honest), "{ran:?}");
        let held = match rig.state("a") {
            Some(State::Completed { response, .. }) => Some(response),
            _ => None,
        };
        assert!(successes(&ran).into_iter().all(|sent| Some(sent) == held.as_ref()), "{ran:?}, {held:?}");
    });
}
