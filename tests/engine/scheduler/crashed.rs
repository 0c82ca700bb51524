//! Jobs whose last runs never returned wait for each other.

use idem::outbox::{MessageId, OutboxStore as _};
use tokio::time::{sleep, timeout};

use crate::fixture::{Fixture, HOUR, MILLISECOND, SECOND};

/// Queues payouts, whose first runs never return. Their relay is dropped, and all leases end.
async fn crash(fixture: &Fixture, count: u32) -> Vec<MessageId> {
    let hanging = fixture.job("payout", 1000 * HOUR);
    let ids = fixture.queue(&hanging, count);
    timeout(SECOND, fixture.relay().job(&hanging).concurrency(ids.len()).pass()).await.unwrap_err();
    assert_eq!(fixture.started().len(), ids.len());
    // After `max_execution`, the runs no longer renew their leases.
    sleep(HOUR).await;
    fixture.age(HOUR);
    ids
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_times_out_costs_no_try_and_is_followed_by_a_pause() {
    for skips_dead_letters in [false, true] {
        let fixture = Fixture::new();
        let ids = crash(&fixture, 2).await;
        let relay = fixture.relay().job(&fixture.job("payout", 6 * SECOND)).max_tries(2);
        let relay = if skips_dead_letters { relay.skip_dead_letters() } else { relay };
        let report = relay.pass().await.unwrap();
        assert_eq!((report.claimed, report.published, report.dead), (2, 1, 0));
        assert_eq!(fixture.outbox.tries(ids[1]), Some(1));
        sleep(6 * SECOND).await;
        assert_eq!(relay.pass().await.unwrap().claimed, 0);
        sleep(6 * SECOND).await;
        assert_eq!(relay.pass().await.unwrap().published, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn many_crashed_jobs_all_end_with_their_last_try_even_if_the_relay_has_a_short_timeout() {
    for within in [10 * SECOND, 2 * SECOND] {
        let fixture = Fixture::new();
        let ids = crash(&fixture, 64).await;
        let job = fixture.job("payout", 900 * MILLISECOND);
        let _worker = fixture.spawn(fixture.relay().job(&job).max_tries(2).within(within));
        sleep(10 * SECOND).await;
        assert!(fixture.started().len() <= 64 + 12, "they run one at a time");
        sleep(120 * SECOND).await;
        assert_eq!(
            (fixture.outbox.outbox_depth().await.unwrap().waiting, fixture.started().len()),
            (0, 2 * 64)
        );
        assert!(ids.iter().all(|id| fixture.outbox.tries(*id) == Some(2)));
    }
}
