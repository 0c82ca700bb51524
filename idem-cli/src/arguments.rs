//! The arguments of the command. Their comments and the files in `help/` are the text of `--help`.
//!
//! clap prints each paragraph of a comment as one line, so lists and examples are in those files.

use std::{net::SocketAddr, path::PathBuf};

use clap::{
    Args, Parser, Subcommand,
    builder::{PossibleValuesParser, StringValueParser, TypedValueParser},
};
use clap_complete::Shell;
use idem_console::__command::{DueBefore, Encoding, JobAction, JobQuery, JobState, Query};
use idem_core::{admin::Decided, error::Invalid};
use idem_postgres::Distribution;

/// Finds idempotency keys that wait for a decision, and decides about them
///
/// Without a command, it lists the incidents that need attention, and says which command to run next.
///
/// With --json, it then prints counts, among them `blocked`, `stopped` and `needs_retry`. `blocked`
/// includes the stopped operations. `needs_retry_is_partial` says that this search has stopped after a
/// second or 1,000 matches. `scheduled_jobs` counts up to 1,000, and `scheduled_jobs_is_partial` says that
/// there may be more.
///
/// Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 refused and nothing written, 4 not found, 5 an operator
/// has to act (--check, audit, erase, reconcile, stop, retry, jobs).
#[derive(Parser)]
#[command(name = "idem", version, args_conflicts_with_subcommands = false)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) database: Database,
    /// Print JSON with stable names and UTC times
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Exit with 5 if an operation is in doubt, blocked or stopped, or a message is a dead letter
    ///
    /// It also does so if the worker is late, as --waiting describes. The command prints only counts instead of the incidents.
    #[arg(long)]
    pub(crate) check: bool,
    /// With --check, also exit with 5 if any work has waited this long, such as 1h
    ///
    /// That covers an abandoned operation, with or without a stored request, a job that is due, and an event.
    #[arg(long, value_name = "TIME", requires = "check")]
    pub(crate) overdue: Option<humantime::Duration>,
    /// Like --overdue, but only for stored requests and jobs
    ///
    /// The command exits with 5 if a stored request or a job has waited this long for the worker, or if a
    /// queued job is not done this long after its time. Without --overdue, the default is 1h.
    #[arg(long, value_name = "TIME", requires = "check")]
    pub(crate) waiting: Option<humantime::Duration>,
    /// Like --overdue, but only for queued jobs and events
    ///
    /// The command exits with 5 if any message has been due for this long.
    #[arg(long, value_name = "TIME", requires = "check")]
    pub(crate) oldest_message: Option<humantime::Duration>,
}

