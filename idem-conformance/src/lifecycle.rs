//! Tests for stores whose keys can be asked for, cancelled, erased and copied. Name a [`Harness`] in
//! [`lifecycle!`](crate::lifecycle!).

mod scene;

use std::time::Duration;

use idem_core::{
    KeyId, KeyStatus, StoredResponse,
    admin::{Admin, Erased, copy},
    error::StoreErrorKind,
    store::{ClaimOutcome, MAX_SPAN, Record, Repeat, State, state},
};
use idem_memory::MemoryStore;
use tokio::{join, task::yield_now};

use crate::{
    Harness,
    bench::{LEASE, MARGIN, RETENTION, answer, body, key, point, request, request_of},
    suite::group,
};
use scene::ENDED;
pub(crate) use scene::Scene;

group! { ($) lifecycle, Harness, H::start;
    status_tells_every_state "the status follows the record and the store's clock, writes nothing, and stays in its scope"
    cancel_stops_every_request "after a cancel, no request with the key runs until its retention is over"
    cancel_leaves_what_was_done "a cancel changes no operation that is open, has an answer, or may have made a call"
    cancel_or_claim_wins "of a cancel and a claim at the same time, exactly one wins"
    old_answers_become_tombstones "the content of a record goes by the time of its end, and its key stays"
    old_decisions_are_swept "a decision is deleted by its age, within the limit"
    erase_takes_one_scope "an erase takes the ended records and decisions of its scope, and a dry run nothing"
    erase_reaches_every_page "an erase takes more records than one page has"
    copy_keeps_every_state "records and decisions are copied in both directions, and go on where they were"
    copy_overwrites_nothing "other content for a key is an error, and nothing is added or changed"
}

async fn status_tells_every_state(harness: &impl Harness) {
    let scene = Scene::of(harness, "a").await;
    let (store, before) = (harness.store(), scene.records().await);
    let mut expected = [
        ("missing", KeyStatus::Unknown),
        ("freed", KeyStatus::Unknown),
        ("not done", KeyStatus::Unknown),
        ("settled", KeyStatus::Unknown),
        ("called", KeyStatus::NeedsRetry),
        ("running", KeyStatus::Running),
        ("abandoned", KeyStatus::Running),
        ("in doubt", KeyStatus::InDoubt),
        ("done", KeyStatus::Done(answer("done"))),
    ];
    for (name, status) in &expected {
        let told = store.key_status(&key("a", name)).await.expect("a read");
        // A store that does not use `state::status` may still say `Running` for a failed record.
        assert!(told == *status || *name == "called" && told == KeyStatus::Running, "{name}: {told:?}");
        assert_eq!(store.key_status(&key("b", name)).await.expect("a read"), KeyStatus::Unknown, "{name}");
    }
    assert_eq!(scene.records().await, before);
    harness.elapse(2 * RETENTION).await;
    for (name, status) in &mut expected {
        if matches!(*name, "called" | "done") {
            *status = KeyStatus::Expired;
        }
        assert_eq!(&store.key_status(&key("a", name)).await.expect("a read"), status, "later, {name}");
    }
}

/// The key answers any request with this tombstone.
async fn refuses(store: &dyn Admin, id: &KeyId, answer: &StoredResponse) {
    for request in [request(id), request_of(id, body("other"))] {
        let outcomes = [store.claim(&request).await.map(Some), store.look(&request).await];
        for outcome in outcomes.map(|it| it.expect("an answer")) {
            assert!(
                matches!(&outcome, Some(ClaimOutcome::Completed(it)) if it == answer),
                "{id:?}: {outcome:?}"
            );
        }
    }
}

async fn runs(store: &dyn Admin, id: &KeyId) -> bool {
    matches!(store.claim(&request(id)).await.expect("an answer"), ClaimOutcome::Claimed(_))
}

