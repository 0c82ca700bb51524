//! Notes at each payment what the lists `--booked` and `--accept` say about it.
//!
//! The books may reach back much further than the export, so an id without a row is only counted.

use std::{
    collections::{HashMap, HashSet},
    hash::BuildHasher as _,
    io::Read,
};

use idem_console::__command::can_be_id;
use idem_core::BoxError;

use super::{
    AuditFlags, LISTED,
    export::Export,
    id_list::{self, Fields, Item, Skipped},
    shown,
};

#[derive(Default)]
pub(super) struct Books {
    /// The first text, as an example.
    pub(super) first: Option<String>,
    /// The first line of each text that is no id, such as `null`.
    no_ids: HashMap<String, usize>,
    /// The hashes of the ids without a row. Two equal ones could only spoil a count.
    without_row: HashSet<u64>,
    /// The number of lines that repeat an id, if amounts are not compared.
    repeats: usize,
    first_repeats: Vec<String>,
    skipped: Skipped,
}

impl Books {
    pub(super) fn read(source: impl Read, flags: &AuditFlags, export: &mut Export) -> Result<Self, BoxError> {
        let fields = match (flags.has_amounts(), &flags.currency_column) {
            (false, _) => Fields::Id,
            (true, None) => Fields::IdAndAmount,
            (true, Some(_)) => Fields::IdAmountAndCurrency,
        };
        let Export { by_id, payments, .. } = export;
        let mut books = Self::default();
        let add = |Item { line, id, money }| {
            books.first.get_or_insert_with(|| id.clone());
            let is_repeat = if let Some(payment) = by_id.get(id.as_str()).and_then(|at| payments.get_mut(*at))
            {
                payment.booked_lines += 1;
                if let Some(money) = money {
                    payment.sums.book(money);
                }
                payment.booked_lines > 1
            } else if can_be_id(&id) {
                let hash = books.without_row.hasher().hash_one(&id);
                !books.without_row.insert(hash)
            } else {
                // A free order has no payment.
                if money.is_none_or(|it| !it.amount.is_zero()) {
                    books.no_ids.entry(id).or_insert(line);
                }
                return;
            };
            if is_repeat && fields == Fields::Id {
                books.count_repeat(&id);
            }
        };
        books.skipped = id_list::read(source, fields, |id| by_id.contains_key(id), add)?;
        Ok(books)
    }

    fn count_repeat(&mut self, id: &str) {
        self.repeats += 1;
        let id = shown(id);
        if self.first_repeats.len() < LISTED && !self.first_repeats.contains(&id) {
            self.first_repeats.push(id);
        }
    }

    /// Returns the texts that cannot be ids, each with its first line.
    pub(super) fn no_ids(&self) -> Vec<(usize, &str)> {
        let mut no_ids: Vec<_> = self.no_ids.iter().map(|(text, line)| (*line, text.as_str())).collect();
        no_ids.sort_unstable();
        no_ids
    }

    pub(super) fn without_row(&self) -> usize {
        self.without_row.len()
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.skipped.note("--booked"));
        if self.repeats > 0 {
            notes.push(format!(
                "Lines of --booked repeat an id ({}), such as {}. One payment may be booked twice, which \
                 --amount-column would show",
                self.repeats,
                self.first_repeats.join(", ")
            ));
        }
        notes
    }
}

/// Marks the payments that a person has reviewed, and returns a note on what was skipped.
pub(super) fn accept(source: impl Read, export: &mut Export) -> Result<Option<String>, BoxError> {
    let Export { by_id, payments, .. } = export;
    let accept = |item: Item| {
        if let Some(payment) = by_id.get(item.id.as_str()).and_then(|at| payments.get_mut(*at)) {
            payment.is_accepted = true;
        }
    };
    Ok(id_list::read(source, Fields::Id, |id| by_id.contains_key(id), accept)?.note("--accept"))
}
