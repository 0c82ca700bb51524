//! The relay is the job's caller, and nothing more.

use std::{assert_matches, sync::Arc, time::Duration};

use idem::{
    BoxError, Effect, Engine, Fingerprint, Job, KeyId, KeyStatus, Operation, Policy, Scope, StoredResponse,
    admin::{self, Decided, Decision},
    engine::{Answer, EffectName},
    outbox::{Message, OutboxStore, Relay},
    worker::{Finding, Worker},
};
use idem_console::{Choice, Desk};
use idem_test_kit::name_of;
use idem_test_kit::{Mood, OperationTx as _, TestStore};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::{
    fakes::Receiver,
    on_this_store,
    shop::{
        KEYED, Shop,
        State::{Dead, Ended, Waits},
        payout,
    },
};

on_this_store! {
    a_job_runs_once_after_the_commit_of_a_step_or_a_response_and_never_after_a_rollback
    a_webhook_that_is_delivered_twice_pays_once_although_the_provider_refuses_at_first
    two_relays_take_nothing_from_each_other
    a_relay_with_a_slow_job_holds_no_event_that_it_cannot_publish
    a_relay_that_lacks_the_job_or_its_version_or_has_two_counts_no_try
    a_job_that_never_succeeds_ends_as_a_dead_letter_with_its_cause_also_in_a_quiet_service
    the_pauses_of_a_failing_job_leave_a_reconciliation_its_turn
    the_pauses_of_a_failing_job_leave_an_operator_a_turn
    a_doubt_is_no_hand_over_and_only_a_decision_ends_a_stopped_job
    a_cancel_ends_the_message_and_nothing_runs
    dropped_content_ends_the_message_only_of_a_job_that_has_ended
    another_input_or_a_payload_that_is_no_job_is_a_dead_letter_at_once
    a_release_whose_input_has_a_new_field_goes_on_with_the_job
    a_job_that_outlasts_the_wait_goes_on_and_is_found_ended
    a_relay_that_is_stopped_begins_no_further_job_and_records_its_batch
    a_draining_engine_uses_up_no_try
    the_followers_of_dead_letters_do_not_end_a_pass
    jobs_that_succeed_make_no_dead_letters_while_the_broker_is_down
    jobs_that_fail_pause_no_topic_and_hold_up_no_event
    with_encryption_the_outbox_shows_neither_the_input_nor_the_cause
    a_message_refuses_what_a_run_refuses
}

fn event() -> Message {
    Message::json("order.paid", "").unwrap()
}

async fn cause(shop: &Shop<impl TestStore>) -> String {
    let [letter] = OutboxStore::dead_letters(&shop.store, 9).await.unwrap().try_into().unwrap();
    letter.error
}

async fn a_job_runs_once_after_the_commit_of_a_step_or_a_response_and_never_after_a_rollback<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (store, job) = (shop.store.clone(), shop.payout.clone());
    let accept = async move |mut op: Operation| -> Result<_, BoxError> {
        let in_step = name_of(&job).message("step", 1)?;
        store.emit_in_step(&mut op, "reserve", in_step, ()).await?;
        let mut tx = store.begin(op).await?;
        tx.emit(name_of(&job).message("rolled back", 2)?).await?;
        let mut tx = store.begin(tx.rollback().await).await?;
        for _ in 0..2 {
            tx.emit(name_of(&job).message(("end", 7), 3)?).await?;
        }
        Ok(tx.complete(StoredResponse::new(202, "")?).await?)
    };
    let id = KeyId::new(Scope::new(42).unwrap(), "k".parse().unwrap());
    let engine = Engine::new(shop.store.clone());
    let answer = engine.run(id, Fingerprint::of("accept").finish(), &Policy::default(), accept).await;
    assert_matches!(answer, Ok(Answer::Executed(_)));
    assert_eq!(shop.bank.books().calls, 0);

    let relay = shop.relay().concurrency(1);
    assert_eq!(relay.pass().await.unwrap().published, 3);
    shop.payout.run(("end", 7), 3).await.unwrap();
    assert_eq!((shop.booked().await, shop.bank.books().calls), (vec![1, 3], 2));
}