async fn cancel_stops_every_request(harness: &impl Harness) {
    let (scene, store) = (Scene::of(harness, "a").await, harness.store());
    let ids = ["missing", "freed", "not done", "settled"].map(|name| key("a", name));
    let too_long = store.cancel_key(&key("a", "missing"), MAX_SPAN + MARGIN).await;
    assert_eq!(too_long.map_err(|error| error.kind()), Err(StoreErrorKind::Invalid));
    for id in &ids {
        let old = scene.find(id).await;
        assert_eq!(store.cancel_key(id, 3 * RETENTION).await.expect("a cancel"), KeyStatus::Cancelled);
        let new = scene.find(id).await.expect("a tombstone");
        let now = new.state.ended_at().expect("it has ended");
        let rule = state::cancel(old.as_ref(), id, 3 * RETENTION, now, new.operation).write.expect("a write");
        assert_eq!(new, Record { attempt: new.attempt, ..rule });
        assert_eq!(store.cancel_key(id, RETENTION).await.expect("a repeat"), KeyStatus::Cancelled);
        assert_eq!(scene.find(id).await, Some(new), "a repeat writes nothing");
        assert!(runs(&*store, &key("b", id.key().as_str())).await, "another scope");
    }
    harness.elapse((3 * RETENTION).saturating_sub(LEASE)).await;
    store.sweep(1000).await.expect("a sweep");
    for id in &ids {
        assert_eq!(store.key_status(id).await.expect("a read"), KeyStatus::Cancelled);
        refuses(&*scene.second, id, &StoredResponse::cancelled()).await;
    }
    harness.elapse(LEASE).await;
    let [missing, freed, ..] = &ids;
    assert_eq!(store.key_status(missing).await.expect("a read"), KeyStatus::Unknown);
    assert!(runs(&*store, missing).await, "after the retention");
    assert_eq!(store.cancel_key(freed, RETENTION).await.expect("a cancel"), KeyStatus::Cancelled);
    refuses(&*store, freed, &StoredResponse::cancelled()).await;
}

async fn cancel_leaves_what_was_done(harness: &impl Harness) {
    let (scene, store) = (Scene::of(harness, "a").await, harness.store());
    for passes in [Duration::ZERO, 2 * RETENTION] {
        harness.elapse(passes).await;
        let before = scene.records().await;
        for id in ["called", "running", "abandoned", "in doubt", "done", "long"].map(|name| key("a", name)) {
            let status = store.cancel_key(&id, RETENTION).await.expect("an answer");
            assert_eq!(status, store.key_status(&id).await.expect("a read"));
            assert!(!matches!(status, KeyStatus::Cancelled | KeyStatus::Unknown), "{status:?}");
        }
        assert_eq!(scene.records().await, before);
    }
}

async fn cancel_or_claim_wins<H: Harness>(harness: &H) {
    let (store, second, rounds) = (harness.store(), harness.second().await, 120);
    #[cfg(feature = "__test")]
    let rounds = H::most_rounds().min(rounds);
    for round in 0..rounds {
        let id = key("a", &round.to_string());
        if round % 2 == 1
            && let ClaimOutcome::Claimed(claim) = store.claim(&request(&id)).await.expect("a claim")
        {
            store.release(&claim, RETENTION).await.expect("a release");
        }
        let claim = async {
            for _ in 0..round % 8 / 2 {
                yield_now().await;
            }
            runs(&*second, &id).await
        };
        let (status, runs) = join!(store.cancel_key(&id, RETENTION), claim);
        assert_eq!(status.expect("an answer"), if runs { KeyStatus::Running } else { KeyStatus::Cancelled });
    }
}

async fn old_answers_become_tombstones(harness: &impl Harness) {
    let (scene, store) = (Scene::of(harness, "a").await, harness.store());
    assert_eq!(store.drop_answers(6 * LEASE, 1000).await.expect("a pass"), 0, "none is old");
    harness.elapse(7 * LEASE).await;
    // It began long ago, and ends now.
    let late = key("a", "abandoned");
    let Ok(ClaimOutcome::Claimed(claim)) = store.claim(&request(&late)).await else { panic!("no takeover") };
    store.complete(&claim, &answer("late"), RETENTION).await.expect("it ends");
    let before = scene.records().await;
    let mut dropped = Vec::new();
    for limit in [0, 2, 1000, 1000] {
        dropped.push(store.drop_answers(6 * LEASE, limit).await.expect("a pass"));
    }
    assert_eq!(dropped, [0, 2, ENDED - 2, 0]);
    let after = scene.records().await;
    assert_eq!(after.len(), before.len());
    for (before, after) in before.into_iter().zip(after) {
        // Only a key under which nothing was done gets the time of the drop, which the next claim tests.
        assert_eq!(
            after,
            state::dropped(&before, after.expires_at).filter(|_| before.id != late).unwrap_or(before)
        );
    }
    assert!(runs(&*store, &key("a", "not done")).await, "nobody has cancelled it");
    let done = key("a", "done");
    assert_eq!(store.cancel_key(&done, RETENTION).await.expect("an answer"), KeyStatus::Expired);
    refuses(&*store, &done, &StoredResponse::expired()).await;
    harness.elapse(RETENTION).await;
    assert!(runs(&*store, &done).await, "after the retention");
}

