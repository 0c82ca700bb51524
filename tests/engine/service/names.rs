//! A name stores what a job of that name stores, and keeps its keys beyond its longest delay.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::extract::State;
use idem::{prelude::*, testing::Harness as _};

use crate::club::{Club, RENEWAL, days, in_days, renew, status};

fn by_hand(club: &Club) -> Job<String, ()> {
    let own = club.clone();
    Job::new(&club.engine, "renewal", async move |op, member| renew(op, own, member).await)
}

fn by_name(club: &Club) -> Job<String, ()> {
    RENEWAL.job(&club.engine, club.clone(), renew)
}

/// However slow a test is, this relay waits for its jobs.
fn relay(club: &Club) -> Relay {
    Relay::without_publisher(club.store.clone()).lease(Duration::from_hours(1)).within(Duration::MAX)
}

#[tokio::test]
async fn a_name_that_is_known_only_at_run_time_queues_its_job() {
    let club = Club::open().await;
    for country in ["de", "fr"] {
        let name = JobName::new(format!("renewal in {country}").leak());
        club.emit(name.message(1, format!("ann in {country}")).unwrap()).await;
        let relay = relay(&club).job(&name.job(&club.engine, club.clone(), renew));
        assert_eq!(relay.pass().await.unwrap().published, 1);
    }
    assert_eq!(club.booked().await, ["ann in de", "ann in fr"]);
    assert_eq!(RENEWAL.message("", String::new()).unwrap_err().field(), "key");
}

#[tokio::test]
async fn a_job_from_a_name_and_one_by_hand_resume_each_other_under_one_provider_key() {
    for jobs in [[by_hand, by_name], [by_name, by_hand]] {
        let club = Club::open().await;
        let [first, second] = jobs.map(|job| job(&club));
        club.lose_next_reply();
        first.run(("Zoë", 1), "ann".to_owned()).await.unwrap_err();
        second.run(("Zoë", 1), "ann".to_owned()).await.unwrap();
        assert_eq!(club.calls(), [2]);
        assert_eq!(club.booked().await, ["ann"]);
    }
}

#[test]
fn a_time_beyond_the_declared_delay_is_refused_with_the_name_and_both_spans() {
    assert!(RENEWAL.message_at(1, String::new(), in_days(399)).is_ok());
    let time = in_days(412) + Duration::from_hours(13);
    let text = RENEWAL.message_at(1, String::new(), time).unwrap_err().to_string();
    assert!(
        text.starts_with("time must be at most 400 days away for the job `renewal`, but is 412.5"),
        "{text}"
    );
    assert!(text.contains("raise the `longest_delay`"), "{text}");
}

#[tokio::test]
async fn a_job_that_was_cancelled_or_ran_early_does_not_pay_after_400_days() {
    let short = || Policy::default().retention(days(1));
    for name in [RENEWAL, RENEWAL.policy(short)] {
        let club = Club::open().await;
        let job = name.job(&club.engine, club.clone(), renew);
        let changed = job.clone().policy(short());
        for key in ["by name", "by job", "by changed job", "early", "early and changed", "on time"] {
            let time = in_days(400) - Duration::from_mins(1);
            club.emit(name.message_at(key, key.to_owned(), time).unwrap()).await;
        }
        assert_eq!(name.cancel(&club.engine, "by name").await.unwrap(), KeyStatus::Cancelled);
        assert_eq!(job.cancel("by job").await.unwrap(), KeyStatus::Cancelled);
        assert_eq!(changed.cancel("by changed job").await.unwrap(), KeyStatus::Cancelled);
        job.run("early", "early".to_owned()).await.unwrap();
        changed.run("early and changed", "early and changed".to_owned()).await.unwrap();

        let relay = relay(&club).job(&job);
        let worker = Worker::new(&club.store).keep_answers(days(1));
        for (span, ended) in [(399, 0), (1, 6)] {
            club.harness.elapse(days(span)).await;
            worker.pass().await.unwrap();
            assert_eq!(relay.pass().await.unwrap().published, ended);
        }
        assert_eq!(club.calls(), [1, 1, 1]);
        assert_eq!(club.booked().await, ["early", "early and changed", "on time"]);
    }
}

#[tokio::test]
async fn a_cancellation_lasts_for_the_retention_plus_the_delay_and_a_repeat_does_not_extend_it() {
    let club = Club::open().await;
    let id = by_name(&club).id("ann").unwrap();
    assert_eq!(RENEWAL.cancel(&club.engine, "ann").await.unwrap(), KeyStatus::Cancelled);
    club.harness.elapse(days(429)).await;
    assert_eq!(club.engine.status(&id).await.unwrap(), KeyStatus::Cancelled);
    assert_eq!(RENEWAL.cancel(&club.engine, "ann").await.unwrap(), KeyStatus::Cancelled);
    club.harness.elapse(days(2)).await;
    by_name(&club).run("ann", "ann".to_owned()).await.unwrap();
    assert_eq!(club.calls(), [1]);
}

#[tokio::test]
async fn a_handler_runs_one_job_and_cancels_another() {
    async fn pay_now(op: Operation, State(club): State<Club>) -> Result<Reply, Problem> {
        let renewal = RENEWAL.job(&club.engine, club.clone(), renew);
        renewal.run("first", "first".to_owned()).await?;
        assert_eq!(RENEWAL.cancel(&club.engine, "second").await?, KeyStatus::Cancelled);
        Ok(op.complete(StoredResponse::new(200, "")?).await?.into())
    }
    let club = Club::open().await;
    let mut service = club.service();
    let app = club.signed_in(service.route("POST /now", club.idem().resumable(pay_now)));
    let running = service.start();
    assert_eq!(status(&app, "POST /now").await, 200);

    running.job(RENEWAL).run("first", "first".to_owned()).await.unwrap();
    assert_matches!(running.job(RENEWAL).run("second", String::new()).await, Err(JobError::Cancelled));
    assert_eq!(club.calls(), [1]);
}

#[tokio::test]
async fn a_relay_keeps_the_concurrency_of_a_name() {
    const MAIL: JobName<u32> = JobName::new("mail").concurrency(2);
    let club = Club::open().await;
    for number in 0..10 {
        club.emit(MAIL.message(number, number).unwrap()).await;
    }
    let begun = Arc::new(AtomicUsize::new(0));
    let hanging = MAIL.job(&club.engine, Arc::clone(&begun), async |_, begun: Arc<AtomicUsize>, _| {
        begun.fetch_add(1, Ordering::SeqCst);
        std::future::pending().await
    });
    // The runs keep their permits after the relay has stopped waiting for them.
    relay(&club).within(Duration::from_millis(50)).job(&hanging).pass().await.unwrap();
    crate::club::until(async || begun.load(Ordering::SeqCst) >= 2).await;
    let untried = sqlx::query_scalar::<_, u32>("SELECT count(*) FROM idempotency_key_outbox WHERE tries = 0");
    assert_eq!(untried.fetch_one(club.store.pool()).await.unwrap(), 8);
}

#[test]
fn a_short_longest_delay_is_not_given_in_days() {
    for (longest, words) in [(3600, "1 hour away"), (90, "90 seconds away"), (86_400, "1 day away")] {
        let name = JobName::<()>::new("reminder").longest_delay(Duration::from_secs(longest));
        let text = name.message_at(1, (), in_days(2)).unwrap_err().to_string();
        assert!(text.starts_with(&format!("time must be at most {words}")), "{text}");
    }
}