async fn a_webhook_that_is_delivered_twice_pays_once_although_the_provider_refuses_at_first<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    shop.bank.books().mood = Mood::Refuses;
    let relay = shop.relay();
    for _ in 0..2 {
        let mut tx = shop.store.pool().begin().await.unwrap();
        if shop.store.once(&mut tx, "payments", "evt_1").await {
            shop.store.add(&mut tx, name_of(&shop.payout).message("ch_1", 500).unwrap()).await;
        }
        shop.store.commit(tx).await.unwrap();
        shop.later(&relay).await;
        shop.bank.books().mood = Mood::Pays;
    }
    assert_eq!((shop.booked().await, shop.states().await), (vec![500], vec![Ended]));
}

async fn two_relays_take_nothing_from_each_other<S: TestStore>() {
    for job_relay_is_first in [false, true] {
        let shop = Shop::<S>::open().await;
        for number in 0..40 {
            shop.queue(&number.to_string(), number).await;
            shop.emit(event()).await;
        }
        let receiver = Receiver::default();
        let mut relays = [Relay::new(shop.store.clone(), receiver.clone()), shop.relay()];
        relays.rotate_left(usize::from(job_relay_is_first));
        for relay in relays {
            let report = relay.pass().await.unwrap();
            assert_eq!((report.published, report.failed), (40, 0));
        }
        assert_eq!(shop.booked().await, (0..40).collect::<Vec<_>>());
        assert_eq!(receiver.topics(), ["order.paid"; 40]);
    }
}

async fn a_relay_with_a_slow_job_holds_no_event_that_it_cannot_publish<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let receiver = Receiver::default();
    let events = Relay::new(shop.store.clone(), receiver.clone());
    let engine = Engine::new(shop.store.clone());
    // The other relay makes its pass while this job runs.
    let slow = Job::new(&engine, "slow", async move |_, (): ()| Ok(events.pass().await?.published));
    shop.emit(name_of(&slow).message("a", ()).unwrap()).await;
    shop.emit(event()).await;
    let patient = shop.relay().job(&slow).lease(Duration::from_hours(1)).within(Duration::from_mins(20));
    assert_eq!(patient.pass().await.unwrap().published, 1);
    assert_eq!(receiver.topics(), ["order.paid"]);
}

async fn a_relay_that_lacks_the_job_or_its_version_or_has_two_counts_no_try<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    shop.queue("a", 500).await;
    shop.emit(Message::new("later", "application/vnd.idem.job.v2+cbor", "").unwrap()).await;
    let receiver = Receiver::default();
    let lacking = || Relay::new(shop.store.clone(), receiver.clone()).max_tries(1);
    let other = payout(&shop.store, &shop.bank, KEYED);
    for relay in [lacking(), lacking().job(&other).job(&shop.payout).job(&other)] {
        for _ in 0..3 {
            shop.emit(event()).await;
            assert_eq!(shop.later(&relay).await.published, 1);
        }
    }
    assert_eq!(shop.states().await[..2], [Waits { tries: 0 }, Waits { tries: 0 }]);
    assert_eq!((receiver.topics(), shop.bank.books().calls), (vec!["order.paid".to_owned(); 6], 0));

    shop.relay().job(&shop.payout.clone()).pass().await.unwrap();
    assert_eq!(shop.booked().await, [500]);
}

async fn a_job_that_never_succeeds_ends_as_a_dead_letter_with_its_cause_also_in_a_quiet_service<
    S: TestStore,
>() {
    let shop = Shop::<S>::open().await;
    shop.bank.books().mood = Mood::Refuses;
    shop.queue("a", 500).await;
    let relay = shop.relay();
    for tries in 1..20 {
        shop.later(&relay).await;
        assert_eq!(shop.states().await, [Waits { tries }]);
    }
    assert_eq!(shop.later(&relay).await.dead, 1);
    assert_eq!((shop.later(&relay).await.claimed, shop.bank.books().calls), (0, 20));
    let cause = cause(&shop).await;
    assert!(cause.starts_with(&shop.payout.id("a").unwrap().name()), "{cause}");
    assert!(cause.ends_with("the account of Ann is closed"), "{cause}");
}

/// Plays eight minutes in steps of five seconds, in which the provider has paid and replays its 500.
async fn eight_quiet_minutes(shop: &Shop<impl TestStore>, mut meanwhile: impl AsyncFnMut()) {
    shop.bank.books().mood = Mood::HidesPayment;
    shop.queue("a", 500).await;
    let relay = shop.relay();
    for _ in 0..96 {
        relay.pass().await.unwrap();
        meanwhile().await;
        shop.elapse(Duration::from_secs(5)).await;
    }
    let books = shop.bank.books();
    assert!(books.calls <= 12 && books.paid.len() == 1, "{books:?}");
}

