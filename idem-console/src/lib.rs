//! What a person on call needs for idempotency keys: look, find, decide. [`Desk`] has the checks of every decision, and the command
//! `idem` (crate `idem-cli`) and the web console use it.
//!
//! ```
//! use idem_console::{Demo, Desk};
//! use idem_core::admin::Decided;
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let desk = Desk::new(Demo::start().await?);
//! let waiting = desk.overview().await?.waiting;
//! let doubt = waiting.iter().find(|it| it.point.as_deref() == Some("charge")).expect("a charge in doubt");
//!
//! let case = desk.find_one(&doubt.name).await?;
//! let ruling = desk.settle(&case, &[("charge".to_owned(), Some("ch_3QK9".to_owned()))], false).await?;
//! desk.decide(&case, &ruling, &ruling.signed("anna", "found at the provider")?).await?;
//! # Ok::<_, idem_core::BoxError>(()) })?;
//! # Ok::<_, idem_core::BoxError>(())
//! ```

mod account;
mod activity;
mod audit;
mod backlog;
mod batch;
mod case;
mod cause;
mod decide;
mod demo;
mod desk;
mod details;
mod found;
#[cfg(test)]
mod fuzz;
mod ids;
mod incidents;
mod job_names;
mod jobs;
mod label;
mod letters;
mod list;
mod orders;
mod pasted;
mod reconcile;
mod refused;
mod report;
mod search;
mod shape;
mod sheet;
mod sought;
mod store;
mod timeline;
mod twins;
mod web;
mod words;

pub use backlog::{Backlog, Listed, Overview, Waiting};
pub use case::{Case, Choice, Condition, Summary, rough, shape_of, utc};
pub use decide::Ruling;
pub use demo::Demo;
pub use desk::Desk;
pub use details::{Details, Effect, Secrets};
pub use letters::Letters;
pub use refused::Refused;
pub use report::{Note, Report};
pub use store::ConsoleStore;
pub use web::{Console, Person};

/// What the command shares with the pages. Not a stable interface.
#[doc(hidden)]
pub mod __command {
    pub use crate::{
        account::JOBS_APART,
        audit::{Audit, AuditFile, AuditFiles, AuditFinding, AuditFlags, AuditSum},
        batch::Proposal,
        found::Found,
        incidents::incident_rows,
        jobs::{DueBefore, JobAction, JobCount, JobCounts, JobLine, JobPlan, JobQuery, JobState},
        label::escape_directions,
        letters::LetterGroup,
        list::{Line, Query},
        orders::{Given, Orders},
        reconcile::{Meaning, Plan, Reading},
        sheet::{Sheet, utf16},
    };
}
