//! The log on standard error, which a command can hold back until it knows whether anybody needs it.

use std::{
    io::{self, Write},
    sync::{Mutex, MutexGuard, PoisonError},
};

/// What is logged beyond so many bytes is dropped while the log is held back.
const MAX_HELD: usize = 1 << 20;

static HELD: Mutex<Option<Vec<u8>>> = Mutex::new(None);

fn held() -> MutexGuard<'static, Option<Vec<u8>>> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Forgets what was held back, and holds back all that follows.
pub(crate) fn hold_anew() {
    *held() = Some(Vec::new());
}

/// Prints what was held back.
pub(crate) fn show() -> io::Result<()> {
    let lines = held().as_mut().map(std::mem::take);
    io::stderr().write_all(&lines.unwrap_or_default())
}

pub(crate) struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match &mut *held() {
            None => io::stderr().write_all(line)?,
            Some(held) if held.len() < MAX_HELD => held.extend_from_slice(line),
            Some(_) => {}
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
