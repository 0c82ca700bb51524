//! What the console reads about queued jobs and failing events.

use std::time::{Duration, SystemTime};

use idem_core::{
    admin::{JobFilter, copy::StoredMessage},
    outbox::{Message, MessageId},
};

use super::scene::{
    DAY, HOUR, SLACK, Scene, WEEK, any_topic, assert_about, error_of, event, failure, last_failure, sorted,
    unknown_id,
};

/// Reads all pages, or skips.
async fn list(scene: &Scene, mut filter: JobFilter) -> Option<Vec<StoredMessage>> {
    let search = scene.search()?;
    let mut all = Vec::new();
    loop {
        let page = scene.optional("list_jobs", search.list_jobs(&filter).await)?;
        assert!(page.messages.len() <= filter.limit as usize, "a page has more jobs than its `limit`");
        all.extend(page.messages);
        let Some(next) = page.next else { return Some(all) };
        assert!(next > filter.after, "`next` does not move on");
        filter.after = next;
    }
}

async fn listed(scene: &Scene, filter: JobFilter) -> Vec<MessageId> {
    ids_of(&list(scene, filter).await.expect("the store lists jobs"))
}

async fn has_lists(scene: &Scene) -> bool {
    list(scene, JobFilter::default()).await.is_some()
}

/// Returns the messages in the order of `ids`, or skips.
pub(super) async fn find(scene: &Scene, ids: &[MessageId]) -> Option<Vec<StoredMessage>> {
    let uuids: Vec<_> = ids.iter().map(|id| id.uuid()).collect();
    let mut found = scene.optional("find_messages", scene.search()?.find_messages(&uuids).await)?;
    found.sort_by_key(|it| uuids.iter().position(|id| *id == it.id));
    Some(found)
}

fn ids_of(messages: &[StoredMessage]) -> Vec<MessageId> {
    messages.iter().map(|it| it.id.into()).collect()
}

fn pages(is_dead: bool, limit: u32) -> JobFilter {
    let mut filter = JobFilter::default();
    filter.is_dead = is_dead;
    filter.limit = limit;
    filter
}

/// Returns a job as a later release might queue it.
fn newer_job(topic: &str) -> Message {
    Message::new(topic, "application/vnd.idem.job.v9+cbor", "").expect("a message")
}

pub(super) async fn jobs_list_follows_its_filter(scene: &Scene) {
    if !has_lists(scene).await {
        return;
    }
    let [published, dead, failed, claimed] = scene.add([0, 1, 2, 3].map(|number| scene.job(number))).await;
    let [dead_event, dead_newer] = scene.add([event("idem.job.payout"), newer_job("idem.job.a_b")]).await;
    let claim = scene.hold().await;
    scene.publish(&claim, &[published]).await;
    scene.fail(&claim, &[dead, dead_event, dead_newer].map(|id| last_failure(id, 1))).await;
    scene.fail(&claim, &[failure(failed, 1, HOUR)]).await;
    let [_, due, delayed] = scene.add([event("idem.job.payout"), scene.job(4), scene.delayed(5, WEEK)]).await;
    let topics = ["idem.job.A_B", "idem.job.a.b", "idem.job.a_b.c", "idem.job.a_b"];
    let similar @ [.., exact] = scene.add(topics.map(newer_job)).await;
    let payouts = [failed, claimed, due, delayed];
    for (is_dead, topic, expected) in [
        (false, None, [payouts, similar].concat()),
        (false, Some("idem.job.payout"), payouts.to_vec()),
        (false, Some("idem.job.a_b"), vec![exact]),
        (true, None, vec![dead, dead_newer]),
        (true, Some("idem.job.payout"), vec![dead]),
    ] {
        let mut filter = pages(is_dead, 2);
        filter.topic = topic.map(str::to_owned);
        let found = listed(scene, filter).await;
        assert_eq!(sorted(&found), sorted(&expected), "with `is_dead` {is_dead} and the topic {topic:?}");
    }
}

