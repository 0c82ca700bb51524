//! Every call that writes, with the record that it needs and its SQL statement.

use idem_core::{
    KeyId, KeyStore,
    admin::{Admin, Decision},
    error::{StoreError, StoreErrorKind},
    store::{Claim, ClaimOutcome, ClaimRequest, Origin, Record, Repeat},
};
use idem_postgres::PostgresStore;

use crate::rig::{LEASE, RETENTION, Rig, answer, asks, claimed, decided, id, point};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    New,
    TakenOver,
    Retried,
    Expired,
    Reissued,
    Renew,
    Checkpoint,
    Complete,
    Release,
    Resolve,
}

impl Act {
    pub(crate) const ALL: [Self; 10] = [
        Self::New,
        Self::TakenOver,
        Self::Retried,
        Self::Expired,
        Self::Reissued,
        Self::Renew,
        Self::Checkpoint,
        Self::Complete,
        Self::Release,
        Self::Resolve,
    ];

    /// The name of the statement that writes.
    pub(crate) fn statement(self) -> &'static str {
        match self {
            Self::New => "claim",
            Self::TakenOver | Self::Retried => "take",
            Self::Expired => "wipe",
            Self::Reissued => "reissue",
            Self::Renew => "renew",
            Self::Checkpoint => "fast_checkpoint",
            Self::Complete => "fast_complete",
            Self::Release => "release",
            Self::Resolve => "resolve",
        }
    }

    /// The origin that a claim returns for this act.
    fn origin(self) -> Option<Origin> {
        match self {
            Self::New => Some(Origin::New),
            Self::TakenOver => Some(Origin::TakenOver),
            Self::Retried => Some(Origin::Retried),
            Self::Expired => Some(Origin::Expired),
            Self::Reissued => Some(Origin::Reissued),
            Self::Renew | Self::Checkpoint | Self::Complete | Self::Release | Self::Resolve => None,
        }
    }
}

/// A record in the state that `act` needs, and the arguments of the call.
pub(crate) struct Scene {
    pub(crate) act: Act,
    pub(crate) id: KeyId,
    means: Means,
}

enum Means {
    Request(ClaimRequest),
    Claim(Claim),
    Seen(Box<Record>),
}

impl Scene {
    pub(crate) async fn of(rig: &Rig, act: Act, key: &str) -> Self {
        let (store, id) = (&rig.store, id(key));
        let means = match act {
            Act::New => Means::Request(asks(&id)),
            Act::TakenOver => {
                let _crashed = rig.take(&id).await;
                rig.elapse(LEASE).await;
                Means::Request(asks(&id))
            }
            Act::Retried => {
                store.release(&rig.take(&id).await, RETENTION).await.expect("a release");
                Means::Request(asks(&id))
            }
            Act::Expired => {
                store.complete(&rig.take(&id).await, &answer(), RETENTION).await.expect("it completes");
                rig.elapse(LEASE + RETENTION).await;
                Means::Request(asks(&id))
            }
            Act::Reissued => {
                let request = asks(&id);
                let _unheard = claimed(store.claim(&request).await);
                Means::Request(request)
            }
            Act::Renew | Act::Checkpoint | Act::Complete | Act::Release => Means::Claim(rig.take(&id).await),
            Act::Resolve => {
                store.checkpoint(&rig.take(&id).await, &point(1), Repeat::Never).await.expect("a mark");
                rig.elapse(LEASE).await;
                Means::Seen(Box::new(rig.record(&id).await.expect("it is there")))
            }
        };
        Self { act, id, means }
    }

    /// Makes the call, and checks that a claim returns the origin of this act.
    pub(crate) async fn call(&self, store: &PostgresStore) -> Result<(), StoreError> {
        let origin = self.send(store).await?;
        assert_eq!(origin, self.act.origin(), "{:?}", self.act);
        Ok(())
    }

    /// Makes the call, which must fail, and returns the kind of its error.
    pub(crate) async fn fails(&self, store: &PostgresStore) -> StoreErrorKind {
        match self.call(store).await {
            Ok(()) => panic!("{:?} was answered", self.act),
            Err(error) => error.kind(),
        }
    }

    /// Repeats a call that may have happened. If it did, a claim is issued again.
    pub(crate) async fn settle(&self, store: &PostgresStore, happened: Option<bool>) {
        let origin = self.send(store).await.unwrap_or_else(|error| panic!("{:?}: {error:?}", self.act));
        let again = origin == self.act.origin().map(|_| Origin::Reissued);
        let fits = match happened {
            Some(true) => again,
            Some(false) => origin == self.act.origin(),
            None => again || origin == self.act.origin(),
        };
        assert!(fits, "{:?}: {origin:?}", self.act);
    }

    async fn send(&self, store: &PostgresStore) -> Result<Option<Origin>, StoreError> {
        let written = match (&self.means, self.act) {
            (Means::Request(request), act) => {
                let outcome = store.claim(request).await?;
                let ClaimOutcome::Claimed(claim) = outcome else { panic!("{act:?}: {outcome:?}") };
                let record = store.find(&self.id).await?.expect("a claim leaves a record");
                let fence = (record.operation, record.token, record.attempt);
                assert_eq!(fence, (claim.fence().operation, claim.fence().token, request.attempt), "{act:?}");
                return Ok(Some(claim.origin()));
            }
            (Means::Claim(claim), Act::Renew) => store.renew(claim, LEASE * 2).await,
            (Means::Claim(claim), Act::Checkpoint) => {
                store.checkpoint(claim, &point(1), Repeat::Until(RETENTION)).await
            }
            (Means::Claim(claim), Act::Release) => store.release(claim, RETENTION).await,
            (Means::Claim(claim), _) => store.complete(claim, &answer(), RETENTION).await,
            (Means::Seen(seen), _) => {
                store.resolve(seen, &Decision::Complete(answer()), &decided(), RETENTION).await
            }
        };
        written.map(|()| None)
    }

    /// Changes the record without the call: another owner takes the key over, or ends the operation if `ended`.
    pub(crate) async fn overtake(&self, rig: &Rig, ended: bool) {
        match (&self.means, self.act) {
            (_, Act::New | Act::TakenOver | Act::Retried | Act::Expired) => {}
            (Means::Seen(seen), _) => {
                let decided =
                    rig.store.resolve(seen, &Decision::Resume(point(2)), &decided(), RETENTION).await;
                return decided.expect("the first decision counts");
            }
            (Means::Request(_) | Means::Claim(_), _) => rig.elapse(LEASE).await,
        }
        let other = rig.take(&self.id).await;
        if ended {
            rig.store.complete(&other, &answer(), RETENTION).await.expect("it completes");
        }
    }

    pub(crate) async fn record(&self, rig: &Rig) -> Option<Record> {
        rig.record(&self.id).await
    }
}
