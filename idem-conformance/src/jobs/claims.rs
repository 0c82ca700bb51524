//! Which messages a claim takes.

use std::time::Duration;

use futures_util::future::join_all;
use idem_core::outbox::{BatchRequest, Cursor};

use super::scene::{
    DAY, HOUR, SLACK, Scene, any_topic, event, failure, ids, last_failure, only, ordered, sorted, tries,
};

/// The first topic equals each of the others under a collation, as a pattern or as a prefix.
const SIMILAR_TOPICS: [&str; 6] = ["a_e", "A_E", "a.e", "a_\u{e9}", "a_e.f", "a"];
/// A list that is joined without escaping falls apart at this topic.
const ODD_TOPIC: &str = "a,'\"%\\";

fn without(topics: &[&str]) -> BatchRequest {
    let mut request = BatchRequest::new(1, HOUR);
    request.paused_topics = topics.iter().map(ToString::to_string).collect();
    request
}

pub(super) async fn jobs_claim_takes_the_longest_due(scene: &Scene) {
    let [fourth, second, released] = scene.add([0, 1, 2].map(|number| scene.job(number))).await;
    let claim = scene.hold().await;
    scene.fail(&claim, &[failure(fourth, 1, 3 * SLACK), failure(second, 9, SLACK)]).await;
    let [first] = scene.add([event("z")]).await;
    scene.elapse(2 * SLACK).await;
    let [third] = scene.add([event("a")]).await;
    scene.elapse(2 * SLACK).await;
    scene.release(&claim, &[released]).await;
    let order = scene.drain(&BatchRequest::new(1, HOUR)).await;
    assert_eq!(order, [first, second, third, fourth, released], "claims do not follow the due times");
}

pub(super) async fn jobs_claim_holds_for_its_lease(scene: &Scene) {
    let [id] = scene.add([scene.job(1)]).await;
    scene.elapse(DAY).await;
    for (before, lease) in [(0, HOUR), (1, HOUR / 6), (2, HOUR / 2), (3, HOUR)] {
        let claimed = scene.claim(&BatchRequest::new(1, lease)).await;
        assert_eq!(tries(&claimed), [(id, before)], "a due message comes with its tries before this claim");
        scene.elapse(lease.saturating_sub(SLACK)).await;
        scene.drains(&any_topic(), &[], "a message is claimed during its lease").await;
        scene.elapse(SLACK).await;
    }
}

pub(super) async fn jobs_claims_share_nothing(scene: &Scene) {
    let added = scene.add_jobs(40).await;
    let relays = (0..4).map(|_| async {
        let request = BatchRequest::new(3, HOUR);
        let claimed = ids(&scene.claim(&request).await);
        (request, claimed)
    });
    let claims = join_all(relays).await;
    let mut all = ids(&scene.claim(&any_topic()).await);
    all.extend(claims.iter().flat_map(|(_, claimed)| claimed));
    assert!(sorted(&all) == sorted(&added), "of 40 jobs, {} are claimed, or not each once", all.len());
    for (request, claimed) in claims.iter().filter(|(_, claimed)| !claimed.is_empty()) {
        scene.publish(request, claimed).await;
    }
}

pub(super) async fn jobs_claim_leaves_paused_topics(scene: &Scene) {
    let [odd, behind] = scene.add([ordered(ODD_TOPIC, "k"), ordered("t", "k")]).await;
    let [paused, others @ ..] = scene.add(SIMILAR_TOPICS.map(event)).await;
    scene.drains(&without(&[ODD_TOPIC, "a_e"]), &others, "topics are compared byte for byte").await;
    scene.drains(&any_topic(), &[odd, behind, paused], "what a claim leaves out stays due").await;
}

pub(super) async fn jobs_claim_takes_only_its_topics(scene: &Scene) {
    scene.add([ordered("other", "k"), ordered("a_e", "k")]).await;
    let [wanted, ..] = scene.add(SIMILAR_TOPICS.map(event)).await;
    let [odd] = scene.add([event(ODD_TOPIC)]).await;
    scene.drains(&only(&[]), &[], "an empty list of topics asks for nothing").await;
    let mut request = only(&["a_e"]);
    request.paused_topics.push("a_e".to_owned());
    scene.drains(&request, &[], "a paused topic stays paused in `only_topics`").await;
    let mut request = only(&[ODD_TOPIC, "a_e"]);
    scene
        .drains(&request, &[wanted, odd], "exactly these topics are due, unless another holds them up")
        .await;

    let [first, ..] = scene.add(["a_e", "other", "a_e"].map(|topic| ordered(topic, "l"))).await;
    request.limit = 100;
    request.paused_topics.push("other".to_owned());
    request.first_tries.push("other".to_owned());
    scene.drains(&request, &[first], "a topic outside `only_topics` still holds up its order key").await;
}

