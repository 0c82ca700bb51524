//! Says what a finding is, why it has happened, and where to look. No next step moves money.

use idem_console::{__command::label, Desk, Refused};
use serde::Serialize;

use super::{
    AuditFlags,
    cause::Cause,
    listed,
    owners::Owner,
    payment::Payment,
    rules::{Class, Verdict},
    shown,
    sums::Sum,
};

/// One id that needs a look, or the export as a whole. These are fields of `idem audit --json`, so their names are stable.
#[derive(Default, Serialize)]
pub(crate) struct AuditFinding {
    /// `unpaid`, `twice`, `unbooked`, `amount`, `export` or `open`.
    pub(super) kind: &'static str,
    /// The row of the export, as a spreadsheet counts.
    pub(super) row: Option<usize>,
    /// For a booked text that is no id, its line.
    pub(super) line: Option<usize>,
    /// The provider's id.
    pub(super) id: String,
    /// The cause as one word.
    pub(super) cause: &'static str,
    /// The cause as a sentence.
    pub(super) why: String,
    /// The name of the operation that has made the payment.
    pub(super) name: Option<String>,
    /// The next step.
    pub(super) next: String,
    /// If amounts are compared, the sums of this id in each currency.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) sums: Vec<AuditSum>,
    /// For the kind `export`, the number of missing ids, or that of paid ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) count: Option<usize>,
    /// The first ten missing ids.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) ids: Vec<String>,
}

impl AuditFinding {
    fn of(cause: Cause, why: String, next: String) -> Self {
        let (kind, cause) = cause.words();
        Self { kind, cause, why, next, ..Self::default() }
    }

    pub(super) fn of_export(cause: Cause, count: usize, why: String, next: String) -> Self {
        Self { count: Some(count), ..Self::of(cause, why, next) }
    }
}

/// The amounts are texts, so that no reader of JSON rounds them.
#[derive(Serialize)]
pub(crate) struct AuditSum {
    /// In capitals, or `None` without `--currency-column`.
    pub(super) currency: Option<String>,
    /// The paid rows less the undone ones.
    pub(super) paid: String,
    /// The sum of the lines of `--booked`.
    pub(super) booked: String,
}

impl AuditSum {
    fn of(sum: &Sum) -> Self {
        Self {
            currency: (!sum.currency.is_empty()).then(|| sum.currency.to_string()),
            paid: sum.paid.normalize().to_string(),
            booked: sum.booked.normalize().to_string(),
        }
    }

    fn words(&self) -> String {
        let currency = self.currency.as_deref().map_or_default(|it| format!(" {}", label(it)));
        format!("paid {}{currency}, booked {}{currency}", self.paid, self.booked)
    }
}

