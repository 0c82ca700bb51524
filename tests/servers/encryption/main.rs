//! Encryption with the engine, the worker and the relay on real stores.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod markers;
mod member;
mod shop;
mod stories;
mod suites;

use std::{
    io,
    sync::{Mutex, Once},
};

use idem::{KeyId, Scope, encryption::Keyring, store::Key};
use tracing::Level;
use tracing_subscriber::{filter::Targets, prelude::*};

fn keyring(byte: u8) -> Keyring {
    Keyring::new(&[byte; 32]).unwrap()
}

fn key_id(byte: u8) -> String {
    keyring(byte).key_ids().remove(0)
}

/// Each call gives a new key, so that its lines in the shared log are its own.
fn id() -> KeyId {
    log();
    let key = idem::store::OperationId::random().to_string();
    KeyId::new(Scope::new("acct_7").unwrap(), Key::new(&key).unwrap())
}

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Collects every line of idem, from the first call on.
fn log() {
    static START: Once = Once::new();
    START.call_once(|| {
        let all = Targets::new().with_target("idem", Level::TRACE).with_default(Level::INFO);
        let lines =
            tracing_subscriber::fmt().with_max_level(Level::TRACE).with_ansi(false).with_writer(|| Log);
        lines.finish().with(all).init();
    });
}

/// Returns whether one line has all of these texts.
fn is_logged(texts: &[&str]) -> bool {
    let log = LOG.lock().unwrap();
    String::from_utf8_lossy(&log).lines().any(|line| texts.iter().all(|text| line.contains(text)))
}