pub(super) async fn jobs_claim_takes_first_tries(scene: &Scene) {
    let [failed, behind] = scene.add([ordered("down", "k"), ordered("down", "k")]).await;
    let [alone, retried, again, abandoned] = scene.add(["down"; 4].map(event)).await;
    let [healthy] = scene.add([event("up")]).await;
    let claim = scene.hold().await;
    // A failure while the broker is down counts as no try, so only the error tells.
    scene.fail(&claim, &[failed, alone, again, healthy].map(|id| failure(id, 0, Duration::ZERO))).await;
    scene.fail(&claim, &[last_failure(retried, 1)]).await;
    scene.outbox.retry_dead_letters(&[retried]).await.expect("a write");
    scene.outbox.emit_again(&[again]).await.expect("a write");
    // A claim without a result leaves the error.
    scene.hold().await;
    scene.elapse(HOUR).await;
    let [slow, new, follower] = scene.add([event("slow"), ordered("down", "l"), ordered("up", "l")]).await;

    let mut request = without(&["slow", "down"]);
    request.first_tries.push("down".to_owned());
    let claimed = scene.drain(&request).await;
    if claimed == [healthy] {
        return scene.skip("first_tries");
    }
    let expected = [retried, again, abandoned, healthy, new, follower];
    assert_eq!(sorted(&claimed), sorted(&expected), "a first try has no error, whatever its tries");
    scene.drains(&any_topic(), &[failed, behind, alone, slow], "the others stay due").await;
}

pub(super) async fn jobs_claim_stops_at_a_gap(scene: &Scene) {
    for skips in [false, true] {
        let mut expected = Vec::new();
        let mut due = Vec::new();
        let claim = any_topic();
        for state in ["claimed", "failed", "dead", "published"] {
            let key = format!("{state} {skips}");
            let [before, gap, after] = scene.add(["t"; 3].map(|topic| ordered(topic, &key))).await;
            let claimed = ids(&scene.claim(&claim).await);
            // A store may claim one message of an order key at a time. Then only the first can be a gap.
            let is_whole = claimed.len() == 3;
            assert!([before, gap, after].starts_with(&claimed), "a batch has an order key out of order");
            if is_whole {
                due.extend([before, after]);
                expected.push(before);
            } else {
                scene.publish(&claim, &[before]).await;
                let more = ids(&scene.claim(&claim).await);
                due.extend(more.into_iter().filter(|id| *id == after));
            }
            match state {
                "failed" => scene.fail(&claim, &[failure(gap, 1, HOUR)]).await,
                "dead" => scene.fail(&claim, &[last_failure(gap, 1)]).await,
                "published" => scene.publish(&claim, &[gap]).await,
                _ => {}
            }
            if state == "published" || state == "dead" && skips {
                expected.push(after);
            }
        }
        scene.release(&claim, &due).await;
        let mut request = any_topic();
        request.skip_dead_letters = skips;
        let rule = format!("a message passes a gap or waits for none, with `skip_dead_letters` {skips}");
        scene.drains(&request, &expected, &rule).await;
        // This takes the message behind the dead letter out of the next round.
        request.skip_dead_letters = true;
        assert_eq!(scene.drain(&request).await.len(), usize::from(!skips), "due behind a dead letter");
    }

    let all @ [_, middle, _] = scene.add(["t"; 3].map(|topic| ordered(topic, "k"))).await;
    let claim = scene.hold().await;
    scene.outbox.mark_failed(claim.token, &[failure(middle, 1, SLACK)]).await.expect("a write");
    scene.outbox.release_messages(claim.token, &all).await.expect("a write");
    scene.elapse(SLACK).await;
    assert_eq!(scene.drain(&any_topic()).await, all, "an order key is listed by adding, not by due time");
}

pub(super) async fn jobs_cursor_finds_what_its_pass_frees(scene: &Scene) {
    for request in [BatchRequest::new(1, HOUR), only(&["t"]), any_topic()] {
        let [first, second] = scene.add([ordered("t", "k"), ordered("t", "k")]).await;
        let [third] = scene.add([ordered("t", "k")]).await;
        let claim = BatchRequest::new(1, HOUR);
        scene.batch(&claim, &mut Cursor::default()).await;
        scene.fail(&claim, &[failure(first, 1, HOUR)]).await;
        let [fourth] = scene.add([ordered("t", "k")]).await;
        scene.elapse(DAY).await;
        let order = scene.drain(&request).await;
        assert_eq!(order, [first, second, third, fourth], "the messages behind a retry follow it in order");
    }
}
