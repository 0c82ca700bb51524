//! Lets time pass in Postgres, by moving the stored times into the past.

use std::{fmt::Write as _, time::Duration};

/// The suffixes of the tables of keys, each with its times.
pub(crate) const KEYS: &[(&str, &str)] = &[
    ("", "claimed_at lease_until repeat_until created_at ended_at expires_at"),
    ("_late", "looked_until written_at"),
];

/// The other tables.
pub(crate) const OTHERS: &[(&str, &str)] = &[
    ("_part", "expires_at"),
    ("_inbox", "received_at expires_at"),
    ("_outbox", "created_at due_at published_at expires_at dead_at"),
];

/// Returns the statements as one message, so that they also work through a pooler.
pub(crate) fn moved_back(table: &str, tables: &[(&str, &str)], by: Duration) -> String {
    // Postgres 14 reads the number in an interval's text into 32 bits, which is 35 minutes.
    let by = format!("{} * interval '1 microsecond'", by.as_micros());
    // Citus subtracts only from times without a zone.
    let back = |time| format!("{time} = timezone('UTC', timezone('UTC', {time}) - {by})");
    let mut sql = String::new();
    for (suffix, times) in tables {
        let times: Vec<_> = times.split(' ').map(back).collect();
        let _infallible = write!(sql, "UPDATE {table}{suffix} SET {};", times.join(", "));
    }
    sql
}
