//! Tests of all crates together.

/// The snippets of the README and of the guides compile.
#[cfg(doctest)]
mod snippets {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../docs/guides/backends.md")]
    struct Backends;
    #[doc = include_str!("../docs/guides/batches.md")]
    struct Batches;
    #[doc = include_str!("../docs/guides/charge.md")]
    struct Charge;
    #[doc = include_str!("../docs/guides/client.md")]
    struct Client;
    #[doc = include_str!("../docs/guides/commits.md")]
    struct Commits;
    #[doc = include_str!("../docs/guides/existing.md")]
    struct Existing;
    #[doc = include_str!("../docs/guides/first-job.md")]
    struct FirstJob;
    #[doc = include_str!("../docs/guides/keys.md")]
    struct Keys;
    #[doc = include_str!("../docs/guides/operate.md")]
    struct Operate;
    #[doc = include_str!("../docs/guides/jobs.md")]
    struct Jobs;
    #[doc = include_str!("../docs/guides/encryption.md")]
    struct Encryption;
    #[doc = include_str!("../docs/guides/retention.md")]
    struct Retention;
    #[doc = include_str!("../docs/guides/status.md")]
    struct Status;
    #[doc = include_str!("../docs/guides/resume.md")]
    struct Resume;
    #[doc = include_str!("../docs/guides/rows.md")]
    struct Rows;
    #[doc = include_str!("../docs/guides/sqlite.md")]
    struct Sqlite;
    #[doc = include_str!("../docs/guides/testing.md")]
    struct Testing;
    #[doc = include_str!("../docs/reference/connections.md")]
    struct Connections;
    #[doc = include_str!("../CHANGELOG.md")]
    struct Changelog;
    #[doc = include_str!("compat/pre_0_1/README.md")]
    struct FirstUpgrade;
    #[doc = include_str!("../docs/guides/abandoned.md")]
    struct Abandoned;
    #[doc = include_str!("../docs/guides/tenants.md")]
    struct Tenants;
    #[doc = include_str!("../docs/guides/actix.md")]
    struct Actix;
    #[doc = include_str!("../docs/guides/stacks.md")]
    struct Stacks;
    #[doc = include_str!("../docs/guides/store.md")]
    struct Store;
    #[doc = include_str!("../docs/tutorial.md")]
    struct Tutorial;
    #[doc = include_str!("../docs/guides/traces.md")]
    struct Traces;
}