#[derive(Clone, Args)]
pub(crate) struct Database {
    /// Whether an argument has named the URL, so that `--database` would not change it.
    #[arg(skip)]
    pub(crate) is_from_argument: bool,
    /// The URL of the database, `postgres://…` or `sqlite://…`
    ///
    /// Without a URL, the variables PGHOST, PGUSER and so on are used. Only `migrate` creates a SQLite file.
    #[arg(
        long = "database",
        env = "DATABASE_URL",
        hide_env_values = true,
        global = true,
        value_name = "URL"
    )]
    pub(crate) url: Option<String>,
    /// The schema of the tables; by default, they are looked up in the search path
    #[arg(long, global = true)]
    pub(crate) schema: Option<String>,
    /// The table of the keys, if it is not `idempotency_key`
    #[arg(long, global = true)]
    pub(crate) table: Option<String>,
    /// A file with the encryption keys; by default, `IDEM_KEYRING` or `IDEM_KEYRING_FILE` is used
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) keyring: Option<PathBuf>,
    /// How long a call may still reach its provider after the lease has expired
    ///
    /// The command refuses to decide an operation in doubt before then.
    #[arg(long, global = true, default_value = "1m", value_name = "TIME")]
    pub(crate) longest_call: humantime::Duration,
    /// Use made-up operations in memory instead of a database
    #[arg(long, global = true)]
    pub(crate) demo: bool,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// List the operations that are in doubt, blocked or stopped
    ///
    /// With --json, the fields of an operation include `blocked`, `stopped`, `stored`, `order`, `failure`,
    /// `first_open`, `reference` and `age_seconds`.
    Doubts {
        /// Also list operations that wait only for the worker or their client
        #[arg(long)]
        all: bool,
    },
    /// List operations, the newest first
    ///
    /// With --json, the fields are `operations` and `next_cursor`.
    List(List),
    /// Show an operation, and what the next request with its key gets
    ///
    /// If there is no such record, it looks for a queued job.
    ///
    /// With --json, the fields of an operation include `warnings`, `cancelled`, `blocked`, `stopped`,
    /// `order`, `failure` and `notes`. A job between two tries also has `queued`, and `sealed` is for
    /// values that could not be decrypted. A queued job that has not started has `warnings` and `jobs`.
    ///
    /// `notes` has one entry for each effect, with `label`, `reference`, `is_finding`, `is_keyed`,
    /// `was_done`, `is_voided`, `replaced_keys` and `expected_type`. The first three open effects also have
    /// `expected_shape`.
    Show(Show),
    /// Find operations by name, id, key, reference, provider key or the id of a charge
    ///
    /// For an operation that waits, a few words of its reference are enough. An operation that has ended
    /// needs its whole reference. A key is looked for as a reference too, for up to 30 seconds.
    ///
    /// Without --json it also prints the newest 20 operations of the account with this id, and queued jobs.
    /// Neither changes the exit code. If the key of a job is a tuple, one whole part finds it, such as the id
    /// of a subscription. A key that is stored as a digest, because it is too long or not ASCII, has no
    /// parts.
    ///
    /// The text can also be lines of a log. Several lines are searched only for names, ids and keys. In one line,
    /// the first four values with a digit, as in `order=ORD-1`, are also looked for as references and accounts.
    ///
    /// With --json, the fields of an operation include `name`, `operation`, `version`, `state`, `route`, `status`
    /// and `created_at`.
    Find {
        /// The text, or `-` to read log lines from standard input
        text: String,
    },
    /// Settle the effects of an operation in doubt, so that the worker or the next request resumes it
    ///
    /// The command and the console remove colours and surrounding invisible characters from what you paste.
    /// They refuse a result that has invisible characters inside, has quotes other than `"`, or is a single
    /// word that ends in punctuation, such as `ch_1,`. If you mean exactly that text, write it as a JSON
    /// string. Do the same for an effect's name that contains `=`: `--happened '"sku=7"'=ch_1`.
    ///
    /// With --json, the field `text` has what the command would print.
    Settle(Settle),
    /// Settle many operations in doubt from a CSV file, such as a provider's export
    ///
    /// `--any-shape` accepts a word, another shape, and a long number that only looks rounded because it ends
    /// in zeros. It applies to the whole file, so read each of its warnings.
    ///
    /// If a result has several ids, such as a customer's too, put the call's own first, in a field named
    /// `id`. Otherwise a row counts as another call's only if all its ids do.
    ///
    /// With --json, the fields include `dry_run`, `in_doubt`, `decisions`, `written`, `warnings`,
    /// `problems` and `unmatched`.
    #[command(after_long_help = include_str!("help/reconcile.txt"))]
    Reconcile(Reconcile),
    /// Compare a provider's export with your books, and say why they differ; it only reads
    ///
    /// It finds what was paid but not booked, paid twice, booked but not paid, or booked with another amount,
    /// and then exits with 5. It also does so if it could not read a record. Take the export first, and then
    /// query the booked ids, over a wider period. Audit charges and refunds separately.
    ///
    /// The export is read as `idem reconcile` reads it, but as a stream. Each file may have 2 GiB.
    /// The export may have 10 million rows, and a list 20 million lines.
    /// Every record of the store is read, in pages. An audit's time grows with the store, and its memory with the
    /// ids in the files: about 800 MB for each million payments.
    ///
    /// The lists of `--booked`, `--accept` and `--expect` may look as psql or sqlite3 print them, or as a
    /// spreadsheet saves them. The audit skips words above the first id, a count such as `(3 rows)` and empty lines, and names them
    /// in its output.
    ///
    /// `idem --demo audit` needs no files.
    ///
    /// With --json, each entry of `findings` and `open` has `kind`, `row`, `id`, `cause`, `why`, `next` and
    /// the operation's `name`. A booked value that is not an id has `line` instead of `row`. The kind
    /// `export` also has its `count` and the first `ids`. With amounts, each entry of its `sums` has
    /// `currency` and the strings `paid` and `booked`.
    ///
    /// The other fields include `warnings`, `notes`, at most 100 `unreadable_names`, and the counts `rows`,
    /// `paid`, `booked`, `booked_without_row`, `accepted`, `records` and `unreadable`.
    #[command(
        override_usage = "idem audit <EXPORT> --id-column <NAME> --effect <NAME> --booked <FILE> --expect <FILE> [OPTIONS]"
    )]
    Audit(Audit),
    /// End an operation with the response that every retry gets
    ///
    /// The rest of its handler never runs.
    ///
    /// With --json, the field `text` has what the command would print.
    Answer(Answer),
    /// Keep the worker and the relay from running an operation, or all open ones of an account; nothing is undone
    ///
    /// `stop` and `retry` need an operation that has a stored request and is not running. With `--scope`,
    /// they list the operations that they could not change, because these were running or the write failed.
    /// They then exit with 5, and you should run the command again. For a job's name, `stop` also counts the
    /// queued jobs that it does not cover. The record keeps the last stop or retry, which `idem show` prints.
    /// After a stop or a retry, `settle` and `answer` refuse the operation until the time of `--longest-call`
    /// has passed.
    ///
    /// With --json, the fields of both commands include `dry_run`, `problems`, `warnings`, the names
    /// `changed` and `running`, and the counts `skipped`, `without_request` and `waiting_jobs`.
    Stop(Order),
    /// Let the worker run a stopped operation again; it may then make a first call, even for an old request
    ///
    /// It lifts a stop, and resets the worker's limits. The rules in `idem stop --help` apply too.
    Retry(Order),
    /// Count and list the queued jobs, or retry, cancel or discard some
    ///
    /// With --json, the fields include `counts`, `counts_are_partial`, `dead_groups`, `jobs`, `next_cursor`
    /// and `warnings`. An action has `dry_run`, `words`, `preview`, `problems`, `warnings` and the ids
    /// `changed`.
    #[command(after_long_help = include_str!("help/jobs.txt"))]
    Jobs(Jobs),
    /// Group the dead letters of the outbox, send them again, or discard them
    ///
    /// A group of dead jobs lists their names. A job whose operation is open is not a dead letter, even after
    /// its last try, so `retry` leaves it alone.
    ///
    /// With --json, the fields of a group include `topic`, `error`, `oldest_seconds`, `ids`, `names` and
    /// `job_name`. An action has `text`, `preview` and `warnings`.
    Outbox {
        /// What to do with the dead letters; without an action, they are only listed
        #[arg(value_enum)]
        action: Option<Action>,
        #[command(flatten)]
        which: Which,
    },
    /// List what people and the worker have decided, stopped, retried, cancelled or discarded, the newest first
    ///
    /// An action on dead letters has one entry for each topic and 500 messages, and names no operation. An action is
    /// logged after it is done, so a crash between the two loses its entry.
    ///
    /// With --json, the fields of an entry include `at`, `by`, `decision`, `words`, `why`, `name`, `operation`,
    /// `reference` and `cursor`. `decision` is `completed`, `not_done` or `resumed`, or for an action `stopped`,
    /// `retried`, `cancelled` or `discarded`.
    Log(Log),
    /// Serve the web console on this machine
    ///
    /// The command listens only on a loopback address, and prints a URL that contains an access token.
    #[command(after_long_help = include_str!("help/console.txt"))]
    Console {
        /// The address to listen on
        #[arg(long, default_value = "127.0.0.1:0", value_name = "ADDRESS")]
        listen: SocketAddr,
        /// Allow decisions, under this name; without it the console only shows
        #[arg(long, value_name = "NAME")]
        decide: Option<String>,
    },
    /// Check the server, its standbys, the tables and the privileges
    ///
    /// On SQLite, it checks every page of the file. It also lists the encryption keys that are in use.
    Check {
        /// Accept this table although Citus does not know it, because no transaction of idem writes it
        #[arg(long, value_name = "SCHEMA.TABLE")]
        unrelated_table: Vec<String>,
        /// Accept `fsync = off`, for a host whose storage is durable without it, such as Neon
        #[arg(long)]
        durable_without_fsync: bool,
    },
    /// Copy a SQLite database into a new file, even while the service runs
    ///
    /// Only the owner of the new file can read it.
    Backup {
        /// The new file
        file: PathBuf,
    },
    /// Create or update the tables
    Migrate {
        /// Only print the SQL, with its own BEGIN and COMMIT
        #[arg(long)]
        print: bool,
        /// Leave out BEGIN and COMMIT, for a tool that runs the SQL in its own transaction
        #[arg(long, requires = "print")]
        no_transaction: bool,
        /// Have Citus spread the tables over its workers; they are locked while their rows are copied
        #[arg(long, value_name = "COLUMN", value_parser = column())]
        distribute: Option<Distribution>,
    },
    /// Delete ended keys and messages whose retention is over
    Sweep {
        /// Also drop answers, results and requests this long after their end, and keep their keys
        #[arg(long, value_name = "TIME")]
        keep_answers: Option<humantime::Duration>,
        /// Also delete the entries of the log that are older than this
        #[arg(long, value_name = "TIME")]
        keep_decisions: Option<humantime::Duration>,
    },
    /// Erase the answers, results, requests, decisions and published messages of one account
    ///
    /// With --json, the fields include `dry_run`, at most 100 `open_names`, and the counts `records`,
    /// `decisions`, `messages`, `open` and `unpublished`.
    Erase {
        /// The account as `idem show --reveal` prints it; a scope of several parts is a JSON array
        #[arg(long, allow_hyphen_values = true)]
        scope: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// Copy keys, decisions, inbox and outbox into another database, while the service is stopped
    ///
    /// With --json, each table has the fields `table`, `rows`, `added` and `only_in_target`.
    Copy {
        /// The database that is read, postgres://… or sqlite://…
        from: String,
        /// The database that gets the rows; `idem migrate` creates its tables
        to: String,
    },
    /// Print alert rules for Prometheus, or a dashboard for Grafana
    Alerts {
        /// Print the dashboard
        #[arg(long)]
        dashboard: bool,
    },
    /// Run the conformance suite on this database, in a schema or folder that is removed afterwards
    ///
    /// It prints a line for each case and for each check that it skips. It prints a case's log only if the
    /// case fails.
    #[command(after_long_help = include_str!("help/scratch.txt"))]
    Conformance {
        /// Run the suite for queued jobs instead of the suite for keys
        #[arg(long)]
        jobs: bool,
        /// Use tables that Citus distributes by this column
        #[arg(long, value_name = "COLUMN", value_parser = column())]
        distribute: Option<Distribution>,
    },
    /// Compare stores, alone and with whole charges, in a schema or folder that is removed afterwards
    ///
    /// With --json, `text` has the tables. Each entry of `measurements` and `charges` has `store`,
    /// `workload`, `in_flight`, `operations`, `rate` (per second), `slowest_rate`, `fastest_rate`, `ratio`
    /// (`null` for the first store), `is_noise`, `p50_seconds` and `p99_seconds`. `failed_charges` has
    /// messages. Each entry of `stores` has `store`, `version`, `place`, `is_fit` and the messages `check`.
    #[command(after_long_help = concat!(include_str!("help/bench.txt"), "\n", include_str!("help/scratch.txt")))]
    Bench(Bench),
    /// Print a script that completes this command in a shell
    Completions {
        /// The shell
        shell: Shell,
    },
}

