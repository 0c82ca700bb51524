//! Simple caches for the tests: one that is correct but slow, and many with one defect each.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use idem_conformance::async_trait;
use idem_core::{
    Fingerprint, KeyId, KeyStore, StoredResponse,
    admin::Admin,
    error::{StoreError, StoreErrorKind},
    store::{Claim, ClaimOutcome, ClaimRequest, Fence, OperationId, Origin},
};
use idem_test_support::{Hook, Hooked};
use redis::{AsyncConnectionConfig, RedisResult, aio::MultiplexedConnection};
use tokio::time::timeout;

use super::bench::Maker;
use crate::rig::LONGEST;

/// How long a cache waits for Redis before it goes on without it. Redis can be slow on a busy machine, and a wrong cache that
/// does not wait for it would pass by chance.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(1);

macro_rules! defects {
    ($($name:ident $wrong:literal $killer:ident)+) => {
        /// The defect of a cache.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Defect {
            $(#[doc = $wrong] $name,)+
        }

        impl Defect {
            /// Each defect, its description, and the case that has to reject it.
            pub(crate) const ALL: &[(Self, &'static str, &'static str)] =
                &[$((Self::$name, $wrong, stringify!($killer)),)+];
        }
    };
}

defects! {
    TrustsAbsence "treats a key as free if Redis has no hint" absent_lie
    TrustsPresence "treats a key as done if Redis has a hint" present_lie
    DuplicatesExtend "extends a hint with every duplicate" false_409_ends_within_hint_ttl
    HintOutlivesLease "writes hints that outlive their lease" hint_dies_with_its_lease
    BlindDelete "deletes the hints of other owners" only_its_owner_removes_a_hint
    JoinedNames "joins scope and key with a colon" names_do_not_meet
    NoFingerprint "has no fingerprint in its hints" mismatch_beats_busy
    NoAttempt "has no attempt id in its hints" owner_is_not_told_to_wait
    NeverRemoves "does not remove its hints" answer_is_there_at_once
    BelievesAnything "accepts any value as a hint" garbage
    ErrorIsError "returns the errors of Redis" wrong_type
    NotBound "does not check the key of a hint" other_tenant_value
    NoLimit "believes hints that never end" endless_hint
    ScriptsForGood "expects its scripts to stay in Redis" flush_mid_flight
    FailsClosed "refuses claims while there is no Redis" absent_redis_is_no_error
    WaitsForever "waits until Redis answers" timeout_falls_through
    LocalFallback "uses its own memory while Redis is unavailable" remembers_nothing_itself
    NeverWrites "writes no hints" spares_the_store
}

/// Makes caches with this defect, or without any.
pub(crate) struct Wrong(pub(crate) Option<Defect>);

#[async_trait]
impl Maker for Wrong {
    async fn make(&self, store: Arc<dyn Admin>, url: &str, prefix: &str) -> Arc<dyn KeyStore> {
        let client = redis::Client::open(url).expect("a URL");
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let redis = client.get_multiplexed_async_connection_with_config(&config).await.ok();
        Arc::new(Hooked(SimpleCache {
            wrong: self.0,
            store,
            redis,
            prefix: prefix.to_owned(),
            known: Mutex::default(),
        }))
    }
}

#[derive(Debug)]
struct SimpleCache {
    wrong: Option<Defect>,
    store: Arc<dyn Admin>,
    redis: Option<MultiplexedConnection>,
    prefix: String,
    /// Its own memory, for [`Defect::LocalFallback`].
    known: Mutex<HashMap<String, String>>,
}

impl SimpleCache {
    fn is(&self, defect: Defect) -> bool {
        self.wrong == Some(defect)
    }

    fn name(&self, id: &KeyId) -> String {
        let (scope, key) = (id.scope().as_str(), id.key().as_str());
        if self.is(Defect::JoinedNames) {
            return format!("{}:{scope}:{key}", self.prefix);
        }
        format!("{}:{}:{scope}:{key}", self.prefix, scope.len())
    }

    /// `name|fence|attempt|fingerprint`
    fn hint(&self, id: &KeyId, fence: Fence, request: &ClaimRequest, same: Fingerprint) -> String {
        let name = if self.is(Defect::NotBound) { String::new() } else { self.name(id) };
        format!("{name}|{}.{}|{}|{:?}", fence.operation, fence.token, request.attempt, same.to_bytes())
    }

    async fn redis<T: redis::FromRedisValue>(&self, command: &redis::Cmd) -> RedisResult<Option<T>> {
        let Some(mut redis) = self.redis.clone() else { return Ok(None) };
        let call = command.query_async(&mut redis);
        if self.is(Defect::WaitsForever) {
            return call.await.map(Some);
        }
        match timeout(ANSWER_WITHIN, call).await {
            Ok(answer) => answer.map(Some),
            Err(_) => Ok(None),
        }
    }

