//! Reads the provider's export: which ids it has, and which of them have moved money.

use std::collections::{BTreeMap, HashMap};

use super::{AuditFiles, listed, sheet, shown};
use crate::{
    Refused,
    ids::{can_be_id, is_formatted_number, is_id},
    pasted::visible,
    refused::refused,
    sheet::{Row, UNDECODED, Widths, column},
};

pub(super) const REWRITTEN: &str =
    "a spreadsheet has turned the id into a number; use the file as it was exported";

/// The rows with one id.
pub(super) struct Payment {
    pub(super) id: String,
    /// The first row that has moved money, or else the last row.
    pub(super) row: usize,
    pub(super) has_moved: bool,
    /// What that row has in the columns of the filters.
    pub(super) status: String,
}

#[derive(Default)]
pub(super) struct Export {
    pub(super) rows: usize,
    pub(super) payments: Vec<Payment>,
    /// The place of each id in `payments`.
    pub(super) by_id: HashMap<String, usize>,
    /// The places of the payments with each provider key, in lower case.
    pub(super) by_key: HashMap<String, Vec<usize>>,
    /// The number of rows with each status that has moved no money.
    unmoved: BTreeMap<String, usize>,
}

/// The values that mean "has moved money" in each column, in lower case.
struct Filters(BTreeMap<usize, Vec<String>>);

impl Filters {
    fn has_moved(&self, row: &Row) -> bool {
        self.0.iter().all(|(at, values)| values.contains(&folded(row.cell(*at))))
    }

    fn status(&self, row: &Row) -> String {
        self.0.keys().map(|at| row.cell(*at)).collect::<Vec<_>>().join(" / ")
    }
}

impl Export {
    pub(super) fn read(files: &AuditFiles) -> Result<Self, Refused> {
        let sheet = sheet(&files.export)?;
        let filtered = files.filters.iter().map(|(name, _)| name);
        let names = filtered.chain([&files.id_column]).chain(&files.key_column);
        let (header, rows) = sheet.table(&names.map(String::as_str).collect::<Vec<_>>())?;
        let place = |name: &str| column(header, name).map_err(|why| sheet.refusal(why));
        let id_column = place(&files.id_column)?;
        let key_column = files.key_column.as_deref().map(place).transpose()?;
        let mut filters = Filters(BTreeMap::new());
        for (name, value) in &files.filters {
            filters.0.entry(place(name)?).or_default().push(folded(value));
        }

        let widths = Widths::of(&sheet, header, rows);
        let mut export = Self::default();
        // Files that were joined repeat their header.
        for row in rows.iter().filter(|row| !is_same(row, header)) {
            let id = visible(row.cell(id_column));
            let has_moved = filters.has_moved(row);
            let is_footer = row.cells.len() < header.cells.len() && !is_id(&id);
            if !widths.fits(row) || has_moved && is_footer {
                return refused(format!("row {}: {}", row.number, widths.ragged()));
            }
            let status = filters.status(row);
            if status.contains(char::REPLACEMENT_CHARACTER) {
                return refused(format!("row {}: the status {UNDECODED}", row.number));
            }
            if let Some(why) = flaw(&id).filter(|_| has_moved) {
                return refused(format!("row {} has moved money, but {why}", row.number));
            }
            export.rows += 1;
            if !has_moved {
                *export.unmoved.entry(status.clone()).or_default() += 1;
            }
            if can_be_id(&id) {
                let key = key_column.map(|at| folded(row.cell(at)));
                export.add(Payment { id, row: row.number, has_moved, status }, key);
            }
        }
        if export.rows > 0 && !export.payments.iter().any(|it| it.has_moved) {
            let why =
                format!("no row has moved money, according to --where. The rows have {}", export.statuses());
            return Err(sheet.refusal(why));
        }
        Ok(export)
    }

    fn add(&mut self, payment: Payment, key: Option<String>) {
        let at = *self.by_id.entry(payment.id.clone()).or_insert(self.payments.len());
        match self.payments.get_mut(at) {
            None => self.payments.push(payment),
            Some(known) if known.has_moved => {}
            Some(known) => *known = payment,
        }
        // A payment that was made by hand has no key, or a word such as `null` in its place.
        if let Some(key) = key.filter(|key| can_be_id(key)) {
            let places = self.by_key.entry(key).or_default();
            // The list may still have a place twice, which is harmless.
            if places.last() != Some(&at) {
                places.push(at);
            }
        }
    }

    pub(super) fn has_moved(&self, at: usize) -> bool {
        self.payments.get(at).is_some_and(|it| it.has_moved)
    }

    /// Lets a person see a status that the filters should have named.
    pub(super) fn note(&self) -> Option<String> {
        if self.rows == 0 {
            return Some("The export has a header and no rows".to_owned());
        }
        (!self.unmoved.is_empty()).then(|| format!("These rows count as not paid: {}", self.statuses()))
    }

    fn statuses(&self) -> String {
        listed(self.unmoved.iter().map(|(status, rows)| format!("{} ({rows})", shown(status))), ", ")
    }
}

fn folded(cell: &str) -> String {
    visible(cell).trim().to_lowercase()
}

/// The header of a second file may begin with a byte order mark.
fn is_same(row: &Row, header: &Row) -> bool {
    row.cells.iter().map(|cell| visible(cell)).eq(header.cells.iter().map(|cell| visible(cell)))
}

/// Such as `8.81E+15`.
pub(super) fn is_rewritten(id: &str) -> bool {
    is_formatted_number(id) && id.contains(['e', 'E'])
}

/// Says why a cell cannot be compared with the books.
fn flaw(id: &str) -> Option<String> {
    if id.contains(char::REPLACEMENT_CHARACTER) {
        Some(format!("its id {UNDECODED}"))
    } else if is_rewritten(id) {
        Some(REWRITTEN.to_owned())
    } else {
        (!can_be_id(id)).then(|| format!("{} is no id; check --id-column and --where", shown(id)))
    }
}