async fn old_decisions_are_swept(harness: &impl Harness) {
    let (one, other) = (Scene::of(harness, "a").await, Scene::of(harness, "b").await);
    let mut swept = Vec::new();
    for (age, limit) in [(RETENTION, 1000), (Duration::ZERO, 1), (Duration::ZERO, 1000)] {
        swept.push(harness.store().sweep_decisions(age, limit).await.expect("a sweep"));
    }
    assert_eq!(swept, [0, 1, 5]);
    assert_eq!((one.decisions().await, other.decisions().await), (0, 0));
}

async fn erase_takes_one_scope(harness: &impl Harness) {
    let (scene, other, store) =
        (Scene::of(harness, "a").await, Scene::of(harness, "aa").await, harness.store());
    let cancelled = key("a", "missing");
    assert_eq!(store.cancel_key(&cancelled, RETENTION).await.expect("a cancel"), KeyStatus::Cancelled);
    let (scope, before, others) = (cancelled.scope(), scene.records().await, other.records().await);
    let counts = |it: Erased| (it.records, it.decisions, it.open, it.open_names.len());
    let dry_run = store.erase_scope(scope, true).await.expect("a dry run");
    assert!(dry_run.open_names.contains(&key("a", "in doubt").name()), "{dry_run:?}");
    assert_eq!(counts(dry_run), (ENDED, 1, 4, 4));
    assert_eq!((scene.records().await, scene.decisions().await), (before.clone(), 3));

    assert_eq!(counts(store.erase_scope(scope, false).await.expect("an erase")), (ENDED, 1, 4, 4));
    assert_eq!(counts(store.erase_scope(scope, false).await.expect("a repeat")), (0, 0, 4, 4));
    let expected: Vec<_> = before.into_iter().map(|it| state::tombstone(&it).unwrap_or(it)).collect();
    assert_eq!((scene.records().await, scene.decisions().await), (expected, 2));
    assert_eq!((other.records().await, other.decisions().await), (others, 3));
    for name in ["done", "called", "long"] {
        refuses(&*scene.second, &key("a", name), &StoredResponse::expired()).await;
    }
    for name in ["missing", "not done", "settled"] {
        refuses(&*store, &key("a", name), &StoredResponse::cancelled()).await;
    }
    harness.elapse(2 * RETENTION).await;
    store.sweep(1000).await.expect("a sweep");
    assert_eq!(scene.records().await.len(), 4, "only the open operations remain");
}

async fn erase_reaches_every_page(harness: &impl Harness) {
    let (source, store, many) = (MemoryStore::new(), harness.store(), copy::Row::PAGE as u64 + 1);
    for number in 0..many {
        scene::complete(&source, &key("a", &number.to_string()), "done").await;
    }
    copy::run(&source, &*store, |_, _, _| ()).await.expect("a copy");
    for (dry_run, records) in [(true, many), (false, many), (true, 0)] {
        assert_eq!(
            store.erase_scope(key("a", "any").scope(), dry_run).await.expect("an erase").records,
            records
        );
    }
}