/// A cause, the same as a sentence, and what to look at beside the operation.
struct Reason(Cause, String, &'static str);

const BOOKS: &str = "look for the order in your tables";
const BOTH_PAYMENTS: &str = "compare both payments at the provider";

pub(super) async fn explain(
    desk: &Desk,
    verdict: Verdict<'_>,
    flags: &AuditFlags,
    idem: &str,
) -> Result<AuditFinding, Refused> {
    let (payment, owner, class) = match verdict {
        Verdict::NoId(line, text) => return Ok(no_id(line, text)),
        Verdict::RowWithoutId(payment) => return Ok(row_without_id(payment)),
        Verdict::Payment(payment, owner, class) => (payment, owner, class),
    };
    let Reason(cause, why, look) = match (class, owner) {
        (Class::Unpaid, _) => not_moved(payment),
        (Class::Undone, _) => undone(payment),
        (Class::OtherSum, _) => other_sum(payment),
        (Class::SameCall(other), _) => same_call(other),
        (Class::OtherScope(first), _) => other_scope(first),
        (Class::Open, _) => in_progress(),
        (Class::Unbooked, None) => no_record(flags),
        (Class::Unbooked, Some(owner)) => ended(owner, answered_by(desk, owner).await?),
    };
    let name = owner.map(|it| it.id.name());
    let next = match &name {
        Some(name) => format!("Run `{idem} show {name}`, and {look}"),
        // An open call whose reply was lost may have made the payment, and may still book it.
        None => format!("Run `{idem} doubts --all`, and {look}"),
    };
    Ok(AuditFinding { name, ..of_payment(payment, cause, why, next) })
}

/// Returns who has given the operation its response by a decision.
async fn answered_by(desk: &Desk, owner: &Owner) -> Result<Option<String>, Refused> {
    if !owner.may_have_decisions {
        return Ok(None);
    }
    let decisions = desk.store().records().decisions(&owner.id).await?;
    let answer = decisions.iter().find(|it| it.operation == owner.operation && it.decision == "completed");
    Ok(answer.map(|it| it.decided.by().to_owned()))
}

fn of_payment(payment: &Payment, cause: Cause, mut why: String, next: String) -> AuditFinding {
    let sums: Vec<_> = payment.sums.all().iter().map(AuditSum::of).collect();
    if !sums.is_empty() {
        why = format!("{why}. Sums: {}", listed(sums.iter().map(AuditSum::words), "; "));
    }
    let id = payment.id.to_string();
    AuditFinding { row: Some(payment.row), id, sums, ..AuditFinding::of(cause, why, next) }
}

fn no_id(line: usize, text: &str) -> AuditFinding {
    let why = "It is booked as paid, but is no id. A decline may have been taken for a payment";
    let next = "Look for all rows with this text in your tables, and for their orders at the provider";
    let finding = AuditFinding::of(Cause::BookedWithoutId, why.to_owned(), next.to_owned());
    AuditFinding { line: Some(line), id: text.to_owned(), ..finding }
}

fn row_without_id(payment: &Payment) -> AuditFinding {
    let (cause, movement) = if payment.paid_rows > 0 {
        (Cause::PaidWithoutId, "has moved money")
    } else {
        (Cause::UndoneWithoutId, "takes money back")
    };
    let why = format!("The row {movement}, and has no id by which the books could have it");
    of_payment(payment, cause, why, "Look at this row in the export, and at the provider".to_owned())
}

fn not_moved(payment: &Payment) -> Reason {
    let why = format!("It is booked as paid, but the export has {}", shown(&payment.status));
    let look = "look at the payment at the provider. If that status has moved money, add it to --where; an open \
        or lost dispute has not. For an export with a row for each refund and fee, give --journal";
    Reason(Cause::NotMoved, why, look)
}

fn undone(payment: &Payment) -> Reason {
    let why = format!("It is booked as paid, but a row with {} has taken money back", shown(&payment.status));
    Reason(Cause::Undone, why, "look at the payment at the provider, and for its reversal in your tables")
}

fn other_sum(payment: &Payment) -> Reason {
    let look = "compare the payment at the provider with its rows in your tables";
    if payment.sums.has_other_currency() {
        return Reason(
            Cause::OtherCurrency,
            "It is booked in another currency than it was paid in".to_owned(),
            look,
        );
    }
    let why = format!(
        "The books have another amount than the export. Paid rows: {}, undone rows: {}, booked lines: {}",
        payment.paid_rows, payment.undone_rows, payment.booked_lines
    );
    Reason(Cause::OtherAmount, why, look)
}

fn same_call(other: &Payment) -> Reason {
    let why = format!(
        "No call has this id as its result, and {} in row {} has the same provider key or call",
        shown(&other.id),
        other.row
    );
    Reason(Cause::SameCall, why, BOTH_PAYMENTS)
}

fn other_scope(first: &Payment) -> Reason {
    let why = format!(
        "The same request with the same key was paid under another scope, as {} in row {}",
        shown(&first.id),
        first.row
    );
    Reason(Cause::OtherScope, why, BOTH_PAYMENTS)
}

fn in_progress() -> Reason {
    let why = "It is not booked yet, and its operation is in progress".to_owned();
    Reason(Cause::InProgress, why, "see what it waits for")
}

fn no_record(flags: &AuditFlags) -> Reason {
    let mut why =
        "No record has it as a result. It was made by hand or with another store, or its record is lost, erased or \
        past its retention"
            .to_owned();
    if flags.key_column.is_none() {
        why.push_str(
            ". Without --key-column, a call whose reply was lost and a second payment look the same",
        );
    }
    Reason(Cause::NoRecord, why, "look at the payment at the provider")
}

fn ended(owner: &Owner, answered_by: Option<String>) -> Reason {
    let effect = label(&owner.effect);
    let (cause, why) = match (answered_by, owner.status) {
        (Some(by), Some(status)) => (
            Cause::Answered,
            format!(
                "{} has ended the operation with {status}, so the rest of its handler never ran",
                shown(&by)
            ),
        ),
        (_, Some(status @ 400..)) if !owner.disagrees => {
            (Cause::Refused, format!("The operation has called {effect}, and then ended with {status}"))
        }
        (_, Some(status)) if !owner.disagrees => (
            Cause::Succeeded,
            format!(
                "The operation has ended with {status}, but its row is missing or was never marked as paid"
            ),
        ),
        _ => (
            Cause::AnotherResult,
            format!(
                "It has the provider key of {effect}, which the operation has as not done or with another result"
            ),
        ),
    };
    Reason(cause, why, BOOKS)
}