    async fn hinted(&self, request: &ClaimRequest) -> Result<Option<Duration>, StoreError> {
        let name = self.name(&request.id);
        let refuse = || StoreError::new(StoreErrorKind::Unavailable, "claim");
        if self.redis.is_none() && self.is(Defect::FailsClosed) {
            return Err(refuse());
        }
        let found = self.redis::<Option<Vec<u8>>>(redis::cmd("GET").arg(&name)).await;
        if found.is_err() && self.is(Defect::ErrorIsError) {
            return Err(refuse());
        }
        if !matches!(found, Ok(Some(_))) && self.is(Defect::LocalFallback) {
            let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
            return Ok(known.contains_key(&name).then_some(Duration::from_secs(1)));
        }
        let Ok(Some(Some(hint))) = found else { return Ok(None) };
        let left: i64 = self.redis(redis::cmd("PTTL").arg(&name)).await.ok().flatten().unwrap_or(-2);
        let fence = Fence { operation: OperationId::random(), token: 1 };
        let like = self.hint(&request.id, fence, request, request.fingerprints.current());
        let hint = String::from_utf8_lossy(&hint).into_owned();
        let (theirs, mine): (Vec<_>, Vec<_>) = (hint.split('|').collect(), like.split('|').collect());
        let fits = match (&*theirs, &*mine) {
            ([their_name, _, they, their_request], [name, _, me, request]) => {
                (self.is(Defect::NotBound) || their_name == name)
                    && (self.is(Defect::NoAttempt) || they != me)
                    && (self.is(Defect::NoFingerprint) || their_request == request)
            }
            _ => false,
        };
        if self.is(Defect::DuplicatesExtend) {
            let _extended = self.redis::<i64>(redis::cmd("PEXPIRE").arg(&name).arg(600_000)).await;
        }
        let left = Duration::from_millis(u64::try_from(left).unwrap_or_default());
        let lives = (Duration::from_millis(1)..=LONGEST).contains(&left) || self.is(Defect::NoLimit);
        Ok((lives && (fits || self.is(Defect::BelievesAnything))).then_some(left))
    }

    async fn write(&self, claim: &Claim, request: &ClaimRequest) {
        let (name, hint) =
            (self.name(claim.id()), self.hint(claim.id(), claim.fence(), request, claim.fingerprint()));
        let life = request.lease.as_millis() * if self.is(Defect::HintOutlivesLease) { 10 } else { 1 };
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(name.clone(), hint.clone());
        if !self.is(Defect::NeverWrites) {
            let life = u64::try_from(life).expect("a few minutes");
            let _written = self.redis::<()>(redis::cmd("SET").arg(name).arg(hint).arg("PX").arg(life)).await;
        }
    }

    async fn remove(&self, claim: &Claim) -> Result<(), StoreError> {
        const REMOVE: &str = "
            local hint = redis.pcall('GET', KEYS[1])
            if type(hint) == 'string' and string.find(hint, ARGV[1], 1, true) then redis.call('DEL', KEYS[1]) end";
        let name = self.name(claim.id());
        self.known.lock().unwrap_or_else(PoisonError::into_inner).remove(&name);
        let fence = format!("|{}.{}|", claim.fence().operation, claim.fence().token);
        let script = redis::Script::new(REMOVE);
        let mut command = redis::cmd(if self.is(Defect::ScriptsForGood) { "EVALSHA" } else { "EVAL" });
        command
            .arg(if self.is(Defect::ScriptsForGood) { script.get_hash() } else { REMOVE })
            .arg(1)
            .arg(&name)
            .arg(fence);
        match self.wrong {
            Some(Defect::NeverRemoves) => Ok(()),
            Some(Defect::BlindDelete) => {
                let _deleted = self.redis::<()>(redis::cmd("DEL").arg(&name)).await;
                Ok(())
            }
            Some(Defect::ScriptsForGood) => match self.redis::<()>(&command).await {
                Ok(_) => Ok(()),
                Err(error) => {
                    Err(StoreError::new(StoreErrorKind::Unavailable, "complete").with_source(error))
                }
            },
            _ => {
                let _removed = self.redis::<()>(&command).await;
                Ok(())
            }
        }
    }
}

#[async_trait]
impl Hook for SimpleCache {
    fn store(&self) -> &dyn Admin {
        &*self.store
    }

    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let busy = self.hinted(request).await?;
        if let Some(retry_after) = busy {
            if self.is(Defect::TrustsPresence) {
                return Ok(ClaimOutcome::Completed(StoredResponse::new(200, "").expect("an answer")));
            }
            return Ok(ClaimOutcome::InProgress { retry_after });
        }
        let outcome = self.store.claim(request).await?;
        if let (ClaimOutcome::InProgress { .. }, true) = (&outcome, self.is(Defect::TrustsAbsence)) {
            let fence = Fence { operation: OperationId::random(), token: 1 };
            let claim = Claim::new(request.id.clone(), fence, request.fingerprints.current(), Origin::New);
            return Ok(ClaimOutcome::Claimed(claim));
        }
        if let ClaimOutcome::Claimed(claim) = &outcome {
            self.write(claim, request).await;
        }
        Ok(outcome)
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        self.store.renew(claim, lease).await?;
        if lease.is_zero() { self.remove(claim).await } else { Ok(()) }
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.store.complete(claim, response, retention).await?;
        self.remove(claim).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        self.store.release(claim, retention).await?;
        self.remove(claim).await
    }

    async fn ended(&self, claim: &Claim) {
        self.store.ended(claim).await;
        let _removed = self.remove(claim).await;
    }
}
