//! Reads the provider's export: which ids it has, and what money they have moved.

use std::{
    collections::{BTreeMap, HashMap},
    io::Read,
    sync::Arc,
};

use idem_console::{
    __command::{Row, Table, can_be_id, is_formatted_number, is_id, refused},
    Refused,
};
use idem_core::BoxError;

use super::{
    AuditFlags,
    columns::{Columns, Direction, Movement},
    limits, listed,
    payment::{Entry, Payment},
    shown,
};

pub(super) const REWRITTEN: &str =
    "a spreadsheet has turned the id into a number; use the file as it was exported";

#[derive(Default)]
pub(super) struct Export {
    pub(super) rows: usize,
    pub(super) payments: Vec<Payment>,
    /// The place of each id in `payments`.
    pub(super) by_id: HashMap<Arc<str>, usize>,
    /// The places of the payments with each provider key, in lower case.
    pub(super) by_key: HashMap<Box<str>, Vec<usize>>,
    /// The paid and undone rows that have no id, each as a payment of its own.
    pub(super) without_id: Vec<Payment>,
    /// The number of rows with each status that is not paid.
    unpaid: BTreeMap<(Movement, String), usize>,
    /// The first paid row with an amount other than zero, and the direction of that amount.
    first_direction: Option<(usize, Direction)>,
    encoding_doubt: String,
}

impl Export {
    pub(super) fn read(source: impl Read, flags: &AuditFlags) -> Result<Self, BoxError> {
        let mut table = Table::open(source, flags.encoding, &Columns::names(flags))?;
        let columns = Columns::find(&table.header, flags)
            .map_err(|why| Refused::Decision(why + &table.encoding_doubt()))?;
        let mut export = Self::default();
        while let Some(row) = table.next_row()? {
            limits::check_rows(row.number, limits::EXPORT_ROWS)?;
            let in_row = |why| Refused::Decision(format!("row {}: {why}", row.number));
            let id = columns.id(&row);
            let movement = columns.movement(&row);
            let is_footer = row.cells.len() < table.header.cells.len() && !is_id(&id);
            if movement != Movement::Neither && is_footer {
                return Err(table.ragged(row.number).into());
            }
            columns.check_decoded(&row, movement).map_err(in_row)?;
            let entry = export.entry(&row, movement, &columns).map_err(in_row)?;
            check_id(&id, &entry)?;
            export.count(&entry);
            // In a journal, the row of a refund or a fee does not say that its payment has failed.
            if movement != Movement::Neither || !flags.is_journal {
                export.add(&id, entry, columns.key(&row));
            }
        }
        export.encoding_doubt = table.encoding_doubt();
        Ok(export)
    }

    fn entry(&mut self, row: &Row, movement: Movement, columns: &Columns) -> Result<Entry, String> {
        let status = columns.status(row);
        let read = if movement == Movement::Neither { None } else { columns.money(row)? };
        let (mut money, direction) = read.unzip();
        match (movement, &mut money, direction.flatten()) {
            (Movement::Paid, _, Some(direction)) => self.check_direction(row.number, direction)?,
            (Movement::Undone, Some(money), Some(_)) => money.amount = -money.amount,
            _ => {}
        }
        Ok(Entry { row: row.number, movement, status, money })
    }

    /// An export may write all its payments or refunds with a minus, or as debits, but not only some of them.
    fn check_direction(&mut self, row: usize, direction: Direction) -> Result<(), String> {
        let (first, first_direction) = *self.first_direction.get_or_insert((row, direction));
        if direction == first_direction {
            return Ok(());
        }
        Err(format!(
            "it counts as paid, as row {first} does, but its amount has the other sign or column. Leave one kind \
             out of --where, or name it with --undone"
        ))
    }

    fn count(&mut self, entry: &Entry) {
        self.rows += 1;
        if entry.movement != Movement::Paid {
            *self.unpaid.entry((entry.movement, entry.status.clone())).or_default() += 1;
        }
    }

    fn add(&mut self, id: &str, entry: Entry, key: Option<String>) {
        if !can_be_id(id) {
            if entry.movement != Movement::Neither {
                let mut payment = Payment::new(id.into());
                payment.add(entry);
                self.without_id.push(payment);
            }
            return;
        }
        let at = self.by_id.get(id).copied().unwrap_or_else(|| {
            let payment = Payment::new(id.into());
            self.by_id.insert(Arc::clone(&payment.id), self.payments.len());
            self.payments.push(payment);
            self.payments.len() - 1
        });
        if let Some(payment) = self.payments.get_mut(at) {
            payment.add(entry);
        }
        // A payment that was made by hand has no key, or a word such as `null` in its place.
        if let Some(key) = key.filter(|key| can_be_id(key)) {
            let places = self.by_key.entry(key.into()).or_insert_with(|| vec![at]);
            // The list may still have a place twice, which is harmless.
            if places.last() != Some(&at) {
                places.push(at);
            }
        }
    }

    pub(super) fn has_moved(&self, at: usize) -> bool {
        self.payments.get(at).is_some_and(Payment::has_moved)
    }

    /// Lets a person see a status that the filters should have named.
    pub(super) fn notes(&self) -> Vec<String> {
        if self.rows == 0 {
            return vec!["The export has a header and no rows".to_owned()];
        }
        let mut notes = Vec::new();
        if self.unpaid.values().sum::<usize>() == self.rows {
            notes.push(format!("No row of the export is paid, according to --where{}", self.encoding_doubt));
        }
        for (movement, meaning) in
            [(Movement::Neither, "count as not paid"), (Movement::Undone, "take money back")]
        {
            let rows = self.unpaid.iter().filter(|((it, _), _)| *it == movement);
            let statuses: Vec<_> =
                rows.map(|((_, status), rows)| format!("{} ({rows})", shown(status))).collect();
            if !statuses.is_empty() {
                notes.push(format!("These rows {meaning}: {}", listed(statuses.into_iter(), ", ")));
            }
        }
        notes.extend(self.note_on_unmatched_reversals());
        notes
    }

    /// Some providers give a chargeback an id of its own, so that it matches no payment.
    fn note_on_unmatched_reversals(&self) -> Option<String> {
        let is_unmatched = |it: &&Payment| it.undone_rows > 0 && it.paid_rows == 0 && !it.is_booked();
        let ids: Vec<_> = self.payments.iter().filter(is_unmatched).filter(|it| !it.is_accepted).collect();
        (!ids.is_empty()).then(|| {
            format!(
                "Undone ids are neither booked nor paid in the export ({}): {}. If such a row has an id of its \
                 own, audit again with its payment's id as --id-column. Otherwise let your query reach further back",
                ids.len(),
                listed(ids.iter().map(|it| shown(&it.id)), ", ")
            )
        })
    }
}

/// Such as `8.81E+15`.
pub(super) fn is_rewritten(id: &str) -> bool {
    is_formatted_number(id) && id.contains(['e', 'E'])
}

/// Refuses a row that has moved money and cannot be compared with the books. With amounts, a row that merely has
/// no id becomes a finding.
fn check_id(id: &str, entry: &Entry) -> Result<(), Refused> {
    let why = if entry.movement == Movement::Neither {
        return Ok(());
    } else if is_rewritten(id) {
        REWRITTEN.to_owned()
    } else if !can_be_id(id) && entry.money.is_none() {
        format!("{} is no id; check --id-column and --where", shown(id))
    } else {
        return Ok(());
    };
    refused(format!("row {} has moved money, but {why}", entry.row))
}
