//! A whole database, or one damaged row, comes back from a backup that lacks later calls.

use std::{fs, sync::Arc};

use axum::{Extension, Router, http::Request, routing::post};
use idem::{BoxError, Effect, Engine, Fault, Idempotency, JobName, Operation, outbox::Relay};
use tower::ServiceExt as _;

use super::{
    block, paste,
    tutorial::{Bank, Mode, Tutorial},
    version,
};
use crate::World;

const PAGE: &str = include_str!("../../../../docs/guides/backup.md");

pub(super) const PAYOUT: JobName<()> = JobName::new("payout");

/// Its first effect keeps the operation open if the bank refuses.
pub(super) async fn pay_out(mut op: Operation, bank: Arc<Bank>, (): ()) -> Result<(), BoxError> {
    let key = op.id().key().as_str().to_owned();
    op.effect("quote", Effect::at_most_once(), async |_| Ok(())).await?;
    let call = async |_| bank.call("/payouts", &key).map(drop).map_err(|_| Fault::not_done("refused"));
    Ok(op.effect("payout", Effect::at_most_once(), call).await?)
}

pub(super) fn restore_commands() -> &'static str {
    PAGE.split("```").filter_map(|code| code.strip_prefix("sh\n")).nth(1).expect("the second block")
}

async fn run_jobs(service: &Tutorial) {
    let job = PAYOUT.job(&service.engine, Arc::clone(&service.bank), pay_out);
    Relay::without_publisher(service.store.clone()).job(&job).pass().await.expect("a pass");
}

#[tokio::test]
async fn a_restored_service_repeats_no_charge_no_open_refund_and_no_job() {
    let folder = tempfile::tempdir().unwrap();
    let service = Tutorial::with_a_payment(folder.path()).await;
    service.bank.set(Mode::Refuses);
    assert_eq!(service.refund("refund-1").await, 503);
    let mut tx = service.store.pool().begin().await.unwrap();
    service.store.outbox().add(&mut tx, PAYOUT.message("payout-1", ()).unwrap()).await.unwrap();
    service.store.commit(tx).await.unwrap();
    assert_eq!(paste(folder.path(), block(PAGE, "Backup and restore", "sh")).await.code, 0);

    service.bank.set(Mode::Works);
    assert_eq!(service.refund("refund-1").await, 201);
    assert_eq!(service.pay("pay-1", "o1").await, 201);
    run_jobs(&service).await;
    let backup = folder.path().join("backup.db");
    let folder = tempfile::tempdir().unwrap();
    fs::copy(backup, folder.path().join("backup.db")).unwrap();
    let bank = service.stop_into(folder.path()).await;

    for lines in [restore_commands(), "idem jobs cancel payout-1 --yes"] {
        let said = paste(folder.path(), lines).await;
        assert_eq!(said.code, 0, "{said:?}");
    }
    let one = Tutorial::start(folder.path(), Arc::clone(&bank), Engine::after_restore).await;
    let other = Tutorial::start(folder.path(), Arc::clone(&bank), Engine::after_restore).await;
    assert_eq!(one.count("SELECT 1 FROM payments").await, 1);
    tokio::join!(one.pay("pay-1", "o1"), other.pay("pay-1", "o1"), run_jobs(&one), run_jobs(&other));
    tokio::join!(one.refund("refund-1"), other.refund("refund-1"));
    assert_eq!(["/charges", "/refunds", "/payouts"].map(|path| bank.keys(path).len()), [2, 1, 1]);
    assert_eq!(one.count("SELECT 1 FROM payments").await, 2);
    one.wait().await;
    assert_eq!(paste(folder.path(), "idem --check").await.code, 5, "the refund waits for a finding");
}

#[tokio::test]
async fn with_the_pages_settings_a_lost_refund_is_made_again_only_for_a_client_that_counts_no_attempts() {
    #[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Account(String);

    let world = World::new().await;
    let store = world.store.clone();
    let engine = Engine::new(store).after_restore();
    let idem = Idempotency::for_account::<Account>(engine).doubt_unseen();
    for line in block(PAGE, "Tell idem about the restore", "rust,ignore").lines() {
        assert!(include_str!("restoring.rs").contains(line), "{line} is not compiled");
    }

    let bank = Arc::<Bank>::default();
    let shared = Arc::clone(&bank);
    let refund = async move || shared.call("/refunds", "again");
    let router = Router::new().route("/refunds", post(idem.at_most_once(refund)));
    let router = router.layer(Extension(Account("acct_1".to_owned())));
    for (key, attempt, status, refunds) in [("refund-1", Some("2"), 409, 0), ("refund-2", None, 200, 1)] {
        let mut request = Request::post("/refunds").header("idempotency-key", key);
        if let Some(attempt) = attempt {
            request = request.header("idempotency-attempt", attempt);
        }
        let response = router.clone().oneshot(request.body(String::new()).unwrap()).await.unwrap();
        assert_eq!((response.status().as_u16(), bank.keys("/refunds").len()), (status, refunds));
    }
}

#[tokio::test]
async fn a_restore_that_cannot_set_the_old_files_aside_overwrites_nothing() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("old")).unwrap();
    fs::write(folder.path().join("shop.db"), "the newest keys").unwrap();
    fs::write(folder.path().join("backup.db"), "older keys").unwrap();
    assert_ne!(paste(folder.path(), restore_commands()).await.code, 0);
    assert_eq!(fs::read_to_string(folder.path().join("shop.db")).unwrap(), "the newest keys");
}

#[tokio::test]
async fn a_row_from_a_backup_pays_again_unless_it_is_completed_or_answered() {
    const TAKE_FROM_BACKUP: &str = "DELETE FROM idempotency_key;
        INSERT INTO idempotency_key SELECT * FROM backup;
        UPDATE idempotency_key SET is_late = true WHERE status = 'in_progress'";
    for (before_backup, is_answered, payouts) in
        [(Mode::Works, false, 1), (Mode::Refuses, true, 1), (Mode::Refuses, false, 2)]
    {
        let world = World::new().await;
        let bank = Arc::<Bank>::default();
        let job = PAYOUT.job(&Engine::new(world.store.clone()), Arc::clone(&bank), pay_out);
        bank.set(before_backup);
        assert_eq!(job.run("payout-1", ()).await.is_ok(), before_backup == Mode::Works);
        sqlx::raw_sql("CREATE TABLE backup AS TABLE idempotency_key").execute(&world.pool).await.unwrap();
        bank.set(Mode::Works);
        job.run("payout-1", ()).await.unwrap();

        sqlx::raw_sql(TAKE_FROM_BACKUP).execute(&world.pool).await.unwrap();
        world.elapse(2).await;
        if is_answered {
            let shown = world.idem(&["show", "payout-1"]).await;
            let said =
                world.idem(&["answer", version(&shown), "200", "--body=null", "--why=paid", "--yes"]).await;
            assert_eq!(said.code, 0, "{said:?}");
        }
        let (one, other) = tokio::join!(job.run("payout-1", ()), job.run("payout-1", ()));
        one.or(other).unwrap();
        assert_eq!(bank.keys("/payouts").len(), payouts);
    }
}
