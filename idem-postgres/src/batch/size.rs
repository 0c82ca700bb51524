//! The largest size of a batch, learned from the time that batches take.

use std::time::Duration;

/// The largest batch, in rows. More rows make each wait longer and save little.
const MOST: u16 = 256;

/// The rows of a batch may take this long, or as long as the statement takes without them.
const LONGEST: Duration = Duration::from_millis(250);

/// The largest number of rows of the next batch.
///
/// Slow rows call for smaller batches, because each row makes the others wait. A slow commit calls for larger
/// ones, because the rows share it. So a slow batch is followed by a smaller one, and the difference tells
/// which of them is slow.
pub(super) struct Size {
    rows: u16,
    /// The time of a statement without rows.
    statement: Duration,
    /// The last batch that was too slow.
    slow: Option<(u16, Duration)>,
}

impl Size {
    pub(super) fn new() -> Self {
        Self { rows: 16, statement: Duration::ZERO, slow: None }
    }

    pub(super) fn rows(&self) -> usize {
        self.rows.into()
    }

    /// Learns from a batch that got its reply after this time, or ended without a reply.
    pub(super) fn learn(&mut self, rows: usize, took: Duration, has_reply: bool) {
        let rows = u16::try_from(rows).unwrap_or(MOST);
        if !has_reply {
            if took > LONGEST {
                *self = Self { rows: 1, ..Self::new() };
            }
            return;
        }
        if let Some((more, longer)) = self.slow.take_if(|(more, _)| rows <= *more / 2) {
            let of_rows = longer.saturating_sub(took) * u32::from(rows) / u32::from(more - rows);
            self.statement = took.saturating_sub(of_rows);
        } else if rows == 1 {
            self.statement = took;
        }
        self.statement = self.statement.min(took);
        let (of_rows, longest) = (took.saturating_sub(self.statement), self.statement.max(LONGEST));
        if of_rows > longest && rows > 1 {
            let fitting = (longest * u32::from(rows)).as_micros() / of_rows.as_micros();
            self.rows = u16::try_from(fitting).unwrap_or(MOST).clamp(1, self.rows.min(rows / 2));
            self.slow = Some((rows, took));
        } else if rows == self.rows {
            self.rows = (self.rows * 2).min(MOST);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    /// The sizes of batches while many calls wait.
    fn sizes(size: &mut Size, statement: u64, row: u64) -> Vec<usize> {
        let next = |_| {
            let rows = size.rows();
            let took = Duration::from_millis(statement + row * rows as u64);
            size.learn(rows, took.min(TIMEOUT), took < TIMEOUT);
            rows
        };
        (0..12).map(next).collect()
    }

    #[test]
    fn groups_grow_while_they_are_fast() {
        assert_eq!(sizes(&mut Size::new(), 2, 0)[..5], [16, 32, 64, 128, 256]);
    }

    #[test]
    fn slow_rows_go_in_small_groups_until_they_are_fast_again() {
        let mut size = Size::new();
        assert_eq!(sizes(&mut size, 2, 200)[..5], [16, 1, 2, 1, 2]);
        assert_eq!(sizes(&mut size, 2, 0).last(), Some(&256));
        assert_eq!(sizes(&mut size, 2, 200)[..5], [256, 1, 2, 4, 1]);
    }

    #[test]
    fn slow_statements_go_in_large_groups() {
        for statement in [130, 200, 251, 300, 1000] {
            let mut size = Size::new();
            assert_eq!(sizes(&mut size, statement, 0).last(), Some(&256), "{statement} ms");
            assert_eq!(sizes(&mut size, 2, 200).iter().max(), Some(&256));
            assert_eq!(sizes(&mut size, statement, 0).last(), Some(&256), "{statement} ms after slow rows");
        }
    }
}