#[derive(Args)]
pub(crate) struct List {
    /// Only operations in this state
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
    /// Only those about this operation: its name in the logs, its id or the client's key. Once its record is gone, give its id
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
pub(crate) struct Jobs {
    /// `retry` a failing or dead job; `cancel` one that has done nothing; `discard` one that is dead or cannot be read
    #[arg(value_parser = job_action())]
    pub(crate) action: Option<JobAction>,
    /// One job: its name in the list, the id of its message, or its whole key. A name or a key is looked
    /// for among the first jobs. Once a key is found there, all jobs are searched, and a second match is
    /// refused
    #[arg(conflicts_with_all = ["state", "error", "due_before", "cursor"])]
    pub(crate) job: Option<String>,
    /// Only the jobs that the code calls so, such as `payout`; with one job, it searches all of that name
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) name: Option<String>,
    /// Only jobs in this state
    #[arg(long, value_parser = job_state())]
    pub(crate) state: Option<JobState>,
    /// Only jobs whose own cause contains this text, with its numbers or with `#` for each. A job's
    /// whole name in the list matches too, and so does its whole error with the advice before the cause
    #[arg(long)]
    pub(crate) error: Option<String>,
    /// Only jobs whose own time is before this one, whenever their next try is; without a delay, that is when
    /// they were queued. Give a span from now such as `2d`, or a date or a time with its zone, such as
    /// `2027-03-01Z` or `2027-03-01T09:30+01:00`
    #[arg(long, value_name = "TIME")]
    pub(crate) due_before: Option<DueBefore>,
    /// The most jobs in the list
    #[arg(long, default_value = "50", conflicts_with = "action", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) limit: u32,
    /// Go on where an earlier list with the same filters has stopped
    #[arg(long, conflicts_with = "action")]
    pub(crate) cursor: Option<String>,
    /// Also print keys and inputs
    #[arg(long, conflicts_with = "action")]
    pub(crate) reveal: bool,
    #[command(flatten)]
    pub(crate) signature: Signature,
    #[command(flatten)]
    pub(crate) ask: Ask,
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

#[derive(Args)]
pub(crate) struct Settle {
    /// The operation and the version that you saw, as `idem show` prints them
    #[arg(value_name = "NAME@VERSION", value_parser = seen)]
    pub(crate) seen: (String, String),
    /// The effect happened, with this result, such as `charge=ch_3QK9`. A result with fields is JSON. The name
    /// of an effect may be a JSON string, here and in --not-done
    #[arg(long, value_name = "EFFECT=RESULT", value_parser = happened)]
    pub(crate) happened: Vec<(String, String)>,
    /// The effect did not happen; `handler` for a handler that runs at most once
    #[arg(long, value_name = "EFFECT")]
    pub(crate) not_done: Vec<String>,
    /// Give the effects that did not happen new provider keys
    ///
    /// Use it if the provider replays an error under the old keys. If an effect has happened after all, it is
    /// then done twice.
    #[arg(long, requires = "not_done")]
    pub(crate) new_key: bool,
    /// Read the results as JSON of any type: `12` is a number, and `"12"` is text. Without it, a result must be like the last ones
    #[arg(long)]
    pub(crate) any_shape: bool,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Args)]
