//! Missing keys, changed bytes, rotation, and the work of operators.

use std::{assert_matches, sync::atomic::Ordering::Relaxed, time::Duration};

use axum::{Router, routing::post};
use idem::{
    Idempotency, KeyId, KeyStatus, Policy, PostgresStore, Scope, SqliteStore, StoredResponse,
    admin::{Decision, Doubt, Notes, Search, Wanted, copy},
    encryption::{Encrypted, usage},
    engine::{Answer, RunError},
    error::{ErrorKind, StoreErrorKind},
    outbox::OutboxStore,
};
use idem_test_kit::{TestStore, on_both};
use tower::ServiceExt as _;

use crate::{
    id, is_logged, key_id, keyring,
    shop::{Kind, Shop},
};

on_both! {
    without_its_key_nothing_runs_and_nothing_is_published_or_decided
    a_client_gets_a_500_and_no_ciphertext
    a_value_of_another_record_and_a_changed_byte_run_nothing
    each_deploy_of_turning_it_on_and_rotating_reads_what_its_neighbours_write
    a_key_that_did_nothing_can_be_cancelled_and_its_cause_is_logged
    a_long_journal_says_whether_nothing_was_done
    an_operator_searches_and_settles_with_the_key_and_can_only_answer_once_it_is_lost
    a_copy_through_both_stores_needs_no_key
    the_wrapper_alone_seals_what_a_transaction_writes
    earlier_results_are_found_behind_the_doubts_of_an_outage
    a_sealed_target_whose_own_rows_would_run_is_refused_with_and_without_its_key
    a_strict_keyring_reads_the_tombstone_of_unfinished_work
}

async fn is_refused(shop: &Shop<impl TestStore>, id: &KeyId, kind: Kind, why: &str) {
    let calls = shop.calls.load(Relaxed);
    let answer = shop.order(id, kind).await;
    assert_matches!(&answer, Err(RunError::Engine(it)) if it.kind() == ErrorKind::Corrupt);
    assert!(is_logged(&["ERROR", &id.name(), why]), "no line says: {why}");
    assert_eq!(shop.calls.load(Relaxed), calls);
}

async fn ends(shop: &Shop<impl TestStore>, id: &KeyId, kind: Kind) {
    let answer = shop.order(id, kind).await.unwrap();
    assert_matches!(&answer, Answer::Executed(it) | Answer::Replayed(it) if *it == shop.answer());
}

/// Each key in use, with its records, the open ones of them, and its messages.
async fn used(store: &impl TestStore) -> Vec<(Option<String>, [u64; 3])> {
    let used = usage(store).await.unwrap().into_iter();
    used.map(|it| (it.key_id, [it.records, it.open, it.messages])).collect()
}

