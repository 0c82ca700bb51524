//! Tests of all crates together.

/// The snippets of the README and of the guides compile.
#[cfg(doctest)]
mod snippets {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../CHANGELOG.md")]
    struct Changelog;
    #[doc = include_str!("compat/pre_0_1/README.md")]
    struct FirstUpgrade;
    #[doc = include_str!("../docs/guides/backends.md")]
    struct Backends;
    #[doc = include_str!("../docs/guides/events.md")]
    struct Events;
    #[doc = include_str!("../docs/guides/existing.md")]
    struct Existing;
    #[doc = include_str!("../docs/guides/handlers.md")]
    struct Handlers;
    #[doc = include_str!("../docs/guides/postgres.md")]
    struct Postgres;
    #[doc = include_str!("../docs/guides/testing.md")]
    struct Testing;
    #[doc = include_str!("../docs/guides/worker.md")]
    struct Worker;
}