pub(crate) struct Reconcile {
    /// The file, with a header and one row for each call
    pub(crate) file: PathBuf,
    /// The encoding of the file, such as windows-1252, unless it has a byte order mark
    ///
    /// It matters only if a cell that is compared or stored has more than ASCII, and an error then asks for it.
    #[arg(long, value_name = "NAME", default_value = "utf-8")]
    pub(crate) encoding: Encoding,
    /// The column with provider keys or references; by default, the one that has provider keys
    #[arg(long, value_name = "NAME")]
    pub(crate) key_column: Option<String>,
    /// The column with the status; by default, the one that is called so
    #[arg(long, value_name = "NAME")]
    pub(crate) status_column: Option<String>,
    /// Rows with this status happened, with this result, as in `paid={"id":"<Charge ID>"}`
    ///
    /// In the result, `<NAME>` stands for the cell of that column. By default, the result is the column
    /// `result` or `id`. The status `*` means every row of a file without a status.
    ///
    /// A named status that no row has causes a warning. It is an error if no row has any of the named
    /// statuses, or if the file has no status column.
    #[arg(long, value_name = "STATUS[=RESULT]")]
    pub(crate) happened: Vec<String>,
    /// Rows with this status did not happen, so the worker or the next request calls the provider again
    #[arg(long, value_name = "STATUS")]
    pub(crate) not_done: Vec<String>,
    /// Leave out the rows with this status, so that the other rows of their calls decide
    #[arg(long, value_name = "STATUS")]
    pub(crate) ignore: Vec<String>,
    /// Read only the rows that have this value in this column, as in `Type=Refund`
    #[arg(long = "where", value_name = "NAME=VALUE")]
    pub(crate) filter: Option<String>,
    /// The rows that are read are about this effect, and no other effect is decided
    ///
    /// Other effects may then share the reference of a row that has an id. An operation with several open
    /// effects stays in doubt. `payout *` means each name with that beginning. By reference, it decides only a batch
    /// with several open calls.
    #[arg(long, value_name = "NAME")]
    pub(crate) effect: Option<String>,
    /// All rows are about --effect, so the file needs no --where
    ///
    /// A row that matches only by its reference needs --effect, and either --where or this flag.
    #[arg(long, requires = "effect")]
    pub(crate) all_rows: bool,
    /// Read the results as JSON of any type, as `idem settle` does
    ///
    /// It also accepts a result that does not look like an id, or that looks like a rounded number.
    #[arg(long)]
    pub(crate) any_shape: bool,
    /// Also settle the open keyed calls of blocked and stopped operations
    ///
    /// Such a call is settled only as happened, and only by its current provider key. An operator's stop stays.
    /// The command names each matching operation that is not blocked yet, stays stopped, is running or has
    /// changed, and then exits with 5. The worker keeps calling, so take a new export for each pass.
    #[arg(long)]
    pub(crate) blocked: bool,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Args)]
