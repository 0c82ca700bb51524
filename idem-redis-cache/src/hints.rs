//! Where the hints are, and how the cache reads, writes, extends and removes them.

use std::{
    fmt,
    sync::{Arc, LazyLock},
    time::Duration,
};

use idem_core::{
    BoxError, Fingerprint, KeyId,
    error::Invalid,
    store::{AttemptId, Claim, ClaimRequest, Fence, MIN_LEASE, Origin},
};
use redis::{FromRedisValue, ToRedisArgs};
use tokio::time::Instant;

use crate::{
    deferred::Deferred,
    event,
    hint::{self, Hint, Seal},
    link::Link,
    script::{self, Script},
    server::{Connection, Server},
};

/// A hint is believed for this long after the record confirmed it. Then one of its readers asks the record again.
const GOOD_FOR: Duration = Duration::from_secs(1);
/// An end keeps its place for this long, so that no late message of the same owner restores the hint.
const END_STAYS: Duration = Duration::from_secs(5);

static LOOK: LazyLock<Script> = LazyLock::new(script::look);
static REPLACE: LazyLock<Script> = LazyLock::new(script::replace);
static EXTEND: LazyLock<Script> = LazyLock::new(script::extend);
static FORGET: LazyLock<Script> = LazyLock::new(script::forget);

/// The hints in a Redis. They connect on first use, and clones share the connection.
///
/// ```
/// use std::time::Duration;
/// use idem_redis_cache::Hints;
///
/// let hints = Hints::open("redis://localhost")?.prefix("shop")?.call_timeout(Duration::from_millis(10))?;
/// assert!(Hints::open("http://localhost").is_err());
/// # Ok::<_, idem_core::error::Invalid>(())
/// ```
///
/// # Access rights
///
/// The Redis user needs these ACL rules:
/// `~idem:* +eval +evalsha +get +set +setrange +pttl +pexpire +del +select +role +ping +asking +cluster|slots`.
/// The last five are for a database other than 0, for [Sentinel](Self::sentinel) and for a
/// [cluster](Self::cluster).
#[derive(Clone)]
pub struct Hints {
    link: Arc<Link>,
    prefix: Arc<str>,
    has_default_prefix: bool,
    call_timeout: Duration,
    longest_lease: Duration,
    always: bool,
    after: Duration,
    deferred: Arc<Deferred>,
}

/// The owner of a key, and the request that it runs.
struct Owner {
    id: KeyId,
    fence: Fence,
    attempt: AttemptId,
    same: Fingerprint,
    is_first: bool,
    lease: Duration,
    sent: Instant,
}

/// What Redis knows about a key.
pub(crate) enum Seen {
    /// Another attempt runs the same request. Its hint lives for this long.
    Busy(Duration),
    /// The same, but the record has to confirm it now.
    AskAgain(Fence),
    /// No valid hint.
    Nothing,
}

impl Hints {
    /// Hints in a single Redis: `redis://[user:password@]host[:port][/database]`.
    ///
    /// # Errors
    /// [`Invalid`] if this is not the URL of a Redis. The server is not contacted.
    pub fn open(url: &str) -> Result<Self, Invalid> {
        Server::one(url).map(Self::at)
    }

    /// Hints in the primary that these Sentinels name. `primary` is a URL as well. Its host is the name of the primary, and its
    /// login is that of the data nodes: `redis://:password@mymaster`.
    ///
    /// # Errors
    /// [`Invalid`] if the list is empty, or one of the URLs is not that of a Redis.
    pub fn sentinel(sentinels: &[&str], primary: &str) -> Result<Self, Invalid> {
        Server::sentinel(sentinels, primary).map(Self::at)
    }

    /// Hints in a Redis Cluster. `nodes` are some of its nodes.
    ///
    /// # Errors
    /// [`Invalid`] if the list is empty, or one of the URLs is not that of a Redis.
    pub fn cluster(nodes: &[&str]) -> Result<Self, Invalid> {
        Server::cluster(nodes).map(Self::at)
    }

    fn at(server: Server) -> Self {
        Self {
            link: Arc::new(Link::new(server)),
            prefix: "idem".into(),
            has_default_prefix: true,
            call_timeout: Duration::from_millis(20),
            longest_lease: Duration::from_mins(15),
            always: false,
            after: Duration::from_millis(20),
            deferred: Arc::new(Deferred::new()),
        }
    }

