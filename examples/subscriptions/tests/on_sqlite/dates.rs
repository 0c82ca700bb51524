//! The calendar, on fixed dates.

use chrono::{DateTime, TimeDelta, Utc};
use subscriptions::calendar::{a_month_after, paid_until};

fn noon(date: &str) -> DateTime<Utc> {
    format!("{date}T12:00:00Z").parse().unwrap()
}

#[test]
fn a_renewal_keeps_its_day_or_the_end_of_the_month() {
    for dates in [
        ["2026-12-15", "2027-01-15", "2027-02-15", "2027-03-15"],
        ["2027-01-31", "2027-02-28", "2027-03-31", "2027-04-30"],
        ["2027-12-30", "2028-01-30", "2028-02-29", "2028-03-31"],
    ] {
        for pair in dates.windows(2) {
            assert_eq!(a_month_after(noon(pair[0])), noon(pair[1]));
        }
    }
}

#[test]
fn only_a_payment_that_is_over_a_day_late_shifts_the_later_ones() {
    let due_at = noon("2027-03-10");
    assert_eq!(paid_until(due_at, noon("2027-02-20")), noon("2027-04-10"));
    assert_eq!(paid_until(due_at, due_at + TimeDelta::hours(20)), noon("2027-04-10"));
    assert_eq!(paid_until(due_at, noon("2027-06-01")), noon("2027-07-01"));
}