pub(crate) struct Audit {
    /// The provider's export, as CSV with a header
    pub(crate) export: Option<PathBuf>,
    /// The encoding of the export, such as windows-1252, unless it has a byte order mark
    ///
    /// It matters only if a cell that is compared or stored has more than ASCII, and an error then asks for it.
    #[arg(long, value_name = "NAME", default_value = "utf-8")]
    pub(crate) encoding: Encoding,
    /// The column with the provider's ids
    #[arg(long, value_name = "NAME")]
    pub(crate) id_column: Option<String>,
    /// The column with provider keys, by which a call without a result is recognised
    #[arg(long, value_name = "NAME")]
    pub(crate) key_column: Option<String>,
    /// Rows with this value in this column have moved money, as in `Status=succeeded`
    ///
    /// Repeat it for each such status, also for that of a charge which was refunded later, or whose dispute you
    /// have won. An open or lost dispute has not moved money. A row needs one of the values of each named column.
    /// Without it, every row has moved money.
    #[arg(long = "where", value_name = "NAME=VALUE")]
    pub(crate) filters: Vec<String>,
    /// Rows with this value in this column take a payment back, as in `Type=Chargeback`
    ///
    /// It combines columns as `--where` does. A row that fits both is undone, but both may not have the same
    /// NAME=VALUE. Without amounts, an id has moved money if its paid rows outnumber its undone ones. With amounts,
    /// an id that has only undone rows is a finding if its booked sum is above zero.
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) undone: Vec<String>,
    /// The export has a row for each movement, so ignore the rows that are neither paid nor undone
    ///
    /// Without it, a booked id that has only such rows counts as not paid. That is right for a list of statuses,
    /// and wrong for the row of a refund or a fee whose payment is older than the export. With it, a kind of row
    /// that `--where` lacks or misspells is no finding, so read which rows the output counts as not paid.
    #[arg(long)]
    pub(crate) journal: bool,
    /// Compare amounts too: the column with the gross amount, in the customer's currency
    ///
    /// Each line of `--booked` then has an id, an amount and, with `--currency-column`, a currency. For each id and
    /// currency, the booked sum has to equal the paid rows less the undone ones. Booked amounts have the export's
    /// unit, their own sign, a decimal point and no grouping, and are rounded to 8 decimals.
    ///
    /// Repeat it for an export with one column for debit and one for credit. A zero beside an amount counts as
    /// empty. Amounts are read only in paid and undone rows, and may look like `1,653.75`, `-$0.95`, `1'250.50` or
    /// `5.00 EUR`, with up to 12 digits and 8 decimals. Their signs say nothing, but all paid rows need the same
    /// sign and column. Currencies are compared only with `--currency-column`.
    #[arg(long, value_name = "NAME")]
    pub(crate) amount_column: Vec<String>,
    /// The column with the currency of that amount. Its letter case does not matter
    #[arg(long, value_name = "NAME", requires = "amount_column")]
    pub(crate) currency_column: Option<String>,
    /// The export's amounts have a decimal comma, as in `1.250,50`. Booked amounts always have a point
    #[arg(long, requires = "amount_column")]
    pub(crate) decimal_comma: bool,
    /// An effect whose calls the export lists; `pay *` means each name with that beginning, and `handler` a
    /// handler that runs at most once. It can be repeated
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) effect: Vec<String>,
    /// The ids that you have booked as paid, one on each line, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) booked: Option<PathBuf>,
    /// The ids that will never be booked, such as a payment made by hand, one on each line
    ///
    /// All their findings are only counted, also later ones, so do not list an id whose row you have corrected.
    /// A text such as `null` cannot be accepted, since it would hide later rows.
    #[arg(long, value_name = "FILE")]
    pub(crate) accept: Option<PathBuf>,
    /// The ids that this export must have, one on each line
    ///
    /// Those without a paid or undone row make one finding, which shows an empty or stale export, a wrong id
    /// column or a renamed status. Query them before you fetch the export. An empty file passes with a note.
    #[arg(long, value_name = "FILE")]
    pub(crate) expect: Option<PathBuf>,
    /// Report a finding if fewer ids are paid
    ///
    /// Unlike `--expect`, it also finds a renamed status that your service has not booked either, but only if
    /// too few rows are still paid. Use it for charges if every period has some. An audit needs --expect, --journal
    /// or this flag, and `--min-paid 0` says that the export may be empty.
    #[arg(long, value_name = "N")]
    pub(crate) min_paid: Option<usize>,
}