async fn without_its_key_nothing_runs_and_nothing_is_published_or_decided<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let shop = Shop::new(plain.clone().encrypted(keyring(1)), "lost");
    let missing = format!("sealed with the key {}, which this process does not have", key_id(1));
    for other in [shop.with(plain.clone()), shop.with(plain.clone().encrypted(keyring(2)))] {
        let [done, stopped, doubt] = [id(), id(), id()];
        for (id, kind) in [(&done, Kind::Long), (&stopped, Kind::Stopped), (&doubt, Kind::Doubt)] {
            drop(shop.order(id, kind).await);
        }
        is_refused(&other, &done, Kind::Long, &missing).await;
        is_refused(&other, &stopped, Kind::Usual, &missing).await;
        assert_matches!(other.order(&doubt, Kind::Usual).await, Ok(Answer::InDoubt { .. }));
        assert_eq!(other.engine.status(&done).await.unwrap_err().kind(), ErrorKind::Corrupt);
        assert_eq!(
            other.engine.cancel(&done, &Policy::default()).await.unwrap_err().kind(),
            ErrorKind::Corrupt
        );
        let report = other.worker().pass().await.unwrap();
        assert_eq!((report.settled, report.unsettled), (0, 2));
        assert!(is_logged(&[&stopped.name(), "could not be settled", &key_id(1)]));
        assert_eq!(
            other.decide(&doubt, &Decision::NotDone).await.unwrap_err().kind(),
            StoreErrorKind::Invalid
        );
        assert_eq!(other.publish().await, []);

        // Nothing is lost either.
        let calls = shop.calls.load(Relaxed);
        shop.worker().pass().await.unwrap();
        for id in [&done, &stopped, &doubt] {
            ends(&shop, id, Kind::Usual).await;
        }
        assert_eq!(shop.calls.load(Relaxed), calls);
        assert_eq!(OutboxStore::dead_letters(&plain, 9).await.unwrap(), []);
        let mut published = 0;
        // A message that has failed is due again a second later.
        while published < 6 {
            published += shop.publish().await.len();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn a_client_gets_a_500_and_no_ciphertext<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let send = async |store: S| {
        let idem = Idempotency::new(idem::Engine::new(store), |_| Scope::new(42).ok());
        let app = Router::new().route("/", post(idem.at_most_once(async || "paid")));
        let request = http::Request::post("/").header("idempotency-key", "order-1").body(String::new());
        let (head, body) = app.oneshot(request.unwrap()).await.unwrap().into_parts();
        assert!(head.headers.values().all(|value| value.to_str().is_ok()));
        let body = axum::body::to_bytes(body, 1000).await.unwrap();
        (head.status.as_u16(), String::from_utf8(body.into()).unwrap())
    };
    for _ in 0..2 {
        assert_eq!(send(plain.clone().encrypted(keyring(1))).await, (200, "paid".to_owned()));
        let (status, body) = send(plain.clone()).await;
        assert!(status == 500 && body.contains("urn:idem:problem") && !body.contains(&key_id(1)), "{body}");
    }
}

async fn a_value_of_another_record_and_a_changed_byte_run_nothing<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let shop = Shop::new(plain.clone().encrypted(keyring(1)), "changed");
    let changed = format!("sealed with the key {}, but it was changed", key_id(1));
    let column = async |table: &str, name: &str, which: &str| -> Vec<u8> {
        plain.bytes(&format!("SELECT {name} FROM {table} WHERE {which}")).await
    };
    let set = async |table: &str, name: &str, which: &str, value: Vec<u8>| {
        plain.execute_with(&format!("UPDATE {table} SET {name} = $1 WHERE {which}"), value).await;
    };
    for (name, kind) in
        [("response_headers", Kind::Usual), ("recovery_data", Kind::Stopped), ("request_data", Kind::Stopped)]
    {
        let ids = [id(), id()];
        for id in &ids {
            drop(shop.order(id, kind).await);
        }
        let [from, to] = ids.each_ref().map(|id| format!("key = '{}'", id.key().as_str()));
        let mut value = column("idempotency_key", name, &from).await;
        set("idempotency_key", name, &to, value.clone()).await;
        *value.last_mut().unwrap() ^= 1;
        set("idempotency_key", name, &from, value).await;
        assert_eq!(shop.worker().pass().await.unwrap().settled, 0);
        // A client brings its own request.
        for id in ids.iter().filter(|_| name != "request_data") {
            is_refused(&shop, id, Kind::Usual, &changed).await;
        }
    }
    let (table, first) = ("idempotency_key_outbox", "seq = (SELECT min(seq) FROM idempotency_key_outbox)");
    let value = column(table, "headers", first).await;
    set(table, "headers", &format!("NOT {first}"), value).await;
    assert_eq!(shop.publish().await.len(), 1);
    let dead = OutboxStore::dead_letters(&plain, 99).await.unwrap();
    assert!(dead.len() == 7 && dead.iter().all(|it| it.error.contains(&changed)), "{dead:?}");
}

