//! Shows that a long command is at work.

use std::{
    fmt,
    io::{self, Write as _},
    time::Duration,
};

use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(1);

/// Writes at most one line a second to the standard error, and none in the first second.
pub(crate) struct Progress {
    next: Instant,
}

impl Progress {
    pub(crate) fn start() -> Self {
        Self { next: Instant::now() + EVERY }
    }

    pub(crate) fn tell(&mut self, line: fmt::Arguments<'_>) {
        if Instant::now() >= self.next {
            self.next = Instant::now() + EVERY;
            // The command goes on without a reader.
            let _ = writeln!(io::stderr(), "{line}");
        }
    }
}
