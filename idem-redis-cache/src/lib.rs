//! A Redis cache in front of any key store. It can say "busy" for the store, and it never grants a key.
//!
//! A client that waits for a slow charge sends it again and again. After an outage, a thousand clients do so
//! at once. With this cache, the attempt that runs the charge (the key's *owner*) leaves a *hint* in Redis,
//! which says that the key is busy. Redis then tells the duplicates to wait, and the store gives every other
//! outcome. So Redis may lose, delay, repeat or invent hints: no request runs and no response is replayed
//! because of a hint.
//!
//! ```no_run
//! # async fn open() -> Result<(), Box<dyn std::error::Error>> {
//! use idem_core::Engine;
//! use idem_memory::MemoryStore; // or a PostgresStore
//! use idem_redis_cache::{Hints, NegativeCache};
//!
//! let engine = Engine::new(NegativeCache::new(MemoryStore::new(), Hints::open("redis://localhost")?));
//! # Ok(()) }
//! ```
//!
//! # Who decides a claim
//!
//! | Redis has | outcome of the claim |
//! |---|---|
//! | a hint that another attempt runs the same request, confirmed by the record less than a second ago | `InProgress`, from Redis |
//! | the same hint, confirmed longer ago | from the store for one claim a second, else from Redis; a hint that the record contradicts is removed |
//! | a hint of another request with this key | from the store, so that a mismatch is reported at once |
//! | a hint of this very attempt | from the store, which knows the owner |
//! | no hint · garbage · a hint without an end, or with one beyond the longest lease · a value of another key | from the store |
//! | an error, or no reply within 20 ms | from the store; after five in a row or a broken connection, Redis is not asked until it responds in time again |
//!
//! A *claim* is an attempt's request to run a key, and the *record* is what the store keeps for that key.
//!
//! A fresh key should not wait for Redis, so a claim asks Redis only when duplicates are likely. Each process hashes
//! its keys into 1024 slots. Duplicates count as likely if another claim is under way in the key's slot, or if a claim
//! in that slot was told to wait within the last ten seconds. With [`Hints::always_ask`], every claim asks Redis.
//!
//! A hint is written after an operation has run for 20 ms ([`Hints::after`]), or at once when duplicates are likely. An
//! operation that ends before its hint is written costs Redis nothing, and its duplicates ask the store.
//!
//! # Outdated hints
//!
//! A hint can outlive its operation: the owner's host died, Redis was unavailable when the response was
//! committed, a promoted replica had missed the end, or the clock of Redis was set back. A retry may then be
//! told to wait, although the response is stored or the key has no owner any more. That wait is short,
//! because a hint is believed for only a second after the record was last asked. The first claim after that
//! second asks the store, and removes the outdated hint. If Redis was unavailable, that happens once Redis is
//! back.
//!
//! If Redis evicts hints, is empty or is unavailable, more claims go to the store, and nothing else changes.
//!
//! Hints are written with `SET … NX PX`. A script that changes a hint touches one Redis key, and first
//! compares the fencing token, which tells one owner from the next. Redis sees no idempotency keys, and no
//! value that could confirm a guess at a request's body.
//!
//! The cache is tested with Redis 7.0: one server, Sentinels or a cluster. Its tests of faults were also run
//! with Redis 6.2, 7.2, 7.4 and 8.8, and Valkey 9.0 and 9.1.
//!
//! For TLS, add `redis` 1.8 with `tokio-native-tls-comp` or `tokio-rustls-comp` to your own `Cargo.toml`. With
//! rustls, call `CryptoProvider::install_default` before the cache connects. Otherwise the connection may fail,
//! and the service then runs without its cache.
//!
//! # Metrics
//!
//! | metric | kind | labels | counts |
//! |---|---|---|---|
//! | `idem_hints_total` | counter | `outcome`: `hit` `miss` `skipped` `error` `contradiction` | claims that Redis decided; claims that it could not decide; calls that were not made because Redis was unavailable; failed calls; hints that the record contradicted |
//! | `idem_hints_breaker_open` | gauge | | 1 while Redis is not asked |

mod breaker;
mod cache;
mod deferred;
mod duplicates;
mod event;
mod hint;
mod hints;
mod link;
mod script;
mod server;

pub use cache::NegativeCache;
pub use hints::Hints;
