//! Guides. Each page answers one question, and its examples compile.
//!
//! | question | page |
//! |---|---|
//! | How do I charge a card, and refund it? | [`charge`] |
//! | How do I commit rows, events and the answer together? | [`rows`] |
//! | Which requests count as the same? | [`keys`] |
//! | At most once or at least once? | [`delivery`] |
//! | My work comes from a queue. How does each message count once? | [`queue`] |
//! | My service calls an API that takes keys. How do I never pay twice? | [`client`] |
//! | A key is in doubt. What now? | [`in_doubt`] |
//! | An alert fired. What do I do? | [`alerts`] |
//! | How do I run it in production? | [`operate`] |
//! | I have a table of my own. How do I change over? | [`migrate`] |

#[doc = include_str!("../docs/guides/alerts.md")]
pub mod alerts {}
#[doc = include_str!("../docs/guides/charge.md")]
pub mod charge {}
#[doc = include_str!("../docs/guides/client.md")]
pub mod client {}
#[doc = include_str!("../docs/guides/delivery.md")]
pub mod delivery {}
#[doc = include_str!("../docs/guides/in_doubt.md")]
pub mod in_doubt {}
#[doc = include_str!("../docs/guides/keys.md")]
pub mod keys {}
#[doc = include_str!("../docs/guides/migrate.md")]
pub mod migrate {}
#[doc = include_str!("../docs/guides/operate.md")]
pub mod operate {}
#[doc = include_str!("../docs/guides/queue.md")]
pub mod queue {}
#[doc = include_str!("../docs/guides/rows.md")]
pub mod rows {}
