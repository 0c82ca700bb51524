//! Reads a keyring from bytes, text, a file or the environment. No error quotes its input, which may be a
//! key.

use std::{env, fs::File, io::Read as _, path::Path, str::FromStr, sync::Arc};

use zeroize::Zeroizing;

use super::{Key, Keyring, Mode};
use crate::error::Invalid;

const MAX_FILE: u16 = 16 << 10;

impl Keyring {
    /// Creates a keyring from 32 random bytes, such as a data key from your key service. That key writes.
    ///
    /// # Errors
    /// [`Invalid`] for another length.
    pub fn new(key: &[u8]) -> Result<Self, Invalid> {
        Ok(Self { first: Arc::new(Key::new(key)?), others: Vec::new(), mode: Mode::Sealing })
    }

    /// Adds a key that only reads.
    ///
    /// # Errors
    /// [`Invalid`] unless it has 32 bytes.
    pub fn also(mut self, key: &[u8]) -> Result<Self, Invalid> {
        self.others.push(Arc::new(Key::new(key)?));
        Ok(self)
    }

    /// Reads the text of a keyring from `IDEM_KEYRING`, or from the file that `IDEM_KEYRING_FILE` names.
    ///
    /// # Errors
    /// [`Invalid`] if both or none are set, so that a missing variable never turns encryption off. Also if
    /// the file cannot be read, or the text is wrong.
    pub fn from_env() -> Result<Self, Invalid> {
        match ["IDEM_KEYRING", "IDEM_KEYRING_FILE"].map(|name| env::var_os(name).filter(|it| !it.is_empty()))
        {
            [Some(text), None] => Self::from_bytes(&Zeroizing::new(text.into_encoded_bytes())),
            [None, Some(path)] => Self::from_file(path),
            [None, None] => Err(Invalid::new("IDEM_KEYRING or IDEM_KEYRING_FILE", "set")),
            [Some(_), Some(_)] => Err(Invalid::new("IDEM_KEYRING_FILE", "unset while IDEM_KEYRING is set")),
        }
    }

    /// Reads the text of a keyring from a file of at most 16 KiB.
    ///
    /// # Errors
    /// [`Invalid`] if the file cannot be read, or the text is wrong.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Invalid> {
        // The buffer is allocated in full, because a buffer that grows would leave copies of the keys in
        // memory.
        let mut text = Zeroizing::new(Vec::with_capacity(2 * usize::from(MAX_FILE)));
        let read =
            File::open(path).and_then(|file| file.take(u64::from(MAX_FILE) + 1).read_to_end(&mut text));
        match read {
            Ok(size) if size <= MAX_FILE.into() => Self::from_bytes(&text),
            Ok(_) => Err(Invalid::new("the keyring's file", "at most 16384 bytes")),
            Err(error) => Err(Invalid::new("the keyring's file", format!("readable: {error}"))),
        }
    }

    fn from_bytes(text: &[u8]) -> Result<Self, Invalid> {
        let not_text = |_| Invalid::new("the keyring", "text, with keys from `openssl rand -hex 32`");
        str::from_utf8(text).map_err(not_text)?.parse()
    }
}

impl FromStr for Keyring {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let lines = text.trim_start_matches('\u{feff}').lines().filter_map(|line| line.split('#').next());
        let words = lines.flat_map(|line| line.split(|it: char| it == ',' || it.is_whitespace()));
        let (mut keys, mut mode) = (Vec::new(), Mode::Sealing);
        for (word, number) in words.filter(|word| !word.is_empty()).zip(1..) {
            match (word, mode) {
                ("read-only", Mode::Sealing | Mode::ReadOnly) => mode = Mode::ReadOnly,
                ("strict", Mode::Sealing | Mode::Strict) => mode = Mode::Strict,
                ("read-only" | "strict", _) => {
                    return Err(Invalid::new("the keyring", "without `read-only` if it has `strict`"));
                }
                _ => keys.push(Arc::new(Key::new(&*decode(word).ok_or_else(|| wrong(word, number))?)?)),
            }
        }
        let mut keys = keys.into_iter();
        let first = keys.next().ok_or(Invalid::new("the keyring", "a list with at least one key"))?;
        Ok(Self { first, others: keys.collect(), mode })
    }
}

fn decode(word: &str) -> Option<Zeroizing<[u8; 32]>> {
    let mut key = Zeroizing::new([0; 32]);
    hex::decode_to_slice(word, &mut *key).ok().map(|()| key)
}

fn wrong(word: &str, number: usize) -> Invalid {
    let length = word.chars().count();
    Invalid::new(
        "each entry of the keyring",
        format!(
            "64 hex digits from `openssl rand -hex 32`, `read-only` or `strict`; entry {number} is not, and has \
             {length} characters"
        ),
    )
}
