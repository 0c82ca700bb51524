//! The log of decisions, which most stores keep apart from their records.

use std::time::Duration;

use idem_core::{
    KeyId,
    admin::{Decided, Decision, LoggedDecision},
    store::{Claim, Record},
};

use super::{find, insist, named, names::lookalikes, several, take};
use crate::{
    bench::{Bench, RETENTION, point, request},
    cases::{
        cancel::advance,
        scene::{Scene, arrange},
    },
    step::decided,
};

/// More entries than a page of 100, or the first batch of a cursor.
const MANY: u64 = 110;

async fn logged(bench: &Bench, id: &KeyId) -> Vec<LoggedDecision> {
    insist(|| bench.other.decisions(id)).await.expect("decisions answers")
}

/// Claims a free key and releases its lease.
async fn abandon(bench: &Bench, id: &KeyId) -> Claim {
    let owner = take(&*bench.store, &request(id)).await;
    insist(|| bench.store.renew(&owner, Duration::ZERO)).await.expect("the lease is released");
    owner
}

async fn decide(bench: &Bench, id: &KeyId, decision: &Decision, decided: &Decided) -> Record {
    let seen = find(bench, id).await.expect("there is a record");
    let resolved = insist(|| bench.store.resolve(&seen, decision, decided, RETENTION)).await;
    assert_eq!(resolved, Ok(()), "a decision about {} fails: is a column of the log too short?", named(id));
    seen
}

async fn settle(bench: &Bench, id: KeyId) -> Record {
    drop(abandon(bench, &id).await);
    decide(bench, &id, &Decision::NotDone, &decided()).await
}

pub(in crate::cases) async fn resolve_log_keeps_keys_apart(bench: &Bench) {
    for seen in several(lookalikes().into_iter().map(|id| settle(bench, id)).collect()).await {
        let log = logged(bench, &seen.id).await;
        assert!(
            log.iter().map(|entry| entry.operation).eq([seen.operation]),
            "{} has one decision, and its log has {} or another's: is it read by prefix, or under a joined name?",
            named(&seen.id),
            log.len()
        );
    }
}

pub(in crate::cases) async fn resolve_log_keeps_many_in_order(bench: &Bench) {
    let id = bench.id();
    drop(abandon(bench, &id).await);
    for number in 1..=MANY {
        let decided = Decided::new("conformance", number.to_string()).expect("a valid entry");
        decide(bench, &id, &Decision::Resume(point(number, "decided")), &decided).await;
        // Some decisions share an instant, also on a clock that stands still.
        if number % 10 == 0 {
            bench.elapse(Duration::from_secs(1)).await;
        }
    }
    let log = logged(bench, &id).await;
    let number = |entry: &LoggedDecision| entry.decided.reason().parse::<u64>().expect("the given reason");
    let mut numbers: Vec<_> = log.iter().map(number).collect();
    numbers.sort_unstable();
    assert!(
        numbers.into_iter().eq(1..=MANY),
        "the log has {} entries for {MANY} decisions: is only one page read, or is an entry keyed by its time or operation?",
        log.len()
    );
    assert!(
        log.is_sorted_by(|one, next| number(one) < number(next) || one.at == next.at),
        "the oldest decision does not come first: is a number sorted as text, or an order missing?"
    );
}

pub(in crate::cases) async fn resolve_log_keeps_the_longest_texts(bench: &Bench) {
    let longest = ["b".repeat(Decided::MAX_BY), "r".repeat(Decided::MAX_REASON)];
    let odd = [" caf\u{e9} \u{1f4b6} ", "'\"\\{}%\t|,;\r\n \u{1f4b6} "].map(String::from);
    for [by, reason] in [longest, odd] {
        let id = bench.id();
        drop(abandon(bench, &id).await);
        let decided = Decided::new(by, reason).expect("a valid entry");
        decide(bench, &id, &Decision::NotDone, &decided).await;
        let log = logged(bench, &id).await;
        let found: Vec<_> = log.iter().map(|entry| [entry.decided.by(), entry.decided.reason()]).collect();
        let stored = [decided.by(), decided.reason()];
        assert!(
            found == [stored],
            "the name and the reason were stored as {stored:?}, and came back as {found:?}\n  likely cause: is a \
             column too short or not for all of UTF-8, or is a tab or a line break not escaped?"
        );
    }
}

pub(in crate::cases) async fn cancel_of_a_decision_leaves_it_logged_or_undone(bench: &Bench) {
    let cause = "are the record and the log written in two steps?";
    for polls in bench.polls() {
        let step = arrange(bench, Scene::Failed).await;
        let has_ended = advance(polls, Box::pin(step.call(&*bench.store)).as_mut()).await.is_some();
        // The dropped call may land between two of these reads.
        let earlier = logged(bench, step.id()).await;
        let record = find(bench, step.id()).await.expect("there is a record");
        let later = logged(bench, step.id()).await;
        if record.state.ended_at().is_some() {
            assert_eq!(later.len(), 1, "a decision that was dropped at poll {polls} is not logged: {cause}");
        } else {
            assert_eq!(
                earlier.len(),
                0,
                "a decision that was dropped at poll {polls} is only logged: {cause}"
            );
        }
        if has_ended {
            break;
        }
    }
}
