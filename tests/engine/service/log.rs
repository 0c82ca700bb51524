//! Collects the log lines of each test's thread.

use std::{cell::RefCell, io, sync::Once};

thread_local! {
    static LINES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct ThreadLog;

impl io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Begins to collect, unless another test has done so.
pub(crate) fn collect() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| tracing_subscriber::fmt().with_writer(|| ThreadLog).init());
}

#[track_caller]
pub(crate) fn assert_has(text: &str) {
    let lines = String::from_utf8(LINES.take()).unwrap();
    assert!(lines.contains(text), "the log lacks {text:?}: {lines}");
}

/// Returns the lines with this text, and forgets all.
pub(crate) fn lines_with(text: &str) -> Vec<String> {
    let lines = String::from_utf8(LINES.take()).unwrap();
    lines.lines().filter(|line| line.contains(text)).map(ToOwned::to_owned).collect()
}