pub(super) async fn jobs_list_is_ordered_by_time(scene: &Scene) {
    if !has_lists(scene).await {
        return;
    }
    let [a, b, c] = scene.add([0, 1, 2].map(|number| scene.job(number))).await;
    scene.fail(&scene.hold().await, &[(b, 1), (c, 2), (a, 3)].map(|(id, n)| failure(id, 1, n * HOUR))).await;
    for limit in [1, 100] {
        assert_eq!(listed(scene, pages(false, limit)).await, [b, c, a], "the order of `due_at`");
    }
    let (_, now) = scene.search().expect("a search").place().await.expect("a read");
    let mut later = JobFilter::default();
    later.after.0 = now + HOUR + SLACK;
    assert_eq!(listed(scene, later).await, [c, a], "a list begins at any time of the store's clock");

    for (id, weeks) in [(c, 3), (a, 1), (b, 2)] {
        scene.elapse(DAY).await;
        let mut last = last_failure(id, 1);
        last.retry_after = weeks * WEEK;
        scene.fail(&scene.hold().await, &[last]).await;
    }
    for limit in [1, 100] {
        assert_eq!(listed(scene, pages(true, limit)).await, [c, a, b], "the order of `dead_at`");
    }
}

pub(super) async fn jobs_list_pages_have_each_job_once(scene: &Scene) {
    if !has_lists(scene).await {
        return;
    }
    let all = scene.hooks.add(vec![scene.delayed(1, DAY); 150], true).await;
    for is_dead in [false, true] {
        if is_dead {
            scene.elapse(WEEK).await;
            let failures: Vec<_> = all.iter().map(|id| last_failure(*id, 1)).collect();
            scene.fail(&scene.hold().await, &failures).await;
        }
        for limit in [100, 7, 75, 10_000] {
            let found = listed(scene, pages(is_dead, limit)).await;
            let count = found.len();
            assert!(
                sorted(&found) == sorted(&all),
                "pages of {limit} have {count} of 150 jobs, or one twice"
            );
        }
        // The console also goes on from the middle of a page.
        let whole = list(scene, pages(is_dead, 150)).await.expect("a list");
        let (start, rest) = whole.split_at(60);
        let mut filter = pages(is_dead, 150);
        filter.after = start.last().expect("a job").place_in_list();
        assert!(listed(scene, filter).await == ids_of(rest), "a job's time, position and id are no cursor");
    }
}

pub(super) async fn jobs_list_goes_on_behind_events(scene: &Scene) {
    if !has_lists(scene).await {
        return;
    }
    // One job is the last message of the window, and one is the first after it.
    for events in vec![event("t"); JobFilter::WINDOW as usize - 1].chunks(1000) {
        scene.hooks.add(events.to_vec(), true).await;
    }
    let jobs = scene.add_jobs(3).await;
    let found = listed(scene, JobFilter::default()).await;
    assert_eq!(sorted(&found), sorted(&jobs), "the jobs behind `JobFilter::WINDOW` messages");

    let last = scene.add([newer_job("idem.job.last")]).await;
    let mut filter = JobFilter::default();
    filter.topic = Some("idem.job.last".to_owned());
    assert_eq!(listed(scene, filter).await, last, "a page without any match needs a `next` too");
}

pub(super) async fn jobs_are_found_with_their_content(scene: &Scene) {
    let job = scene.job(1).header("tenant", &b"\0\xff"[..]).and_then(|it| it.ordered_by("k"));
    let sent = [job.expect("a message"), event("t"), scene.delayed(2, WEEK)];
    let ids = scene.add(sent.clone()).await;
    let others = scene.add_jobs(150).await;
    let Some(found) = find(scene, &[&[unknown_id()], &ids[..]].concat()).await else { return };
    assert_eq!(ids_of(&found), ids, "the messages that are named and exist");
    for (found, sent) in found.iter().zip(&sent) {
        let names = (&*found.topic, &*found.content_type, found.order_key.as_deref());
        assert_eq!(names, (sent.topic(), sent.content_type(), sent.order_key()), "the names");
        assert!(found.payload == sent.payload(), "the payload of {sent:?} is missing or changed");
        assert!(found.headers == sent.encode_headers(), "the headers of {sent:?} are missing or changed");
    }
    for named in [&others[..], &[]] {
        let found = find(scene, named).await.expect("a read");
        assert!(ids_of(&found) == named, "{} messages are found for {} ids", found.len(), named.len());
    }
}

