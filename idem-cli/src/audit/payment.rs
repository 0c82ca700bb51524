//! What the export and the books say about one id.

use std::sync::Arc;

use super::{amount::Money, columns::Movement, sums::Sums};

pub(super) struct Payment {
    pub(super) id: Arc<str>,
    /// The first paid row, or else the last undone row, or else the last row.
    pub(super) row: usize,
    /// The status of the last undone row, or else of the last row that is not paid.
    pub(super) status: Box<str>,
    pub(super) paid_rows: u32,
    pub(super) undone_rows: u32,
    /// The lines of `--booked` with this id.
    pub(super) booked_lines: u32,
    pub(super) is_accepted: bool,
    pub(super) sums: Sums,
}

/// The cells of a row that the audit needs.
pub(super) struct Entry {
    pub(super) row: usize,
    pub(super) movement: Movement,
    pub(super) status: String,
    /// It is below zero in an undone row.
    pub(super) money: Option<Money>,
}

impl Payment {
    pub(super) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            row: 0,
            status: Box::default(),
            paid_rows: 0,
            undone_rows: 0,
            booked_lines: 0,
            is_accepted: false,
            sums: Sums::default(),
        }
    }

    pub(super) fn add(&mut self, Entry { row, movement, status, money }: Entry) {
        let says_more = movement != Movement::Neither || self.undone_rows == 0;
        if self.paid_rows == 0 && says_more {
            self.row = row;
        }
        if movement != Movement::Paid && says_more {
            self.status = status.into();
        }
        self.paid_rows += u32::from(movement == Movement::Paid);
        self.undone_rows += u32::from(movement == Movement::Undone);
        if let Some(money) = money {
            self.sums.pay(money);
        }
    }

    /// Whether it has moved money that has not come back.
    pub(super) fn has_moved(&self) -> bool {
        if self.sums.all().is_empty() {
            self.paid_rows > self.undone_rows
        } else {
            self.sums.has_paid_money()
        }
    }

    pub(super) fn is_booked(&self) -> bool {
        self.booked_lines > 0
    }
}
