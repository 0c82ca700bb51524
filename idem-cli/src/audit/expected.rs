//! Checks that the export is the right one, by the ids that it must have and by its number of payments.

use std::{collections::HashSet, hash::BuildHasher as _, io::Read};

use idem_console::{
    __command::{can_be_id, is_id, is_nothing},
    Refused,
};
use idem_core::BoxError;

use super::{
    AuditFinding, LISTED,
    cause::Cause,
    export::Export,
    id_list::{self, Fields, Item},
    shown,
};

const CHECK: &str = "Check the export's period, --id-column and --where";

/// The list `--expect`, compared with the export.
#[derive(Default)]
pub(super) struct Expected {
    is_empty: bool,
    /// The hashes of the missing ids. Two equal ones could only spoil a count.
    missing: HashSet<u64>,
    first_missing: Vec<String>,
    skipped: Option<String>,
}

impl Expected {
    /// The ids in `unpaid` have a finding of their own.
    pub(super) fn read(source: impl Read, export: &Export, unpaid: &HashSet<&str>) -> Result<Self, BoxError> {
        let mut expected = Self { is_empty: true, ..Self::default() };
        let mut no_id = None;
        let add = |Item { id, line, .. }| {
            let payment = export.by_id.get(id.as_str()).and_then(|at| export.payments.get(*at));
            if payment.is_none() && !can_be_id(&id) {
                // The books have a finding for a text such as `null`.
                if !is_nothing(&id) {
                    no_id.get_or_insert(line);
                }
                return;
            }
            expected.is_empty = false;
            if payment.is_some_and(|it| it.paid_rows + it.undone_rows > 0) || unpaid.contains(id.as_str()) {
                return;
            }
            let hash = expected.missing.hasher().hash_one(&id);
            if expected.missing.insert(hash) && expected.first_missing.len() < LISTED {
                expected.first_missing.push(id);
            }
        };
        let skipped = id_list::read(source, Fields::Id, |id| export.by_id.contains_key(id), add)?;
        // An id with an amount would otherwise pass for a header, and not be expected.
        let is_unread = |(_, text): &&(usize, String)| !is_footer(text) && text.split(' ').any(is_id);
        if let Some(line) = no_id.or(skipped.texts.iter().find(is_unread).map(|(line, _)| *line)) {
            return Err(
                Refused::Decision(format!("line {line}: it is no id; select only that column")).into()
            );
        }
        Ok(Self { skipped: skipped.note("--expect"), ..expected })
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let empty = self.is_empty.then(|| "--expect lists no id, so it has checked nothing".to_owned());
        empty.into_iter().chain(self.skipped.clone())
    }

    pub(super) fn finding(self) -> Option<AuditFinding> {
        let count = self.missing.len();
        let first: Vec<_> = self.first_missing.iter().map(|id| shown(id)).collect();
        let rest = if count > first.len() { ", …" } else { "" };
        let why = format!("Ids of --expect have no paid or undone row ({count}): {}{rest}", first.join(", "));
        let next = format!("{CHECK}. Never accept these ids, since nothing has been compared for them");
        let finding = AuditFinding::of_export(Cause::MissingIds, count, why, next);
        (count > 0).then_some(AuditFinding { ids: self.first_missing, ..finding })
    }
}

/// Such as `(0 rows)`, `Time: 3.2 ms` or `12 rows in set`.
fn is_footer(text: &str) -> bool {
    text.split(' ').any(|word| word.ends_with(':') || ["row", "rows"].contains(&word))
        || text.starts_with('(')
}

/// Returns the finding of `--min-paid`.
pub(super) fn too_few(paid: usize, least: usize) -> Option<AuditFinding> {
    let why = format!("Fewer ids are paid ({paid}) than --min-paid demands ({least})");
    let next =
        format!("{CHECK}. If the provider has renamed a status, your service may not have booked it either");
    (paid < least).then(|| AuditFinding::of_export(Cause::TooFew, paid, why, next))
}
