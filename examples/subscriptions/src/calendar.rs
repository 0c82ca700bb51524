//! The dates of renewals, in UTC.

use chrono::{DateTime, Datelike as _, Months, TimeDelta, Utc};

/// The last day of a month leads to the last day of the next one. Otherwise February would bring all later
/// renewals forward to the 28th.
pub fn a_month_after(time: DateTime<Utc>) -> DateTime<Utc> {
    let next_day = time + TimeDelta::days(1);
    if next_day.day() == 1 { next_day + Months::new(1) - TimeDelta::days(1) } else { time + Months::new(1) }
}

/// A customer who pays early loses no days. After an outage of more than a day, the month begins with the
/// payment, so that missed months are not charged in a row.
pub fn paid_until(due_at: DateTime<Utc>, paid_at: DateTime<Utc>) -> DateTime<Utc> {
    let is_late = paid_at - due_at > TimeDelta::days(1);
    a_month_after(if is_late { paid_at } else { due_at })
}