async fn the_pauses_of_a_failing_job_leave_a_reconciliation_its_turn<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let found = async |_| Ok(Finding::Happened(()));
    let worker = Worker::new(&shop.store).job(&shop.payout).reconcile_early(EffectName::new("pay"), found);
    eight_quiet_minutes(&shop, async || _ = worker.pass().await.unwrap()).await;
    assert_eq!((shop.booked().await, shop.states().await), (vec![500], vec![Ended]));
}

async fn the_pauses_of_a_failing_job_leave_an_operator_a_turn<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (desk, name) = (Desk::new(shop.store.clone()), shop.payout.id("a").unwrap().name());
    let mut is_settled = false;
    eight_quiet_minutes(&shop, async || {
        let case = desk.find_one(&name).await.unwrap();
        if !is_settled && matches!(case.choice(), Choice::Effects(_)) {
            let ruling = desk.settle(&case, &[("pay".into(), Some("null".into()))], true).await.unwrap();
            desk.decide(&case, &ruling, &ruling.signed("on-call", "paid").unwrap()).await.unwrap();
            is_settled = true;
        }
    })
    .await;
    assert_eq!((shop.booked().await, shop.states().await), (vec![500], vec![Ended]));
}

async fn a_doubt_is_no_hand_over_and_only_a_decision_ends_a_stopped_job<S: TestStore>() {
    let shop = Shop::<S>::open().await.with_effect(Effect::at_most_once());
    shop.bank.books().mood = Mood::HidesPayment;
    shop.queue("a", 500).await;
    let relay = shop.relay();
    let record = async || shop.store.find(&shop.payout.id("a").unwrap()).await.unwrap().unwrap();
    let decided = Decided::new("on-call", "paid by hand").unwrap();
    for tries in 1..=3 {
        shop.later(&relay).await;
        assert_eq!(shop.states().await, [Waits { tries }]);
        admin::stop(&shop.store, &record().await, &decided).await.unwrap();
    }
    // It is no result of the job, which has ended all the same.
    let answer = Decision::Complete(StoredResponse::json(200, "by hand").unwrap());
    shop.store.resolve(&record().await, &answer, &decided, Policy::RETENTION).await.unwrap();
    shop.later(&relay).await;
    assert_eq!((shop.states().await, shop.bank.books().calls), (vec![Ended], 1));
}

async fn a_cancel_ends_the_message_and_nothing_runs<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    shop.queue("a", 500).await;
    assert_eq!(shop.payout.cancel("a").await.unwrap(), KeyStatus::Cancelled);
    shop.relay().pass().await.unwrap();
    assert_eq!((shop.states().await, shop.bank.books().calls), (vec![Ended], 0));
}

async fn dropped_content_ends_the_message_only_of_a_job_that_has_ended<S: TestStore>() {
    let shop = Shop::<S>::open().await.with_effect(Effect::repeatable());
    shop.payout.run("ended", 1).await.unwrap();
    shop.bank.books().mood = Mood::HidesPayment;
    shop.payout.run("failed", 2).await.unwrap_err();
    assert_eq!(shop.store.drop_answers(Duration::ZERO, 9).await.unwrap(), 2);
    shop.queue("ended", 1).await;
    shop.queue("failed", 2).await;
    shop.relay().pass().await.unwrap();
    assert_eq!((shop.states().await, shop.bank.books().calls), (vec![Ended, Dead], 2));
}

async fn another_input_or_a_payload_that_is_no_job_is_a_dead_letter_at_once<S: TestStore>() {
    for why in ["another input", "another payload"] {
        let shop = Shop::<S>::open().await;
        shop.payout.run("a", 500).await.unwrap();
        let message = match why {
            "another input" => name_of(&shop.payout).message("a", 700),
            _ => Message::new("t", "application/vnd.idem.job.v1+json", "\"secret\""),
        };
        shop.emit(message.unwrap()).await;
        assert_eq!(shop.relay().pass().await.unwrap().dead, 1);
        let cause = cause(&shop).await;
        assert!(cause.contains(why) && !cause.contains("secret"), "{cause}");
        assert_eq!(shop.booked().await, [500]);
    }
}