    /// The beginning of all hint names, before a colon. Stores that share a Redis need different prefixes.
    ///
    /// The default is `idem`, followed by a digest of the store's [identity](idem_core::KeyStore::identity)
    /// if it has one. A prefix that you set is used as it is. Set one if your processes reach one database
    /// under different addresses, or different databases under one address.
    ///
    /// # Errors
    /// [`Invalid`] unless it has 1 to 64 characters of `a-z A-Z 0-9 _ - :`.
    pub fn prefix(mut self, prefix: &str) -> Result<Self, Invalid> {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-:".contains(&byte);
        if !(1..=64).contains(&prefix.len()) || !prefix.bytes().all(plain) {
            return Err(Invalid::new("prefix", "1 to 64 of a-z, A-Z, 0-9, _, - and :").seen(prefix.len()));
        }
        self.prefix = prefix.into();
        self.has_default_prefix = false;
        Ok(self)
    }

    /// How long a call waits for Redis before it continues without Redis; default 20 ms.
    ///
    /// # Errors
    /// [`Invalid`] unless it is 1 ms to 1 s.
    pub fn call_timeout(mut self, call_timeout: Duration) -> Result<Self, Invalid> {
        if !(Duration::from_millis(1)..=Duration::from_secs(1)).contains(&call_timeout) {
            return Err(Invalid::new("call_timeout", "1 ms to 1 s, in ms").seen(call_timeout.as_millis()));
        }
        self.call_timeout = call_timeout;
        Ok(self)
    }

    /// The longest lease that gets a hint; default 15 minutes. A lease is the time for which an attempt holds
    /// its key without renewing it.
    ///
    /// The cache also ignores a hint with a longer time to live. So Redis can tell no client to wait longer
    /// than this.
    ///
    /// # Errors
    /// [`Invalid`] unless it is 1 s to 24 hours.
    pub fn longest_lease(mut self, lease: Duration) -> Result<Self, Invalid> {
        if !(Duration::from_secs(1)..=Duration::from_hours(24)).contains(&lease) {
            return Err(Invalid::new("longest_lease", "1 s to 24 hours, in ms").seen(lease.as_millis()));
        }
        self.longest_lease = lease;
        Ok(self)
    }

    /// How long an operation runs before its hint is written; default 20 ms. A shorter operation costs Redis nothing. Earlier
    /// duplicates ask the store. With zero, or when duplicates are likely, a hint is written at once.
    ///
    /// # Errors
    /// [`Invalid`] if it is more than 1 s.
    pub fn after(mut self, after: Duration) -> Result<Self, Invalid> {
        if after > Duration::from_secs(1) {
            return Err(Invalid::new("after", "at most 1 s, in ms").seen(after.as_millis()));
        }
        self.after = after;
        Ok(self)
    }

    /// Asks Redis before every claim, not only when duplicates are likely. Use it in a fleet so large that one process seldom
    /// sees two requests with the same key. Every fresh key then pays a round trip to Redis.
    #[must_use]
    pub fn always_ask(mut self) -> Self {
        self.always = true;
        self
    }

    /// Connects now. This is optional: otherwise the first calls run without hints while the cache connects.
    ///
    /// # Errors
    /// The reason why no Redis responds in time, or why it takes no hints: it is full or a replica, or the
    /// user lacks a privilege. The cache works without Redis, and tries to connect every 2 seconds.
    ///
    /// # Cancel safety
    /// A dropped call has connected or not.
    pub async fn connect(&self) -> Result<(), BoxError> {
        Ok(self.link.connect(&self.prefix, self.call_timeout).await?)
    }

    pub(crate) fn of_store(mut self, identity: Option<&str>) -> Self {
        if let Some(identity) = identity.filter(|_| self.has_default_prefix) {
            self.prefix = hint::prefix_of(&self.prefix, identity).into();
        }
        self
    }

    pub(crate) fn are_always_asked(&self) -> bool {
        self.always
    }

    /// Looks for a hint that another attempt runs this request.
    pub(crate) async fn look(&self, request: &ClaimRequest) -> Seen {
        let answer: Option<Option<(Vec<u8>, i64, bool)>> =
            self.run(&LOOK, &request.id, millis(GOOD_FOR)).await;
        let Some(found) = answer else { return Seen::Nothing };
        let busy = found.and_then(|(value, left, again)| {
            let hint = Hint::parse(&value)?;
            let left = Duration::from_millis(u64::try_from(left).ok()?);
            let mine = request.fingerprints.iter().any(|own| Seal::new(&request.id, own) == hint.seal);
            let counts =
                mine && hint.attempt != request.attempt && !left.is_zero() && left <= self.longest_lease;
            counts.then_some(if again { Seen::AskAgain(hint.fence) } else { Seen::Busy(left) })
        });
        if !matches!(busy, Some(Seen::Busy(_))) {
            event::miss();
        }
        busy.unwrap_or(Seen::Nothing)
    }