#[derive(Args)]
pub(crate) struct Answer {
    /// The operation and the version that you saw, as `idem show` prints them
    #[arg(value_name = "NAME@VERSION", value_parser = seen)]
    pub(crate) seen: (String, String),
    /// The HTTP status, such as 201
    #[arg(value_parser = clap::value_parser!(u16).range(200..=599))]
    pub(crate) status: u16,
    /// The body, or `@` and the name of a file of up to 16 MiB
    #[arg(long, default_value = "")]
    pub(crate) body: String,
    /// The header `Content-Type` of the body
    #[arg(long, default_value = "application/json")]
    pub(crate) content_type: String,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Args)]
pub(crate) struct Order {
    /// The name in the logs, the operation or the client's key. With a version, it must not have changed since
    #[arg(value_name = "NAME[@VERSION]", required_unless_present = "scope", conflicts_with = "scope")]
    pub(crate) operation: Option<String>,
    /// All open operations of this account, as `idem show --reveal` prints it, or of the job with this name
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) scope: Option<String>,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Args)]
pub(crate) struct Bench {
    /// `memory`, `sqlite://FILE` or `postgres://…`; without any, the store of --database
    #[arg(value_name = "STORE")]
    pub(crate) stores: Vec<String>,
    /// Also measure each store with this Redis in front, which is a single server without TLS
    #[arg(long, value_name = "URL")]
    pub(crate) redis: Option<String>,
    /// The numbers of requests in flight
    #[arg(long, default_value = "1,8,64,256", value_delimiter = ',', value_name = "NUMBERS")]
    pub(crate) in_flight: Vec<usize>,
    /// How long to measure a store for each number of requests in flight
    #[arg(long, default_value = "5s", value_name = "TIME")]
    pub(crate) each: humantime::Duration,
    /// Write a chart of `new_keys`, `replays` and `contended` to this file
    #[arg(long, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    /// In each Postgres, use tables that Citus distributes by this column
    #[arg(long, value_name = "COLUMN", value_parser = column())]
    pub(crate) distribute: Option<Distribution>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Action {
    /// Send them again
    Retry,
    /// Delete them, so that later messages of their order keys can be sent
    Discard,
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// Only messages of this topic
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// Only messages whose own error contains this text, with its numbers or with `#` for each. A
    /// job's whole name matches too
    #[arg(long, default_value = "")]
    pub(crate) error: String,
    /// Only so many messages
    #[arg(long)]
    pub(crate) limit: Option<usize>,
    #[command(flatten)]
    pub(crate) signature: Signature,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

#[derive(Debug, Args)]
pub(crate) struct Ask {
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Make every check, and write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Decision {
    /// Your reason, which is recorded
    #[arg(long, value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) why: String,
    /// Your name, which is recorded with the reason
    #[arg(long, env = "USER", value_name = "NAME", value_parser = person(), default_value = "", hide_default_value = true)]
    pub(crate) by: String,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

#[derive(Debug, Args)]
pub(crate) struct Signature {
    /// Your reason for an action, which is recorded
    #[arg(long, value_name = "REASON", default_value = "no reason was given")]
    why: String,
    /// Your name, which is recorded with the reason
    #[arg(long, env = "USER", value_name = "NAME", value_parser = person(), default_value = "", hide_default_value = true)]
    by: String,
}

impl Signature {
    pub(crate) fn decided(&self) -> Result<Decided, Invalid> {
        Decided::new(self.by.trim(), self.why.trim())
    }
}

/// Containers and cron jobs often lack the variable `USER`, or leave it empty.
fn person() -> impl TypedValueParser<Value = String> {
    let account = || whoami::username().unwrap_or_else(|_| "an unnamed account".to_owned());
    StringValueParser::new().map(move |name| if name.is_empty() { account() } else { name })
}

fn job_action() -> impl TypedValueParser<Value = JobAction> {
    PossibleValuesParser::new(["retry", "cancel", "discard"]).map(|name| match &*name {
        "retry" => JobAction::Retry,
        "cancel" => JobAction::Cancel,
        _ => JobAction::Discard,
    })
}

fn job_state() -> impl TypedValueParser<Value = JobState> {
    PossibleValuesParser::new(JobQuery::STATES).try_map(|name| name.parse::<JobState>())
}

fn column() -> impl TypedValueParser<Value = Distribution> {
    PossibleValuesParser::new(["scope", "key"])
        .map(|name| if name == "key" { Distribution::Key } else { Distribution::Scope })
}

fn seen(text: &str) -> Result<(String, String), String> {
    let (operation, version) =
        text.rsplit_once('@').ok_or("look at it with `idem show`, which prints NAME@VERSION")?;
    Ok((operation.to_owned(), version.to_owned()))
}

fn happened(text: &str) -> Result<(String, String), String> {
    let (effect, result) = text.split_once('=').ok_or("write the effect, `=` and its result")?;
    Ok((effect.to_owned(), result.to_owned()))
}
