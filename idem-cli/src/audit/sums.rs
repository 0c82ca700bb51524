//! What was paid and what is booked for one id, in each currency.

use rust_decimal::Decimal;

use super::amount::Money;

pub(super) struct Sum {
    pub(super) currency: Box<str>,
    /// The paid rows less the undone ones.
    pub(super) paid: Decimal,
    pub(super) booked: Decimal,
}

/// It is empty if amounts are not compared.
#[derive(Default)]
pub(super) struct Sums(Vec<Sum>);

impl Sums {
    /// An amount below zero takes money back.
    pub(super) fn pay(&mut self, Money { amount, currency }: Money) {
        self.add(Sum { currency: currency.into(), paid: amount, booked: Decimal::ZERO });
    }

    pub(super) fn book(&mut self, Money { amount, currency }: Money) {
        self.add(Sum { currency: currency.into(), paid: Decimal::ZERO, booked: amount });
    }

    fn add(&mut self, new: Sum) {
        if let Some(known) = self.0.iter_mut().find(|it| it.currency == new.currency) {
            known.paid += new.paid;
            known.booked += new.booked;
        } else {
            // Nearly every id has one currency, and there are millions of ids.
            self.0.reserve_exact(1);
            self.0.push(new);
        }
    }

    pub(super) fn all(&self) -> &[Sum] {
        &self.0
    }

    pub(super) fn agree(&self) -> bool {
        self.0.iter().all(|it| it.paid == it.booked)
    }

    pub(super) fn has_paid_money(&self) -> bool {
        self.0.iter().any(|it| it.paid > Decimal::ZERO)
    }

    pub(super) fn has_booked_money(&self) -> bool {
        self.0.iter().any(|it| it.booked > Decimal::ZERO)
    }

    /// Whether money is booked in a currency in which none was paid.
    pub(super) fn has_other_currency(&self) -> bool {
        self.0.len() > 1 && self.0.iter().any(|it| it.paid.is_zero() && !it.booked.is_zero())
    }
}

/// Returns the factor by which each booked sum differs from its paid one, as if the files had different units.
pub(super) fn common_factor(sums: &mut dyn Iterator<Item = &Sum>) -> Option<Decimal> {
    let compared = sums.filter(|it| !it.paid.is_zero() && !it.booked.is_zero());
    let mut factors = compared.map(|it| it.booked.checked_div(it.paid)).peekable();
    let factor = factors.next()??.normalize();
    // Any single difference has a factor, such as that of a partial capture.
    let is_power_of_ten = factor.to_string().trim_matches(['-', '0', '.']) == "1";
    let is_telling = is_power_of_ten || factors.peek().is_some();
    (factor != Decimal::ONE && is_telling && factors.all(|it| it == Some(factor))).then_some(factor)
}
