//! The runbook's steps stop one account and its queued payouts, and those of no other.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem::{BoxError, Fingerprint, JobName, KeyId, Operation, Policy, Scope, StoredResponse, outbox::Relay};
use idem_test_kit::name_of;

use super::{
    block, paste,
    restoring::{PAYOUT, pay_out},
    tutorial::{Mode, Tutorial},
};

const PAGE: &str = include_str!("../../../../docs/guides/alerts.md");
const HELP: &str = include_str!("../../../src/help/jobs.txt");
const NOTICE: JobName<()> = JobName::new("notice");

/// Returns the runbook's script that has these words, and asserts that `idem jobs --help` has the same.
fn step(words: &str) -> &'static str {
    let (_, section) = PAGE.split_once("# Stop this account\n").expect("the heading");
    let mut blocks = section.split("```").filter_map(|code| code.strip_prefix("sh\n"));
    let script = blocks.find(|code| code.contains(words)).expect("a script");
    let in_one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(in_one_line(HELP).contains(&in_one_line(script)), "the help has another script than {script}");
    script
}

/// A request of the account queues a payout, and a job that pays nothing.
#[expect(clippy::disallowed_methods, reason = "a delayed job needs a time of day")]
async fn queue(service: &Tutorial, account: &str, key: &'static str, delay: Duration) {
    let store = service.store.clone();
    let payout = PAYOUT.job(&service.engine, Arc::clone(&service.bank), pay_out);
    let work = async move |op: Operation| {
        let mut tx = store.begin(op).await?;
        tx.emit(name_of(&payout).message_at(key, (), SystemTime::now() + delay)?).await?;
        tx.emit(NOTICE.message(key, ())?).await?;
        Ok::<_, BoxError>(tx.complete(StoredResponse::json(202, &())?).await?)
    };
    let id = KeyId::new(Scope::new(account).expect("a scope"), format!("for-{key}").parse().expect("a key"));
    drop(
        service
            .engine
            .run(id, Fingerprint::of(key).finish(), &Policy::default(), work)
            .await
            .expect("queued"),
    );
}

async fn run_payouts(service: &Tutorial) {
    let job = PAYOUT.job(&service.engine, Arc::clone(&service.bank), pay_out);
    Relay::without_publisher(service.store.clone()).job(&job).pass().await.expect("a pass");
}

#[tokio::test]
async fn no_payout_of_the_stopped_account_is_made_and_each_other_job_stays() {
    let folder = tempfile::tempdir().unwrap();
    let run = async |lines: &str| paste(folder.path(), lines).await;
    let service = Tutorial::start(folder.path(), Arc::default(), |engine| engine).await;
    service.bank.set(Mode::Refuses);
    queue(&service, "acct_1", "begun", Duration::ZERO).await;
    run_payouts(&service).await;
    service.bank.set(Mode::Works);
    queue(&service, "acct_1", "due", Duration::ZERO).await;
    queue(&service, "acct_1", "later", Duration::from_hours(1)).await;
    queue(&service, "acct_2", "honest", Duration::ZERO).await;

    let stopped = run(&format!("{} --yes", block(PAGE, "Stop this account", "sh").trim_end())).await;
    assert!(stopped.text.contains("at least 6 unpublished messages"), "{stopped:?}");
    let listed = run(step("idem list")).await;
    assert_eq!(["payout", "notice"].map(|job| listed.text.matches(job).count()), [3, 3], "{listed:?}");
    // Two people may do this at once, and one may begin again.
    tokio::join!(run(step("idem jobs cancel")), run(step("idem jobs cancel")));
    assert_eq!(run(step("idem list")).await.text.matches("payout").count(), 1, "only the one that has begun");

    service.store.__elapse(Duration::from_hours(3)).await.unwrap();
    run_payouts(&service).await;
    assert_eq!(service.bank.keys("/payouts"), ["honest"]);
    assert_eq!(
        service.count("SELECT 1 FROM idempotency_key_outbox WHERE topic = 'idem.job.notice'").await,
        4
    );
    assert!(run("idem").await.text.contains("1 stopped"));
}
