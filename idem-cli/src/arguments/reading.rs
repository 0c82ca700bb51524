//! The flags of the commands that only read operations.

use clap::Args;
use idem_console::__command::Query;

#[derive(Args)]
pub(crate) struct List {
    /// Only operations in this state
    ///
    /// `needs_retry` lists the failed operations that cannot be cancelled. Only the service's log says why they
    /// failed.
    #[arg(long, value_parser = Query::STATES.map(|(name, _)| name))]
    pub(crate) state: Option<String>,
    /// Only those of this route, such as `POST /charges`; an ended operation that has recorded no effect, step or value has none
    #[arg(long)]
    pub(crate) route: Option<String>,
    /// Only those of this account, as `idem show --reveal` prints it, or of the job with this name
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) scope: Option<String>,
    /// Only those that began at or after this time: a span such as 2h, or a date or a time, in UTC unless it has a zone
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Only those that began before this time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// The most operations
    #[arg(long, default_value = "50", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) limit: u32,
    /// Go on where an earlier list with the same filters has stopped
    #[arg(long)]
    pub(crate) cursor: Option<String>,
    /// Also print accounts and keys, in JSON as `account` and `key`
    #[arg(long)]
    pub(crate) reveal: bool,
}

#[derive(Args)]
pub(crate) struct Log {
    /// Only the entries of the person with exactly this name
    #[arg(long, value_name = "NAME")]
    pub(crate) by: Option<String>,
    /// Only those about the operations with this name, id, reference or client's key, or about the message with this id
    ///
    /// Once its record is gone, give its id or its name. A name or a message is looked for in 20,000 entries at a time.
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) operation: Option<String>,
    /// The most entries
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) limit: u32,
    /// Go on after the entry with this cursor
    #[arg(long)]
    pub(crate) cursor: Option<String>,
}

#[derive(Args)]
pub(crate) struct Show {
    /// The name in the logs, the operation or the client's key
    pub(crate) operation: String,
    /// Also print the account, the key, the results and the answer
    #[arg(long)]
    pub(crate) reveal: bool,
    /// List every effect, even if there are more than 20
    #[arg(long)]
    pub(crate) all: bool,
}