async fn a_release_whose_input_has_a_new_field_goes_on_with_the_job<S: TestStore>() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        cents: i64,
    }
    #[derive(Serialize, Deserialize)]
    struct New {
        cents: i64,
        #[serde(default)]
        is_urgent: bool,
    }
    let shop = Shop::<S>::open().await;
    let (engine, bank) = (Engine::new(shop.store.clone()), shop.bank.clone());
    let pay = async move |mut op: Operation| {
        Ok(op.effect("pay", KEYED, async |key| bank.pay(key.hex(), "a fee".to_owned()).await).await?)
    };
    let same = pay.clone();
    let old = Job::new(&engine, "fee", move |op, _: Old| async move { pay(op).await });
    let new = Job::new(&engine, "fee", move |op, _: New| async move { same(op).await });
    shop.emit(name_of(&old).message("a", Old { cents: 5 }).unwrap()).await;
    shop.bank.books().mood = Mood::HidesPayment;
    assert_eq!(shop.later(&shop.relay().job(&old)).await.failed, 1);
    shop.bank.books().mood = Mood::Pays;
    assert_eq!(shop.later(&shop.relay().job(&new)).await.published, 1);
    assert_eq!(shop.bank.books().paid.len(), 1);
}

async fn a_job_that_outlasts_the_wait_goes_on_and_is_found_ended<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (engine, bank) = (Engine::new(shop.store.clone()), shop.bank.clone());
    let (begun, may_end) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    let gates = (Arc::clone(&begun), Arc::clone(&may_end));
    let slow = Job::new(&engine, "slow", async move |mut op: Operation, (): ()| {
        gates.0.add_permits(1);
        gates.1.acquire().await?.forget();
        Ok(op.effect("pay", KEYED, async |key| bank.pay(key.hex(), "a fee".to_owned()).await).await?)
    });
    shop.emit(name_of(&slow).message("a", ()).unwrap()).await;
    let relay = Relay::without_publisher(shop.store.clone()).job(&slow).max_tries(u32::MAX);
    // On a busy machine, the wait may end before the claim.
    while begun.available_permits() == 0 {
        assert_eq!(shop.later(&relay.clone().within(Duration::from_millis(300))).await.failed, 1);
    }
    assert_matches!(shop.states().await[..], [Waits { .. }]);
    may_end.add_permits(1);
    assert_eq!(engine.drain(Duration::from_mins(5)).await, 0);

    let restarted =
        Job::new(&Engine::new(shop.store.clone()), "slow", async |_, (): ()| Err::<(), _>("ran".into()));
    shop.later(&shop.relay().job(&restarted)).await;
    assert_eq!((shop.states().await, shop.bank.books().calls), (vec![Ended], 1));
}

async fn a_relay_that_is_stopped_begins_no_further_job_and_records_its_batch<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let (begun, may_end) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    let gates = (Arc::clone(&begun), Arc::clone(&may_end));
    let slow = Job::new(&Engine::new(shop.store.clone()), "slow", async move |_, (): ()| {
        gates.0.add_permits(1);
        Ok(gates.1.acquire().await.map(drop)?)
    });
    for key in 0..3 {
        shop.emit(name_of(&slow).message(key, ()).unwrap()).await;
    }
    let patience = Duration::from_mins(20);
    let relay = shop.relay().job(&slow).concurrency(1).lease(3 * patience).within(patience);
    let worker = Worker::new(&shop.store).with(relay).spawn();
    begun.acquire().await.unwrap().forget();
    // The first poll of `stop` asks for it.
    tokio::join!(biased; worker.stop(patience), async { may_end.add_permits(1) });
    assert_eq!(shop.states().await, [Ended, Waits { tries: 0 }, Waits { tries: 0 }]);
}

async fn a_draining_engine_uses_up_no_try<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let engine = Engine::new(shop.store.clone());
    let job = Job::new(&engine, "late", async |_, (): ()| Ok(()));
    shop.emit(name_of(&job).message("a", ()).unwrap()).await;
    engine.drain(Duration::ZERO).await;
    assert_eq!(shop.relay().job(&job).max_tries(1).pass().await.unwrap().given_back, 1);
    assert_eq!(shop.states().await, [Waits { tries: 0 }]);
}

