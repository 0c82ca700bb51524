//! A store of your own: all the code for a database that has versions and compare-and-swap.
//!
//! You do not write the rules. `state::claim` and `state::write` take the current record and return the new record and the
//! answer. Your store loads the record, calls the function, swaps the record, and starts again if another caller was faster. The
//! test suite at the end of the file checks the store. Run it with `cargo test --example custom_store`.
//! `cargo test --release --example custom_store -- --ignored --nocapture` measures it.
//!
//! The swap compares a revision of the database, which never repeats. If your database has no revisions, compare
//! `Record::operation` and `Record::version`. The version alone is not enough: it starts at 1 again after a sweep.

use std::{
    collections::HashMap,
    error::Error,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem::{
    Engine, Fingerprint, KeyId, KeyStore, Operation, Policy, Scope, StoredResponse,
    admin::{Admin, Decided, Decision, LoggedDecision, Stuck},
    engine::Answer,
    error::StoreError,
    store::{
        AttemptId, Claim, ClaimOutcome, ClaimRequest, Command, OperationId, Record, RecoveryPoint, Repeat,
        Transition, state,
    },
};

/// A stand-in for the database. The store needs nothing else from a database.
#[derive(Debug, Default)]
struct Database {
    /// A revision, and the bytes of `Record::encode`.
    rows: HashMap<KeyId, (u64, Vec<u8>)>,
    /// The log of decisions. It stays when rows are deleted.
    log: HashMap<KeyId, Vec<LoggedDecision>>,
    /// One counter for all rows, so that a row that is deleted and created again never has an old revision.
    revision: u64,
}

impl Database {
    fn load(&self, id: &KeyId) -> Option<(u64, Vec<u8>)> {
        self.rows.get(id).cloned()
    }

    /// Writes `new`, or deletes the row if `new` is `None`. Does so only if the row still has the revision `seen`. A decision is
    /// logged in the same transaction.
    fn swap(
        &mut self,
        id: &KeyId,
        seen: Option<u64>,
        new: Option<Vec<u8>>,
        decision: Option<LoggedDecision>,
    ) -> bool {
        if self.rows.get(id).map(|(revision, _)| *revision) != seen {
            return false;
        }
        self.revision += 1;
        if let Some(decision) = decision {
            self.log.entry(id.clone()).or_default().push(decision);
        }
        match new {
            Some(value) => drop(self.rows.insert(id.clone(), (self.revision, value))),
            None => drop(self.rows.remove(id)),
        }
        true
    }
}

/// The keys in that database. Clones are further connections to it.
#[derive(Clone, Debug, Default)]
struct KvStore {
    database: Arc<Mutex<Database>>,
    /// How far the database's clock is ahead. A test can change it.
    ahead: Arc<Mutex<Duration>>,
}

impl KvStore {
    /// One call to the database. A call over a network can fail: return `Unavailable` if the call certainly did not happen, else
    /// `Unknown`.
    fn call<T>(&self, call: impl FnOnce(&mut Database) -> T) -> T {
        call(&mut self.database.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The database's clock, the same for all its users. Never use the clock of the calling process.
    #[expect(clippy::disallowed_methods, reason = "this is the store's clock")]
    fn now(&self) -> SystemTime {
        SystemTime::now() + *self.ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A value that does not decode is an error. Taken for a free key, it would let its request run again.
    fn load(&self, id: &KeyId) -> Result<Option<(u64, Record)>, StoreError> {
        self.call(|database| database.load(id)).as_ref().map(decode).transpose()
    }

    /// The one atomic step on which every method is built.
    fn step<T>(
        &self,
        id: &KeyId,
        decide: impl Fn(Option<&Record>, SystemTime) -> Transition<T>,
        log: impl Fn(SystemTime) -> Option<LoggedDecision>,
    ) -> Result<T, StoreError> {
        loop {
            let seen = self.load(id)?;
            let now = self.now();
            let transition = decide(seen.as_ref().map(|(_, record)| record), now);
            let Some(new) = transition.write else { return transition.answer };
            let seen = seen.map(|(revision, _)| revision);
            if self.call(|database| database.swap(id, seen, Some(new.encode()), log(now))) {
                return transition.answer;
            }
        }
    }

    fn write(&self, id: &KeyId, command: &Command<'_>) -> Result<(), StoreError> {
        self.step(id, |record, now| state::write(record, command, now), |_| None)
    }

    /// All rows at one moment. A later write must compare the row's revision.
    ///
    /// A damaged row is left out, because an error would stop the worker for all others.
    fn scan(&self) -> Vec<(u64, Record)> {
        let readable = |(id, row): (&KeyId, &_)| {
            let log =
                |error: &StoreError| tracing::error!(name = id.name(), %error, "a record cannot be read");
            decode(row).inspect_err(log).ok()
        };
        self.call(|database| database.rows.iter().filter_map(readable).collect())
    }
}

fn decode((revision, value): &(u64, Vec<u8>)) -> Result<(u64, Record), StoreError> {
    Ok((*revision, Record::decode(value)?))
}

#[async_trait]
impl KeyStore for KvStore {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let claim = |record: Option<&_>, now| state::claim(record, request, now, OperationId::random());
        self.step(&request.id, claim, |_| None)
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        let seen = self.load(&request.id)?;
        state::look(seen.as_ref().map(|(_, record)| record), request, self.now())
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Renew(claim, lease))
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Checkpoint(claim, point, repeat))
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Complete(claim, response, retention))
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Release(claim, retention))
    }

    async fn ended(&self, _: &Claim) {} // this store keeps nothing else about a claim
}

