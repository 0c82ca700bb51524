//! With `first_effect_with_claim`, a claim commits the start record of a keyed first effect.

use std::{
    collections::BTreeSet,
    env, fs,
    io::Write as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use idem_conformance::Harness as _;
use idem_core::{
    BoxError, Effect, Engine, Fingerprint, KeyStore, Operation, Policy,
    admin::Admin as _,
    encryption::Keyring,
    engine::{Answer, Completed, RunError},
    error::{StoreError, StoreErrorKind},
    store::RepeatUntil,
};
use idem_sqlite::{Settings, SqliteStore};
use idem_test_helpers::Hooked;

use crate::{
    kills::{kill_at, ledger, stopping},
    rig::{HOUR, ORDER, Rig, answer, id, inherited_with},
    syncs::WATCH,
    watched::Watched,
};

const KEYED: Effect = Effect::keyed(HOUR.saturating_mul(6));

fn settings() -> Settings {
    Settings::new().first_effect_with_claim()
}

/// Returns a rig whose own store lacks the setting, and a store that has it.
async fn stores() -> (Rig, SqliteStore) {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    let store = SqliteStore::with(rig.harness.url().parse().unwrap(), settings()).await.unwrap();
    (rig, store)
}

/// Returns the checkpoint of each write of the record, and whether its commit was synced.
async fn commits(rig: &Rig) -> Vec<(u8, bool)> {
    let commits = sqlx::query_as("SELECT checkpoint, is_synced FROM commits ORDER BY rowid");
    commits.fetch_all(rig.store.pool()).await.unwrap()
}

fn provider_keys(rig: &Rig) -> Vec<String> {
    fs::read_to_string(ledger(&rig.store)).unwrap_or_default().lines().map(str::to_owned).collect()
}

async fn charge(mut op: Operation, store: SqliteStore, effect: Effect) -> Result<Completed, BoxError> {
    let mut ledger = fs::File::options().create(true).append(true).open(ledger(&store))?;
    op.effect("charge", effect, async |key| Ok(ledger.write_all(format!("{key}\n").as_bytes())?)).await?;
    let mut tx = store.begin(op).await?;
    sqlx::query(ORDER).execute(&mut *tx).await?;
    Ok(tx.complete(answer()).await?)
}

/// Runs work that names this effect as its first.
async fn run<F>(
    store: impl KeyStore,
    first: (&'static str, Effect),
    work: impl FnOnce(Operation) -> F + Send + 'static,
) -> Result<Answer, RunError<BoxError>>
where
    F: Future<Output = Result<Completed, BoxError>> + Send + 'static,
{
    let engine = Engine::new(store);
    let prepared = engine.prepare(id("k"), Fingerprint::of("test").finish(), &Policy::default());
    prepared.first_effect(first.0, first.1).run(work).await
}

async fn buy(keys: impl KeyStore, store: &SqliteStore, effect: Effect) -> Answer {
    let store = store.clone();
    run(keys, ("charge", effect), move |op| charge(op, store, effect)).await.unwrap()
}

/// The claim, the result and the response. The engine skips the numbers that it has reserved.
const WITH_THE_CLAIM: [(u8, bool); 3] = [(1, true), (4, false), (4, true)];

#[tokio::test]
async fn a_keyed_charge_waits_for_the_disk_twice() {
    let (rig, store) = stores().await;
    assert!(matches!(buy(store.clone(), &store, KEYED).await, Answer::Executed(_)));
    assert_eq!(commits(&rig).await, WITH_THE_CLAIM);
}

#[tokio::test]
async fn without_the_setting_the_start_record_keeps_its_commit() {
    let (rig, _) = stores().await;
    assert!(matches!(buy(rig.store.clone(), &rig.store, KEYED).await, Answer::Executed(_)));
    assert_eq!(commits(&rig).await, [(0, true), (1, true), (2, false), (2, true)]);
}

#[tokio::test]
async fn an_effect_that_runs_at_most_once_keeps_its_commit() {
    let (rig, store) = stores().await;
    assert!(matches!(buy(store.clone(), &store, Effect::at_most_once()).await, Answer::Executed(_)));
    assert_eq!(commits(&rig).await, [(0, true), (1, true), (2, true), (2, true)]);
}

#[tokio::test]
async fn a_claim_whose_reply_was_lost_finds_its_start_record() {
    let (rig, store) = stores().await;
    let has_lost = AtomicBool::new(false);
    let lose_first_reply = move |write: &str, is_done| {
        if is_done && !has_lost.swap(true, Ordering::Relaxed) {
            assert_eq!(write, "claim");
            return Err(StoreError::new(StoreErrorKind::Unknown, "claim"));
        }
        Ok(())
    };
    let keys = Hooked(Watched(store.clone(), Arc::new(lose_first_reply)));
    assert!(matches!(buy(keys, &store, KEYED).await, Answer::Executed(_)));
    assert_eq!(commits(&rig).await, [(1, true), (1, true), (4, false), (4, true)]);
    assert_eq!(provider_keys(&rig).len(), 1);
}

#[tokio::test]
async fn a_refusal_withdraws_the_start_record() {
    let (rig, store) = stores().await;
    let refuse = async |op: Operation| Ok(op.complete(answer()).await?);
    assert!(matches!(run(store.clone(), ("charge", KEYED), refuse).await, Ok(Answer::Executed(_))));
    assert_eq!(commits(&rig).await, [(1, true), (2, true), (2, true)]);
    let record = store.find(&id("k")).await.unwrap().unwrap();
    assert_eq!(record.repeat_until, RepeatUntil::Always);
    assert!(!String::from_utf8_lossy(record.point.unwrap().data()).contains("charge"));
}

#[tokio::test]
async fn work_that_fails_before_its_effect_frees_the_key() {
    let (rig, store) = stores().await;
    let fail = async |_: Operation| Err::<Completed, BoxError>("no such cart".into());
    assert!(matches!(run(store.clone(), ("charge", KEYED), fail).await, Err(RunError::Work(_))));
    assert_eq!(commits(&rig).await[0], (1, true));
    // Longer than the effect's window, which would put an open effect in doubt.
    rig.harness.elapse(7 * HOUR).await;
    assert!(matches!(buy(store.clone(), &store, KEYED).await, Answer::Executed(_)));
    assert_eq!(provider_keys(&rig).len(), 1);
}

#[tokio::test]
async fn the_start_record_of_the_claim_is_sealed() {
    let (rig, store) = stores().await;
    let store = store.__with_keyring(Keyring::new(&[7; 32]).unwrap());
    rig.sql(
        "CREATE TABLE first (data BLOB);
         CREATE TRIGGER first AFTER INSERT ON idempotency_key BEGIN INSERT INTO first VALUES (new.recovery_data); END",
    )
    .await;
    assert!(matches!(buy(store.clone(), &store, KEYED).await, Answer::Executed(_)));
    assert_eq!(commits(&rig).await, WITH_THE_CLAIM);
    assert_eq!(
        rig.count("first WHERE length(data) > 0 AND NOT instr(data, CAST('charge' AS BLOB))").await,
        1
    );
}

#[tokio::test]
#[ignore = "a process that another test kills"]
async fn buyer() {
    let settings = if env::var_os("IDEM_TEST_DEFAULTS").is_some() { Settings::new() } else { settings() };
    let store = inherited_with(settings).await;
    drop(buy(stopping(&store), &store, KEYED).await);
}

/// Kills a buyer at each write, and lets a store with the other setting take over. Returns the number of points.
async fn kill_and_take_over(buyer_has_setting: bool) -> usize {
    let mut points = 0;
    loop {
        let (rig, with_setting) = stores().await;
        let mut buyer = rig.process("first_effect::buyer");
        if !buyer_has_setting {
            buyer.env("IDEM_TEST_DEFAULTS", "1");
        }
        let Some(point) = kill_at(&mut buyer, points).await else { return points };
        let claim = commits(&rig).await.first().copied();
        assert_eq!(claim, (points > 0).then_some((u8::from(buyer_has_setting), true)), "{point}");
        rig.harness.elapse(HOUR).await;
        let heir = if buyer_has_setting { &rig.store } else { &with_setting };
        let retry = buy(heir.clone(), heir, KEYED).await;
        assert!(matches!(retry, Answer::Executed(it) | Answer::Replayed(it) if it == answer()), "{point}");
        let charges = BTreeSet::from_iter(provider_keys(&rig)).len();
        assert_eq!((charges, rig.count("orders").await), (1, 1), "{point}");
        points += 1;
    }
}

#[tokio::test]
async fn a_store_without_the_setting_resumes_after_a_kill_at_any_write() {
    assert_eq!(kill_and_take_over(true).await, 6, "before and after claim, result and response");
}

#[tokio::test]
async fn a_store_with_the_setting_resumes_after_a_kill_at_any_write() {
    assert_eq!(kill_and_take_over(false).await, 8);
}

#[tokio::test]
async fn a_kill_after_the_claim_ends_in_doubt_once_the_window_has_passed() {
    let (rig, store) = stores().await;
    assert_eq!(kill_at(&mut rig.process("first_effect::buyer"), 1).await.unwrap(), "at claim true");
    assert_eq!(commits(&rig).await, [(1, true)]);
    rig.harness.elapse(7 * HOUR).await;
    assert!(matches!(buy(store.clone(), &store, KEYED).await, Answer::InDoubt { .. }));
    assert!(provider_keys(&rig).is_empty());
}
