//! Finds the columns that a person has named, and says what one row of the export means.

use std::collections::BTreeMap;

use idem_console::__command::{Audience, Row, column, undecoded, visible};
use rust_decimal::Decimal;

use super::{
    AuditFlags,
    amount::{self, Money},
    shown,
};

/// What a row does to the payment with its id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Movement {
    /// Such as a decline or a fee.
    Neither,
    /// It takes a payment back, such as a chargeback.
    Undone,
    Paid,
}

/// The sign and the column of an amount, which together say which way its money has moved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Direction {
    is_negative: bool,
    column: usize,
}

/// The values in each column, in lower case. A row fits if it has one of the values of each column.
struct Filter(BTreeMap<usize, Vec<String>>);

impl Filter {
    fn find(header: &Row, named_values: &[(String, String)]) -> Result<Self, String> {
        let mut values = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in named_values {
            values.entry(column(header, name)?).or_default().push(folded(value));
        }
        Ok(Self(values))
    }

    fn fits(&self, row: &Row) -> bool {
        self.0.iter().all(|(at, values)| values.contains(&folded(row.cell(*at))))
    }
}

pub(super) struct Columns {
    id: usize,
    key: Option<usize>,
    paid: Filter,
    undone: Filter,
    /// The columns of both filters.
    status: Vec<usize>,
    amounts: Vec<usize>,
    currency: Option<usize>,
    has_decimal_comma: bool,
}

impl Columns {
    pub(super) fn names(flags: &AuditFlags) -> Vec<&str> {
        let filtered = flags.paid.iter().chain(&flags.undone).map(|(name, _)| name);
        let of_money = flags.amount_columns.iter().chain(&flags.currency_column);
        filtered
            .chain([&flags.id_column])
            .chain(&flags.key_column)
            .chain(of_money)
            .map(String::as_str)
            .collect()
    }

    pub(super) fn find(header: &Row, flags: &AuditFlags) -> Result<Self, String> {
        let place = |name: &String| column(header, name);
        let id = place(&flags.id_column)?;
        let key = flags.key_column.as_ref().map(place).transpose()?;
        let paid = Filter::find(header, &flags.paid)?;
        let undone = Filter::find(header, &flags.undone)?;
        let amounts = flags.amount_columns.iter().map(place).collect::<Result<_, _>>()?;
        Ok(Self {
            id,
            key,
            status: distinct(paid.0.keys().chain(undone.0.keys()).copied().collect()),
            paid,
            undone,
            amounts: distinct(amounts),
            currency: flags.currency_column.as_ref().map(place).transpose()?,
            has_decimal_comma: flags.has_decimal_comma,
        })
    }

    pub(super) fn id(&self, row: &Row) -> String {
        visible(row.cell(self.id))
    }

    pub(super) fn key(&self, row: &Row) -> Option<String> {
        self.key.map(|at| folded(row.cell(at)))
    }

    pub(super) fn movement(&self, row: &Row) -> Movement {
        if !self.undone.0.is_empty() && self.undone.fits(row) {
            Movement::Undone
        } else if self.paid.fits(row) {
            Movement::Paid
        } else {
            Movement::Neither
        }
    }

    pub(super) fn status(&self, row: &Row) -> String {
        self.status.iter().map(|at| row.cell(*at)).collect::<Vec<_>>().join(" / ")
    }

    /// A cell that is compared must not become a finding because of its encoding. The others do no harm.
    pub(super) fn check_decoded(&self, row: &Row, movement: Movement) -> Result<(), String> {
        let of_payment = [&self.id].into_iter().chain(&self.key).chain(&self.amounts).chain(&self.currency);
        let mut compared = self.status.iter().chain(of_payment.filter(|_| movement != Movement::Neither));
        match compared.find(|at| row.cell(**at).contains(char::REPLACEMENT_CHARACTER)) {
            Some(at) => Err(format!("its cell number {} {}", at + 1, undecoded(Audience::Command))),
            None => Ok(()),
        }
    }

    /// Returns the row's money without a sign, if amounts are compared. A zero has no direction.
    pub(super) fn money(&self, row: &Row) -> Result<Option<(Money, Option<Direction>)>, String> {
        if self.amounts.is_empty() {
            return Ok(None);
        }
        let (amount, direction) = self.amount(row)?;
        let currency = self.currency.map(|at| currency(row.cell(at))).transpose()?;
        Ok(Some((Money { amount, currency: currency.unwrap_or_default() }, direction)))
    }

    fn amount(&self, row: &Row) -> Result<(Decimal, Option<Direction>), String> {
        let mut amounts = Vec::new();
        for &column in &self.amounts {
            let cell = visible(row.cell(column));
            if !cell.is_empty() {
                let amount = amount::of_export(&cell, self.has_decimal_comma);
                amounts.push((amount.map_err(|why| format!("{} {why}", shown(&cell)))?, column));
            }
        }
        if amounts.is_empty() {
            return Err("it has no amount; check --amount-column".to_owned());
        }
        // Some exports write a zero into the column that they do not use.
        amounts.retain(|(amount, _)| !amount.is_zero());
        match amounts[..] {
            [] => Ok((Decimal::ZERO, None)),
            [(amount, column)] => {
                Ok((amount.abs(), Some(Direction { is_negative: amount.is_sign_negative(), column })))
            }
            [(one, _), (other, _), ..] => Err(format!(
                "it has two amounts, {one} and {other}; repeat --amount-column only for a debit and a credit"
            )),
        }
    }
}

fn distinct(mut places: Vec<usize>) -> Vec<usize> {
    places.sort_unstable();
    places.dedup();
    places
}

pub(super) fn folded(cell: &str) -> String {
    visible(cell).trim().to_lowercase()
}

/// Reads a currency of the export or of the books. Any short word will do, since it is only compared.
pub(super) fn currency(cell: &str) -> Result<String, String> {
    let currency = visible(cell).trim().to_uppercase();
    // Letters of full width would look like another currency.
    let is_wide = |it: char| ('！'..='～').contains(&it);
    let is_wrong = |it: char| it.is_whitespace() || is_wide(it) || ".,-".contains(it);
    if currency.is_empty() || currency.len() > 12 || currency.contains(is_wrong) {
        return Err(format!("{} is no currency, such as EUR", shown(cell)));
    }
    Ok(currency)
}
