//! The flags of the commands that read a provider's export.

use std::path::PathBuf;

use clap::Args;
use idem_console::__command::Encoding;

use super::deciding::Decision;

#[derive(Args)]
pub(crate) struct Reconcile {
    /// The file, with a header and one row for each call
    ///
    /// It may have 16 MiB, and may be separated by commas, semicolons, tabs or `|`.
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
    /// Rows with this status did not happen, so the worker or the next request may call the provider again
    #[arg(long, value_name = "STATUS")]
    pub(crate) not_done: Vec<String>,
    /// Leave out the rows with this status, so that the other rows of their calls decide
    ///
    /// The preview names each such status. If another row gives the call a result without an id, as for a decline,
    /// a row that is left out and has another id keeps the call in doubt. So does a row with a word for a payment,
    /// such as `Paid`, if the other row has no such word.
    #[arg(long, value_name = "STATUS")]
    pub(crate) ignore: Vec<String>,
    /// Read only the rows that have this value in this column, as in `Type=Refund`
    #[arg(long = "where", value_name = "NAME=VALUE")]
    pub(crate) filter: Option<String>,
    /// The rows that are read are about this effect, and no other effect is decided
    ///
    /// Other effects may then share the reference of a row. An operation with several open
    /// effects stays in doubt. `payout *` means each name with that beginning. By reference, it decides only a batch
    /// with several open calls.
    #[arg(long, value_name = "NAME")]
    pub(crate) effect: Option<String>,
    /// All rows are about --effect, so the file needs no --where
    ///
    /// A row that matches only by its reference needs an id, --effect, and either --where or this flag.
    #[arg(long, requires = "effect")]
    pub(crate) all_rows: bool,
    /// Read the results as JSON of any type, as `idem settle` does
    ///
    /// It also accepts a long number that ends in zeros, as if a spreadsheet had rounded it. It lets no word pass
    /// for an id. A cell of digits becomes a number only if the earlier results or the recorded type are numbers.
    #[arg(long)]
    pub(crate) any_shape: bool,
    /// Also settle the open keyed calls of blocked and stopped operations
    ///
    /// Such a call is settled only as happened, and only by its current provider key. An operator's stop stays.
    /// The command names each matching operation that is not blocked yet, stays stopped, is running or has
    /// changed, and then exits with 5. The worker keeps calling, so take a new export for each pass.
    ///
    /// An operation that has run within the last minute counts as running. It is blocked after its third run,
    /// which takes long behind a large backlog. `idem settle` does not need it to be blocked.
    ///
    /// If you lift a stop with `idem retry`, the worker books the call, and runs the rest of the handler too.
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