async fn each_deploy_of_turning_it_on_and_rotating_reads_what_its_neighbours_write<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let both = |first, second| keyring(first).also(&[second; 32]).unwrap();
    let first = Shop::new(plain.clone(), "rotated");
    let with = |keyring| first.with(plain.clone().encrypted(keyring));
    let deploys =
        [first.clone(), with(keyring(1).read_only()), with(keyring(1)), with(both(1, 2)), with(both(2, 1))];
    for pair in deploys.windows(2) {
        for [one, other] in [[&pair[0], &pair[1]], [&pair[1], &pair[0]]] {
            let (id, calls) = (id(), first.calls.load(Relaxed));
            drop(one.order(&id, Kind::Stopped).await);
            ends(other, &id, Kind::Long).await;
            ends(one, &id, Kind::Long).await;
            assert_eq!((first.calls.load(Relaxed), one.publish().await.len()), (calls + 1, 2));
        }
    }
    let (strict, [done, stopped, doubt]) = (with(both(2, 1).strict()), [id(), id(), id()]);
    drop(first.order(&done, Kind::Usual).await);
    drop(first.order(&stopped, Kind::Stopped).await);
    is_refused(&strict, &done, Kind::Usual, "the answer is not sealed, and the keyring is strict").await;
    is_refused(&strict, &stopped, Kind::Usual, "the journal is not sealed").await;
    assert_eq!(strict.publish().await, []);
    ends(&deploys[4], &stopped, Kind::Usual).await;
    let cancelled = id();
    for _ in 0..2 {
        assert_eq!(strict.engine.cancel(&cancelled, &Policy::default()).await.unwrap(), KeyStatus::Cancelled);
    }
    let answer = strict.order(&cancelled, Kind::Usual).await;
    assert_matches!(answer, Ok(Answer::Cancelled));

    drop(deploys[2].order(&doubt, Kind::Doubt).await);
    // `stopped` counts twice: its journal is still plain.
    let mut expected = vec![(None, [5, 0, 9]), (Some(key_id(1)), [5, 1, 8]), (Some(key_id(2)), [2, 0, 3])];
    expected.sort();
    assert_eq!(used(&plain).await, expected);
    plain.elapse(2 * Policy::RETENTION).await;
    plain.execute("DELETE FROM idempotency_key_outbox").await;
    plain.sweep(1000).await.unwrap();
    assert_eq!(used(&plain).await, [(Some(key_id(1)), [1, 1, 0])], "a doubt never expires");
}

async fn a_key_that_did_nothing_can_be_cancelled_and_its_cause_is_logged<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let (shop, refused) = (Shop::new(plain.clone().encrypted(keyring(1)), "refused"), id());
    drop(shop.order(&refused, Kind::Refused).await);
    assert_eq!(plain.find(&refused).await.unwrap().unwrap().sealed().len(), 2);
    assert!(is_logged(&[&refused.name(), "no record keeps", "declined"]));
    assert_eq!(shop.engine.status(&refused).await.unwrap(), KeyStatus::Unknown);
    assert_eq!(shop.engine.cancel(&refused, &Policy::default()).await.unwrap(), KeyStatus::Cancelled);
}

async fn a_long_journal_says_whether_nothing_was_done<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let engine = idem::Engine::new(plain.clone().encrypted(keyring(1)));
    // One large value, many small ones, and a reference after 1 KB each make a journal of several parts.
    for (values, bytes, has_reference) in [(1, 20_000, false), (40, 100, false), (1, 1200, true)] {
        for is_refused in [true, false] {
            let work = async move |mut op: idem::Operation| {
                for number in 0..values {
                    op.record(format!("item {number}"), "x".repeat(bytes)).await?;
                }
                let name = idem::engine::EffectName::<()>::from("notify");
                let fault =
                    if is_refused { idem::Fault::not_done("no") } else { idem::Fault::Unknown("?".into()) };
                let name = if has_reference { name.reference("order 7") } else { name };
                op.effect(name, idem::Effect::repeatable(), async |_| Err(fault)).await?;
                op.complete(StoredResponse::new(201, "")?).await
            };
            let (id, policy) = (id(), Policy::default().max_result(50_000));
            engine.run(id.clone(), idem::Fingerprint::of("order").finish(), &policy, work).await.unwrap_err();
            let [with_key, without] =
                [engine.status(&id).await, idem::Engine::new(plain.clone()).status(&id).await];
            assert_eq!(with_key.unwrap() == KeyStatus::Unknown, is_refused, "{values} of {bytes} bytes");
            assert_eq!(without.unwrap() == KeyStatus::Unknown, is_refused, "{values} of {bytes} bytes");
            assert_eq!(engine.cancel(&id, &policy).await.unwrap() == KeyStatus::Cancelled, is_refused);
        }
    }
}