pub(super) async fn jobs_are_shown_as_they_are(scene: &Scene) {
    let ids = scene.add([0, 1, 2, 3, 4, 5, 6].map(|number| scene.job(number))).await;
    let [_claimed, released, failed, dead, published, retried, again] = ids;
    scene.fail(&scene.hold().await, &ids.map(|id| failure(id, 2, Duration::ZERO))).await;
    scene.elapse(HOUR).await;
    let claim = any_topic();
    scene.claim(&claim).await;
    scene.release(&claim, &[released]).await;
    scene
        .fail(&claim, &[failure(failed, 4, 3 * HOUR), last_failure(dead, 5), last_failure(retried, 5)])
        .await;
    scene.publish(&claim, &[published, again]).await;
    scene.outbox.retry_dead_letters(&[retried]).await.expect("a write");
    scene.outbox.emit_again(&[again]).await.expect("a write");

    let Some(found) = find(scene, &ids).await else { return };
    assert_eq!(ids_of(&found), ids, "messages are found in every state");
    let (_, now) = scene.search().expect("a search").place().await.expect("a read");
    // Each state has its tries, whether it has an error, and the hours from adding until it is due.
    let expected = [
        ("claimed", 3, true, Some(2)),
        ("released", 2, true, Some(1)),
        ("failed", 4, true, Some(4)),
        ("dead", 5, true, None),
        ("published", 3, false, None),
        ("retried", 0, false, Some(1)),
        ("emitted again", 0, false, Some(1)),
    ];
    for (message, (state, tries, has_error, due)) in found.iter().zip(expected) {
        let rule = |field: &str| format!("`{field}` of a message that is {state}");
        let check_time = |field: &str, time: Option<SystemTime>, hours: Option<u32>| {
            assert_eq!(time.is_some(), hours.is_some(), "{} is set", rule(field));
            let since_adding = time.and_then(|it| it.duration_since(message.created_at).ok());
            assert_about(since_adding.unwrap_or_default(), hours.unwrap_or_default() * HOUR, &rule(field));
        };
        assert_eq!(message.tries, tries, "{}", rule("tries"));
        assert_eq!(message.error, has_error.then(|| error_of(message.id.into())), "{}", rule("error"));
        assert_eq!(message.token, (state == "claimed").then_some(claim.token), "{}", rule("token"));
        check_time("created_at", Some(now), Some(1));
        check_time("due_at", due.map(|_| message.due_at), due);
        check_time("dead_at", message.dead_at, (state == "dead").then_some(1));
        check_time("published_at", message.published_at, (state == "published").then_some(1));
        check_time("expires_at", message.expires_at, (state == "published").then_some(25));
    }
    assert_listed_as_found(scene).await;
}

pub(super) async fn jobs_failing_events_are_listed(scene: &Scene) {
    let [older, dead, published, job] = scene.add([event("t"), event("t"), event("t"), scene.job(1)]).await;
    scene.elapse(HOUR).await;
    let [newer] = scene.add([event("other")]).await;
    let claim = scene.hold().await;
    scene.publish(&claim, &[published]).await;
    // While a broker is down, a failure counts no try.
    let failures =
        [failure(older, 0, DAY), failure(newer, 1, HOUR), failure(job, 1, HOUR), last_failure(dead, 1)];
    scene.fail(&claim, &failures).await;
    scene.add([event("untried")]).await;

    let Some(search) = scene.search() else { return };
    let Some(found) = scene.optional("failing_events", search.failing_events(100).await) else { return };
    assert_eq!(ids_of(&found), [older, newer], "the failing events, the oldest first");
    for (found, topic) in found.iter().zip(["t", "other"]) {
        assert_eq!(
            (&*found.topic, &found.error),
            (topic, &Some(error_of(found.id.into()))),
            "topic and error"
        );
        assert!(found.payload.is_empty() && found.headers.is_empty(), "a list has headers or payloads");
    }
    let first = search.failing_events(1).await.expect("a read");
    assert_eq!(ids_of(&first), [older], "the failing events within a `limit` of 1");
}

/// Checks that each listed job has the fields that `find_messages` gives it, and no content.
pub(super) async fn assert_listed_as_found(scene: &Scene) {
    for is_dead in [false, true] {
        let Some(listed) = list(scene, pages(is_dead, 100)).await else { return };
        let Some(mut found) = find(scene, &ids_of(&listed)).await else { return };
        let has_content = listed.iter().any(|it| !it.payload.is_empty() || !it.headers.is_empty());
        assert!(!has_content, "a list has headers or payloads");
        for message in &mut found {
            message.headers.clear();
            message.payload.clear();
        }
        assert_eq!(listed, found, "`list_jobs` and `find_messages` differ in a field");
    }
}