async fn the_followers_of_dead_letters_do_not_end_a_pass<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    shop.emit(Message::json("down", "").unwrap()).await;
    shop.emit(Message::json("down", "").unwrap()).await;
    for number in 0..24 {
        shop.emit(Message::json("invalid", "").unwrap().ordered_by((number / 2).to_string()).unwrap()).await;
    }
    shop.emit(event()).await;
    let report = Relay::new(shop.store.clone(), Receiver::default()).batch(2).pass().await.unwrap();
    assert_eq!((report.dead, report.published), (12, 1));
}

async fn jobs_that_succeed_make_no_dead_letters_while_the_broker_is_down<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    shop.emit(event()).await;
    let down = Receiver { is_down: true, ..Receiver::default() };
    let relay = Relay::new(shop.store.clone(), down.clone()).job(&shop.payout).max_tries(2);
    for number in 0..5 {
        shop.queue(&number.to_string(), number).await;
        assert_eq!(shop.later(&relay).await.published, 1);
    }
    assert_eq!(shop.states().await[0], Waits { tries: 0 });
    assert!(down.topics().len() >= 5);
}

async fn jobs_that_fail_pause_no_topic_and_hold_up_no_event<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    shop.bank.books().mood = Mood::Refuses;
    for number in 0..30 {
        shop.queue(&number.to_string(), number).await;
    }
    shop.emit(event()).await;
    let relay = Relay::new(shop.store.clone(), Receiver::default()).job(&shop.payout).batch(2).max_tries(1);
    let report = relay.pass().await.unwrap();
    assert_eq!((report.dead, report.published), (30, 1));
}

async fn with_encryption_the_outbox_shows_neither_the_input_nor_the_cause<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let receiver = Receiver::default();
    let without_key = Relay::new(shop.store.clone(), receiver.clone()).job(&shop.payout).max_tries(1);
    let shop = shop.with_key();
    shop.queue("secret", 500).await;
    let headers = shop.store.bytes("SELECT headers FROM idempotency_key_outbox").await;
    let payload = shop.store.bytes("SELECT payload FROM idempotency_key_outbox").await;
    assert!(!String::from_utf8_lossy(&[headers, payload].concat()).contains("secret"));
    without_key.pass().await.unwrap();
    assert_eq!((shop.states().await, receiver.topics()), (vec![Waits { tries: 0 }], vec![]));

    shop.bank.books().mood = Mood::Refuses;
    shop.later(&shop.relay().max_tries(1)).await;
    let cause = cause(&shop).await;
    assert!(cause.contains("because of encryption") && !cause.contains("Ann"), "{cause}");

    shop.bank.books().mood = Mood::Pays;
    let id = OutboxStore::dead_letters(&shop.store, 1).await.unwrap()[0].id;
    OutboxStore::retry_dead_letters(&shop.store, &[id]).await.unwrap();
    shop.later(&shop.relay()).await;
    assert_eq!(shop.booked().await, [500]);
}

async fn a_message_refuses_what_a_run_refuses<S: TestStore>() {
    let shop = Shop::<S>::open().await;
    let engine = Engine::new(shop.store.clone());
    let job = |name: &str| Job::new(&engine, name, async |_, _: (String, f64)| Ok(()));
    let hasty = idem::JobName::<u8>::new("a").policy(|| Policy::default().lease(Duration::from_millis(1)));
    assert_eq!(hasty.message("k", 1).unwrap_err().field(), "lease");
    let longest = format!("{}\n ", "n".repeat(244));
    for (job, key, input, refused) in [
        (job("a"), String::new(), (String::new(), 1.0), Some("key")),
        (job("a"), "k".repeat(1025), (String::new(), 1.0), Some("key")),
        (job("a"), "k".into(), ("i".repeat(1_000_000), 1.0), Some("input")),
        (job("a"), "k".into(), (String::new(), f64::NAN), Some("input")),
        (job(&"n".repeat(247)), "k".into(), (String::new(), 1.0), Some("name")),
        (job(&longest), "ü".repeat(512), ("\"".repeat(130_000), 0.1), None),
    ] {
        let message = name_of(&job).message(&key, input.clone());
        assert_eq!(message.as_ref().err().map(idem::error::Invalid::field), refused);
        if let Ok(message) = message {
            shop.emit(message).await;
            assert_eq!(shop.relay().job(&job).pass().await.unwrap().published, 1);
            assert_matches!(engine.status(&job.id(&key).unwrap()).await, Ok(KeyStatus::Done(_)));
        }
        assert_eq!(job.run(&key, input).await.is_err(), refused.is_some());
    }
}
