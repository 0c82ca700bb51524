//! A Redis cache in front of any key store. It can say "busy" for the store, and it never grants a key.
//!
//! A client that waits for a slow charge sends it again and again. After an outage, a thousand clients do so
//! at once. With this cache, Redis tells these duplicates to wait: the owner of a running key leaves a *hint*
//! there. The store gives every other outcome. So Redis may lose, delay, repeat or invent hints: no request
//! runs and no response is replayed because of a hint.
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
//! A fresh key should not wait for Redis. So Redis is asked only when duplicates are likely: another claim is under way in the
//! same one of 1024 slots, or a claim there was told to wait within the last ten seconds. [`Hints::always_ask`] changes that. A
//! hint is written after an operation has run for 20 ms ([`Hints::after`]), or at once when duplicates are likely. A shorter
//! operation costs Redis nothing, and its duplicates ask the store.
//!
//! # Outdated hints
//!
//! A hint can outlive its operation: the owner's host died, Redis was unavailable when the response was
//! committed, a promoted replica had missed the end, or the clock of Redis was set back. Then a retry may
//! have to wait although a response is stored, or no owner. This ends with the first claim that comes a
//! second after the record was last asked, or after Redis is back. A Redis that evicts hints, is empty or is
//! unavailable costs the store more questions, and has no other effect.
//!
//! Hints are written with `SET … NX PX`. Scripts of one key each compare the fencing token before they change a hint. The cache
//! is tested with Redis 7.0: one server, Sentinels or a cluster. Its tests of faults were also run with Redis
//! 6.2, 7.2, 7.4 and 8.8, and Valkey 9.0 and 9.1. Redis sees no keys, and no value that could confirm a
//! guessed body.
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