#[async_trait]
impl Admin for KvStore {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let (rows, now) = (self.scan(), self.now());
        let expired = rows.into_iter().filter(|(_, record)| record.is_expired(now)).take(limit as usize);
        // If the row was claimed since the scan, it has another revision and stays.
        let swept = expired.filter(|(seen, record)| {
            self.call(|database| database.swap(&record.id, Some(*seen), None, None))
        });
        Ok(swept.count() as u64)
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        let (rows, now) = (self.scan(), self.now());
        let stuck = rows.iter().map(|(_, record)| record).filter(|record| record.is_stuck(now));
        Ok(Stuck::longest(stuck.map(|record| Stuck::of(record, now)).collect(), limit))
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        Ok(self.load(id)?.map(|(_, record)| record))
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let command = Command::Resolve(seen, decision, retention, AttemptId::random());
        let log = |now| Some(LoggedDecision::of(seen, decision, decided, now));
        self.step(&seen.id, |record, now| state::write(record, &command, now), log)
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        Ok(self.call(|database| database.log.get(id).cloned()).unwrap_or_default())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let engine = Engine::new(KvStore::default());
    let id = KeyId::new(Scope::new("tenant 7")?, "a3f7b9d1".parse()?);
    let same = Fingerprint::of("charge").json_body(br#"{"amount":1000}"#).finish();
    let work = async |op: Operation| op.complete(StoredResponse::new(201, "charged")?).await;

    let first = engine.run(id.clone(), same.clone(), &Policy::default(), work).await?;
    let again = engine.run(id, same, &Policy::default(), work).await?;

    let (Answer::Executed(first), Answer::Replayed(again)) = (first, again) else { panic!("it ran twice") };
    assert_eq!(first, again);
    Ok(())
}

/// The suite needs this trait: it starts a store, and lets time pass without waiting.
#[cfg(test)]
#[cfg(feature = "conformance")]
mod judged {
    use super::*;

    struct Kv(KvStore);

    #[async_trait]
    impl idem::conformance::Harness for Kv {
        async fn start() -> Self {
            Self(KvStore::default())
        }

        fn store(&self) -> Arc<dyn Admin> {
            Arc::new(self.0.clone())
        }

        async fn second(&self) -> Arc<dyn Admin> {
            Arc::new(self.0.clone())
        }

        async fn corrupt_record(&self, id: &KeyId) -> bool {
            self.0.call(|database| database.rows.get_mut(id).unwrap().1.truncate(3));
            true
        }

        async fn elapse(&self, by: Duration) {
            *self.0.ahead.lock().unwrap() += by;
        }
    }

    idem::conformance::suite!(Kv);

    #[tokio::test]
    async fn a_damaged_record_stops_no_worker_and_is_no_free_key() {
        let store = KvStore::default();
        let hour = Duration::from_hours(1);
        let [damaged, healthy] = ["a", "b"].map(|key| {
            let id = KeyId::new(Scope::new(7).unwrap(), key.parse().unwrap());
            ClaimRequest::new(id, Fingerprint::of("charge").finish(), hour, hour).unwrap()
        });
        for request in [&damaged, &healthy] {
            drop(store.claim(request).await.unwrap());
        }
        store.call(|database| database.rows.get_mut(&damaged.id).unwrap().1.truncate(3));
        *store.ahead.lock().unwrap() += hour;

        idem::worker::Worker::new(&store).pass().await.unwrap();
        let stuck: Vec<_> = store.stuck(9).await.unwrap().into_iter().map(|it| it.id).collect();
        assert_eq!(stuck, [healthy.id]);
        assert_eq!(store.claim(&damaged).await.unwrap_err().kind(), idem::error::StoreErrorKind::Corrupt);
    }

    #[test]
    #[ignore = "a measurement"]
    fn bench() {
        idem::conformance::benchmark::run::<Kv>();
    }
}