async fn copy_keeps_every_state(harness: &impl Harness) {
    let (scene, store, memory) = (Scene::of(harness, "B").await, harness.store(), MemoryStore::new());
    // In the order of bytes, and in no language's.
    for scope in ["a", "\u{e4}", "_", "Z"] {
        assert_eq!(
            store.cancel_key(&key(scope, "k"), RETENTION).await.expect("a cancel"),
            KeyStatus::Cancelled
        );
    }
    let records = scene.records().await;
    let counts = |copied: Vec<copy::Copied>| copied.iter().map(|it| (it.rows, it.added)).collect::<Vec<_>>();
    let all = records.len() as u64 + 4;
    let copied = copy::run(&*store, &memory, |_, _, _| ()).await.expect("a copy");
    assert_eq!(counts(copied), [(all, all), (2, 2), (0, 0), (0, 0)]);
    let copied = copy::run(&*store, &memory, |_, _, _| ()).await.expect("a repeat");
    assert_eq!(counts(copied), [(all, 0), (2, 0), (0, 0), (0, 0)]);

    // The way back, under another scope.
    let moved = |id: &KeyId| key("moved", id.key().as_str());
    let source = MemoryStore::new();
    for record in &records {
        let copied = memory.find(&record.id).await.expect("a read").expect("a copy");
        let decisions = memory.decisions(&record.id).await.expect("a read");
        assert_eq!((&copied, &decisions), (record, &store.decisions(&record.id).await.expect("a read")));
        let record =
            Record { id: moved(&record.id), operation: idem_core::store::OperationId::random(), ..copied };
        let rows =
            [copy::Row::Decisions(record.id.clone(), decisions.clone()), copy::Row::Record(record.into())];
        source
            .import_rows(rows.get(usize::from(decisions.is_empty())..).expect("rows"))
            .await
            .expect("an import");
    }
    // A copy refuses open operations that only the target has.
    let open = records.iter().filter(|it| matches!(it.state, State::InProgress));
    let open: Vec<_> = open.map(|it| copy::Row::Record(it.clone().into())).collect();
    source.import_rows(&open).await.expect("an import");
    let copied = copy::run(&source, &*store, |_, _, _| ()).await.expect("a copy");
    assert_eq!(
        copied.first().map(|it| (it.added, it.only_in_target)),
        Some((all - 4, all - open.len() as u64))
    );
    for Record { id, .. } in &records {
        assert_eq!(scene.find(&moved(id)).await, source.find(&moved(id)).await.expect("a read"));
        assert_eq!(
            store.decisions(&moved(id)).await.expect("a read"),
            store.decisions(id).await.expect("a read")
        );
        assert_eq!(
            store.key_status(&moved(id)).await.expect("a read"),
            store.key_status(id).await.expect("a read")
        );
    }
    assert_eq!(store.stuck(100).await.expect("a list").len(), 6, "three in each scope");
    // The next decision joins the copied ones.
    scene::settle(&*store, &key("moved", "resumed")).await;
    assert_eq!(store.decisions(&key("moved", "resumed")).await.expect("a read").len(), 3);
    let Ok(ClaimOutcome::Claimed(claim)) = store.claim(&request(&key("moved", "abandoned"))).await else {
        panic!("no takeover")
    };
    store.checkpoint(&claim, &point(claim.checkpoint() + 1, "next"), Repeat::Keep).await.expect("it goes on");
}

async fn copy_overwrites_nothing(harness: &impl Harness) {
    let (scene, store, source) = (Scene::of(harness, "b").await, harness.store(), MemoryStore::new());
    let (before, new, other) = (scene.records().await, key("a", "new"), key("b", "done"));
    for id in [&new, &other] {
        scene::complete(&source, id, "other").await;
    }
    let error = copy::run(&source, &*store, |_, _, _| ()).await.expect_err("a conflict");
    assert!(error.kind() == StoreErrorKind::Invalid && error.to_string().contains(&other.name()), "{error}");
    assert_eq!(scene.find(&new).await, None);
    let record = source.find(&other).await.expect("a read").expect("a record");
    store.import_rows(&[copy::Row::Record(record.into())]).await.expect("an import");
    let decisions = store.decisions(&key("b", "resumed")).await.expect("a read");
    store.import_rows(&[copy::Row::Decisions(key("b", "settled"), decisions)]).await.expect("an import");
    assert_eq!((scene.records().await, scene.decisions().await), (before, 3));
}
