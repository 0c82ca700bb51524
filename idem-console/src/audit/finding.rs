//! Says what a finding is, why it has happened, and where to look. No next step moves money.

use serde::Serialize;

use super::{
    AuditFiles,
    export::Payment,
    owners::Owner,
    rules::{Class, Verdict},
    shown,
};
use crate::{Desk, Refused, label::label};

/// One id that needs a look. These are fields of `idem audit --json`, so their names are stable.
#[derive(Serialize)]
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct AuditFinding {
    /// `unpaid`, `twice`, `unbooked` or `open`.
    pub kind: &'static str,
    /// The row of the export, as a spreadsheet counts.
    pub row: Option<usize>,
    /// For a booked text that is no id, its line.
    pub line: Option<usize>,
    /// The provider's id.
    pub id: String,
    /// The cause as one word.
    pub cause: &'static str,
    /// The cause as a sentence.
    pub why: String,
    /// The name of the operation that has made the payment.
    pub name: Option<String>,
    /// The next step.
    pub next: String,
}

/// A cause as one word and as a sentence, and what to look at beside the operation.
struct Cause(&'static str, String, &'static str);

const BOOKS: &str = "look for the order in your tables";
const BOTH_PAYMENTS: &str = "compare both payments at the provider";

impl Desk {
    pub(super) async fn explain(
        &self,
        verdict: Verdict<'_>,
        files: &AuditFiles,
        idem: &str,
    ) -> Result<AuditFinding, Refused> {
        let (payment, owner, class) = match verdict {
            Verdict::NoId(line, text) => return Ok(no_id(line, text)),
            Verdict::Payment(payment, owner, class) => (payment, owner, class),
        };
        let (kind, Cause(cause, why, look)) = match (class, owner) {
            (Class::Unpaid, _) => ("unpaid", not_moved(payment)),
            (Class::SameCall(other), _) => ("twice", same_call(other)),
            (Class::OtherScope(first), _) => ("twice", other_scope(first)),
            (Class::Open, _) => ("open", in_progress()),
            (Class::Unbooked, None) => ("unbooked", no_record(files)),
            (Class::Unbooked, Some(owner)) => ("unbooked", ended(owner, self.answered_by(owner).await?)),
        };
        let name = owner.map(|it| it.id.name());
        let next = match &name {
            Some(name) => format!("Run `{idem} show {name}`, and {look}"),
            // An open call whose reply was lost may have made the payment, and may still book it.
            None => format!("Run `{idem} doubts --all`, and {look}"),
        };
        Ok(AuditFinding {
            kind,
            row: Some(payment.row),
            line: None,
            id: payment.id.clone(),
            cause,
            why,
            name,
            next,
        })
    }

    /// Returns who has given the operation its response by a decision.
    async fn answered_by(&self, owner: &Owner) -> Result<Option<String>, Refused> {
        if !owner.may_have_decisions {
            return Ok(None);
        }
        let decisions = self.store.records().decisions(&owner.id).await?;
        let answer =
            decisions.iter().find(|it| it.operation == owner.operation && it.decision == "completed");
        Ok(answer.map(|it| it.decided.by().to_owned()))
    }
}

fn no_id(line: usize, text: &str) -> AuditFinding {
    AuditFinding {
        kind: "unpaid",
        row: None,
        line: Some(line),
        id: text.to_owned(),
        cause: "no_id",
        why: "It is booked as paid, but is no id. A decline may have been taken for a payment".to_owned(),
        name: None,
        next: "Look for all rows with this text in your tables, and for their orders at the provider"
            .to_owned(),
    }
}

fn not_moved(payment: &Payment) -> Cause {
    let why = format!("It is booked as paid, but the export has {}", shown(&payment.status));
    Cause(
        "not_moved",
        why,
        "look at the payment at the provider. If that status has moved money, add it to --where",
    )
}

fn same_call(other: &Payment) -> Cause {
    let why = format!(
        "No call has this id as its result, and {} in row {} has the same provider key or call",
        shown(&other.id),
        other.row
    );
    Cause("same_call", why, BOTH_PAYMENTS)
}

fn other_scope(first: &Payment) -> Cause {
    let why = format!(
        "The same request with the same key was paid under another scope, as {} in row {}",
        shown(&first.id),
        first.row
    );
    Cause("other_scope", why, BOTH_PAYMENTS)
}

fn in_progress() -> Cause {
    let why = "It is not booked yet, and its operation is in progress".to_owned();
    Cause("in_progress", why, "see what it waits for")
}

fn no_record(files: &AuditFiles) -> Cause {
    let mut why =
        "No record has it. It was made by hand or with another store, or its record is lost, erased or \
        past its retention"
            .to_owned();
    if files.key_column.is_none() {
        why.push_str(
            ". Without --key-column, a call whose reply was lost and a second payment look the same",
        );
    }
    Cause("no_record", why, "look at the payment at the provider")
}

fn ended(owner: &Owner, answered_by: Option<String>) -> Cause {
    let effect = label(&owner.effect);
    let (cause, why) = match (answered_by, owner.status) {
        (Some(by), Some(status)) => (
            "answered",
            format!(
                "{} has ended the operation with {status}, so the rest of its handler never ran",
                shown(&by)
            ),
        ),
        (_, Some(status @ 400..)) if !owner.disagrees => {
            ("refused", format!("The operation has called {effect}, and then ended with {status}"))
        }
        (_, Some(status)) if !owner.disagrees => (
            "succeeded",
            format!(
                "The operation has ended with {status}, but its row is missing or was never marked as paid"
            ),
        ),
        _ => (
            "another_result",
            format!(
                "It has the provider key of {effect}, which the operation has as not done or with another result"
            ),
        ),
    };
    Cause(cause, why, BOOKS)
}