async fn an_operator_searches_and_settles_with_the_key_and_can_only_answer_once_it_is_lost<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let shop = Shop::new(plain.clone().encrypted(keyring(1)), "sought");
    let [done, doubt, lost] = [id(), id(), id()];
    for (id, kind) in [(&done, Kind::Long), (&doubt, Kind::Doubt), (&lost, Kind::Doubt)] {
        drop(shop.order(id, kind).await);
    }
    let (seen, result) = (shop.store.find(&doubt).await.unwrap().unwrap(), shop.text("result"));
    assert!(Notes::of(&seen).failure().unwrap().contains("sought error"));
    for wanted in [Wanted::Content(&result), Wanted::With { effect: "charge", like: &seen }] {
        let found = Search::search(&shop.store, &wanted).await.unwrap();
        assert_eq!(found, [shop.store.find(&done).await.unwrap().unwrap()], "{wanted:?}");
        assert_eq!(Search::search(&plain, &wanted).await.unwrap(), []);
    }
    assert_eq!(plain.find(&done).await.unwrap().unwrap().route().as_deref(), Some("orders"));
    assert_eq!(shop.decide(&doubt, &Decision::NotDone).await.unwrap_err().kind(), StoreErrorKind::Invalid);
    let resumed = Doubt::of(&seen).unwrap().happened("charge", "found").unwrap().resume().unwrap();
    shop.decide(&doubt, &resumed).await.unwrap();
    ends(&shop, &doubt, Kind::Usual).await;

    let (answer, next) = (Decision::Complete(shop.answer()), shop.with(plain.clone().encrypted(keyring(2))));
    assert_eq!(shop.with(plain).decide(&lost, &answer).await.unwrap_err().kind(), StoreErrorKind::Invalid);
    next.decide(&lost, &answer).await.unwrap();
    ends(&next, &lost, Kind::Usual).await;
    assert_eq!(shop.calls.load(Relaxed), 3);
}

async fn a_copy_through_both_stores_needs_no_key<S: TestStore>() {
    let (plain, _from) = S::open().await;
    let (moved, _to) = S::open().await;
    let (between, _between) = PostgresStore::open().await;
    let (file, _file) = SqliteStore::open().await;
    let shop = Shop::new(plain.clone().encrypted(keyring(1)), "copied");
    let [done, stopped] = [id(), id()];
    drop(shop.order(&done, Kind::Long).await);
    drop(shop.order(&stopped, Kind::Stopped).await);
    copy::run(&plain, &between, |_, _, _| ()).await.unwrap();
    copy::run(&between, &file, |_, _, _| ()).await.unwrap();
    copy::run(&file, &moved, |_, _, _| ()).await.unwrap();
    let shop = shop.with(moved.encrypted(keyring(1).strict()));
    assert_eq!(shop.worker().pass().await.unwrap().settled, 1);
    ends(&shop, &done, Kind::Long).await;
    ends(&shop, &stopped, Kind::Usual).await;
    assert_eq!((shop.calls.load(Relaxed), shop.publish().await.len()), (2, 4));
}

