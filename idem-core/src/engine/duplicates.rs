//! Requests that wait for a permit or a response.
//!
//! Suppose a charge is slow, and 50 duplicates of its request arrive and wait for the response. If each of
//! them polled the store, the store would get the same query 50 times. So the requests of this process with
//! the same key and the same fingerprints form a *group*. One member at a time asks the store, and shares the
//! response with the others.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use tokio::{
    sync::{self, Notify, Semaphore, watch},
    time::{Instant, sleep_until},
};

use super::Answer;
use crate::{
    Engine, KeyId,
    admission::{
        Admission,
        share::{Acquired, Share, Shares},
    },
    fingerprint::Fingerprints,
};

/// The first pause between two queries to the store, which doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Identifies a group: the same key *and* the same request.
type GroupKey = (KeyId, Fingerprints);

type Groups = HashMap<GroupKey, Weak<Group>>;

#[derive(Clone, Debug)]
pub(super) struct WaitingRequests {
    groups: Arc<Mutex<Groups>>,
    slots: Arc<Semaphore>,
    pub(super) shares: Option<Arc<Shares>>,
}

/// The requests of this process with the same key and the same fingerprints.
#[derive(Debug)]
pub(super) struct Group {
    key: GroupKey,
    waiting: WaitingRequests,
    /// The member that asks the store holds this lock.
    query: sync::Mutex<Query>,
    /// The result for all members that wait.
    outcome: watch::Sender<Option<Outcome>>,
    /// Notified when a run of this process has ended.
    ended: Notify,
}

/// The progress of the queries.
#[derive(Debug)]
pub(super) struct Query {
    /// The pause before the next query. Set after the store has said that the request is in progress.
    pub(super) pause: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Answer(Answer),
    /// The owner ended without a response and one member took over, or the store does not respond.
    TryAgain,
}

/// One request in a group.
pub(super) struct Member {
    pub(super) group: Arc<Group>,
    /// The end of the member's wait, for a permit as well as for a response.
    pub(super) until: Instant,
    outcome: watch::Receiver<Option<Outcome>>,
    /// The member's slot among the limited number of waiting requests.
    slot: Option<Acquired>,
    share: Option<Arc<Share>>,
}

impl WaitingRequests {
    pub(super) fn new() -> Self {
        Self { groups: Arc::default(), slots: Arc::new(Semaphore::new(Engine::MAX_WAITING)), shares: None }
    }

    /// Joins the group of the same request. Returns `None` if too many requests wait.
    pub(super) fn join(&self, key: GroupKey, until: Instant) -> Option<Member> {
        let share = self.shares.as_ref().map(|shares| shares.of(key.0.scope()));
        let mut groups = self.groups.lock().unwrap_or_else(PoisonError::into_inner);
        let existing = groups.get(&key).and_then(Weak::upgrade);
        let is_first = existing.is_none();
        let group = existing.unwrap_or_else(|| {
            let group = Arc::new(Group {
                key: key.clone(),
                waiting: self.clone(),
                query: sync::Mutex::new(Query { pause: None }),
                outcome: watch::Sender::new(None),
                ended: Notify::new(),
            });
            groups.insert(key, Arc::downgrade(&group));
            group
        });
        drop(groups);
        let mut member = Member { outcome: group.outcome.subscribe(), group, until, slot: None, share };
        // The first member asks the store before it waits.
        (is_first || member.may_wait()).then_some(member)
    }
}

/// The next action of a member.
pub(super) enum Next<'g> {
    /// The member asks the store.
    Query(sync::MutexGuard<'g, Query>),
    Outcome(Outcome),
    /// The time of the member is over, or the engine is draining.
    StopWaiting,
}

impl Member {
    /// Takes a slot among the waiting requests. Returns `false` if all slots are taken.
    pub(super) fn may_wait(&mut self) -> bool {
        let slots = &self.group.waiting.slots;
        self.slot = self.slot.take().or_else(|| Acquired::try_acquire(slots, self.share.as_ref()));
        self.slot.is_some()
    }
}

impl Group {
    /// Waits until another member has a result, or until this member may ask the store.
    pub(super) async fn next(&self, member: &mut Member, admission: &Admission) -> Next<'_> {
        let query = async {
            let query = self.query.lock().await;
            if let Some(pause) = query.pause {
                tokio::select! {
                    biased;
                    () = self.ended.notified() => {}
                    () = sleep_until(Instant::now() + pause) => {}
                }
            }
            query
        };
        tokio::select! {
            biased;
            Ok(outcome) = member.outcome.wait_for(Option::is_some) => match &*outcome {
                Some(outcome) => Next::Outcome(outcome.clone()),
                None => Next::StopWaiting,
            },
            query = query => Next::Query(query),
            () = admission.deadline_or_drain(member.until) => Next::StopWaiting,
        }
    }

    /// Sends a result to all members that wait. Later requests form a new group.
    pub(super) fn publish(&self, outcome: Outcome) {
        self.forget();
        self.outcome.send_replace(Some(outcome));
    }

    /// Wakes a waiting member, because a run of this process has ended.
    pub(super) fn run_ended(&self) {
        // This group may already have its result, and newer requests wait in another group.
        let waiting = self.groups().get(&self.key).and_then(Weak::upgrade);
        if let Some(waiting) = waiting {
            waiting.ended.notify_one();
        }
    }

    fn groups(&self) -> MutexGuard<'_, Groups> {
        self.waiting.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn forget(&self) {
        let mut groups = self.groups();
        if groups.get(&self.key).is_some_and(|existing| std::ptr::eq(existing.as_ptr(), self)) {
            groups.remove(&self.key);
        }
    }
}

impl Query {
    /// Sets the pause before the next query.
    pub(super) fn pause(&mut self) {
        self.pause = Some(self.pause.map_or(FIRST_PAUSE, |pause| (pause * 2).min(LONGEST_PAUSE)));
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.forget();
    }
}