    /// Says that this claim is running: `at_once`, or after a while. `sent` is the time at which the claim was sent, and its
    /// lease began later.
    pub(crate) async fn write(&self, claim: &Claim, request: &ClaimRequest, sent: Instant, at_once: bool) {
        if self.life(request.lease, sent).is_none() {
            return;
        }
        let owner = Owner {
            id: claim.id().clone(),
            fence: claim.fence(),
            attempt: request.attempt,
            same: claim.fingerprint(),
            is_first: claim.origin() == Origin::New,
            lease: request.lease,
            sent,
        };
        // A later owner has to replace the hint of the owner before it.
        if at_once || self.after.is_zero() || !owner.is_first {
            // The same claim may have left a mark when it was first sent. Its end has to find the hint and not the mark.
            self.deferred.take(owner.fence);
            return self.put(owner).await;
        }
        self.deferred.add(owner.fence);
        let hints = self.clone();
        #[expect(
            clippy::disallowed_methods,
            reason = "it ends after `after` and one call, which has a time limit"
        )]
        tokio::spawn(async move {
            tokio::time::sleep(hints.after).await;
            if hints.deferred.take(owner.fence) {
                hints.put(owner).await;
            }
        });
    }

    async fn put(&self, owner: Owner) {
        let Some(life) = self.life(owner.lease, owner.sent) else { return };
        let seal = Seal::new(&owner.id, owner.same);
        let hint = Hint { fence: owner.fence, attempt: owner.attempt, seal };
        // The record confirmed this when the claim was sent, not now.
        let value = hint.value(millis(owner.lease.saturating_sub(self.call_timeout + GOOD_FOR)));
        if owner.is_first {
            let mut command = redis::cmd("SET");
            command.arg(hint::name(&self.prefix, &owner.id)).arg(value).arg("NX").arg("PX").arg(life);
            let write = async move |mut connection: Connection| connection.query::<()>(&command).await;
            self.link.call(&self.prefix, self.call_timeout, write).await;
            return;
        }
        self.run::<i64>(&REPLACE, &owner.id, (value, life)).await;
    }

    /// Extends the hint of this claim after a renewal for `lease`, which was sent at `sent`.
    pub(crate) async fn extend(&self, claim: &Claim, lease: Duration, sent: Instant) {
        let Some(life) = self.life(lease, sent) else {
            // No hint is better than a hint that ends too long before its lease.
            return self.forget(claim.id(), claim.fence()).await;
        };
        let args = (hint::running(claim.fence()), life, millis(GOOD_FOR));
        self.run::<i64>(&EXTEND, claim.id(), args).await;
    }

    /// Removes the hint of this owner, if there may be one.
    pub(crate) async fn forget(&self, id: &KeyId, fence: Fence) {
        if !self.deferred.take(fence) {
            self.end(id, fence, END_STAYS).await;
        }
    }

    /// Removes a hint that the record has contradicted.
    pub(crate) async fn refute(&self, id: &KeyId, fence: Fence) {
        if self.end(id, fence, Duration::ZERO).await == Some(true) {
            event::contradiction(id);
        }
    }

    async fn end(&self, id: &KeyId, fence: Fence, stays: Duration) -> Option<bool> {
        self.run(&FORGET, id, (hint::ended(fence), millis(stays))).await
    }

    /// Runs a script on the hint of this key; `None` if Redis is unavailable or the call fails.
    async fn run<T: FromRedisValue + Send>(
        &self,
        script: &Script,
        id: &KeyId,
        args: impl ToRedisArgs + Send + Sync,
    ) -> Option<T> {
        let name = hint::name(&self.prefix, id);
        let run = async move |mut connection| script.run(&mut connection, &name, args).await;
        self.link.call(&self.prefix, self.call_timeout, run).await
    }

    /// The time to live of a hint in ms; `None` if the lease gets no hint. The hint ends before the lease, even if it needed the
    /// whole `call_timeout` to arrive.
    fn life(&self, lease: Duration, sent: Instant) -> Option<u64> {
        let life = lease.checked_sub(sent.elapsed() + self.call_timeout).filter(|life| *life >= MIN_LEASE)?;
        (lease <= self.longest_lease).then(|| millis(life))
    }
}

pub(crate) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Leaves out the URL, which may contain a password.
impl fmt::Debug for Hints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hints")
            .field("prefix", &self.prefix)
            .field("call_timeout", &self.call_timeout)
            .field("longest_lease", &self.longest_lease)
            .field("always", &self.always)
            .field("after", &self.after)
            .finish_non_exhaustive()
    }
}