async fn the_wrapper_alone_seals_what_a_transaction_writes<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let (mut shop, done) = (Shop::new(plain.clone(), "wrapped"), id());
    shop.engine = idem::Engine::new(Encrypted::new(plain.clone(), keyring(1)));
    ends(&shop, &done, Kind::Long).await;
    assert_eq!(used(&plain).await, [(Some(key_id(1)), [1, 0, 2])]);

    shop.engine = idem::Engine::new(Encrypted::new(plain.encrypted(keyring(1)), keyring(1)));
    let twice = shop.order(&id(), Kind::Usual).await;
    assert_matches!(twice, Err(RunError::Engine(it)) if it.kind() == ErrorKind::Invalid);
    let forged = async |op: idem::Operation| {
        op.complete(StoredResponse::new(200, "")?.header("\u{1}sealed", "")).await
    };
    let same = idem::Fingerprint::of("order").finish();
    assert!(
        idem::Engine::new(idem::MemoryStore::new())
            .run(id(), same, &Policy::default(), forged)
            .await
            .is_err()
    );
}

async fn earlier_results_are_found_behind_the_doubts_of_an_outage<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let shop = Shop::new(plain.encrypted(keyring(1)), "outage");
    let ids: Vec<_> = (0..115).map(|_| id()).collect();
    for (number, id) in ids.iter().enumerate() {
        drop(shop.order(id, if number < 5 { Kind::Usual } else { Kind::Doubt }).await);
    }
    let like = &shop.store.find(&ids[114]).await.unwrap().unwrap();
    let found = async || {
        let found = Search::search(&shop.store, &Wanted::With { effect: "charge", like }).await.unwrap();
        found.into_iter().rev().map(|record| record.id).collect::<Vec<_>>()
    };
    assert_eq!(found().await, ids[..5]);
    // More than a page of completed operations without a result.
    for id in &ids[5..114] {
        shop.decide(id, &Decision::Complete(shop.answer())).await.unwrap();
    }
    assert_eq!(found().await, ids[..5]);
}

async fn a_sealed_target_whose_own_rows_would_run_is_refused_with_and_without_its_key<S: TestStore>() {
    let (source, _from) = S::open().await;
    let source = Shop::new(source.encrypted(keyring(1)), "moved");
    ends(&source, &id(), Kind::Usual).await;
    let (plain, _to) = S::open().await;
    let (target, open) = (Shop::new(plain.clone().encrypted(keyring(1)), "rehearsed"), id());
    for (kind, row) in [(Kind::Stopped, "the record"), (Kind::Usual, "the message")] {
        drop(target.order(&open, kind).await);
        for to in [&plain, &target.store] {
            let error = copy::run(&source.store, to, |_, _, _| ()).await.unwrap_err().to_string();
            assert!(error.contains(&format!("only the target has {row}")), "{error}");
        }
    }
    target.publish().await;
    let copied = copy::run(&source.store, &target.store, |_, _, _| ()).await.unwrap();
    assert_eq!(copied.iter().map(|it| it.added).collect::<Vec<_>>(), [1, 0, 0, 2]);
}

async fn a_strict_keyring_reads_the_tombstone_of_unfinished_work<S: TestStore>() {
    let (plain, _place) = S::open().await;
    let (shop, failed) = (Shop::new(plain.encrypted(keyring(1).strict()), "dropped"), id());
    let work = async |mut op: idem::Operation| -> Result<idem::engine::Completed, idem::BoxError> {
        let lost = async |_| Err::<(), _>(std::io::Error::other("lost").into());
        op.effect("mail", idem::Effect::repeatable(), lost).await?;
        unreachable!("the call fails")
    };
    let same = idem::Fingerprint::of("order").finish();
    shop.engine.run(failed.clone(), same, &Policy::default(), work).await.unwrap_err();
    assert_eq!(shop.store.drop_answers(Duration::ZERO, 10).await.unwrap(), 1);
    let answer = shop.order(&failed, Kind::Usual).await;
    assert_matches!(answer, Ok(Answer::ExpiredUnfinished));
}
