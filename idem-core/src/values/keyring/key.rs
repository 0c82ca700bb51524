//! One encryption key, and the cipher that uses it.
//!
//! **Source:** RFC 5297 (AES-SIV), RFC 5869 (HKDF).

use aes_siv::{KeyInit as _, siv::Aes256Siv};
use hkdf::Hkdf;
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::error::Invalid;

pub(super) struct Key {
    id: [u8; 4],
    /// The secret is boxed, so that moving the key leaves no copy of the secret in memory.
    secret: Box<Zeroizing<[u8; 64]>>,
}

impl Key {
    pub(super) fn new(bytes: &[u8]) -> Result<Self, Invalid> {
        let wrong = || Invalid::new("encryption key", "32 random bytes").seen(bytes.len());
        if bytes.len() != 32 {
            return Err(wrong());
        }
        let mut key = Self { id: [0; 4], secret: Box::new(Zeroizing::new([0; 64])) };
        let hkdf = Hkdf::<Sha256>::new(None, bytes);
        hkdf.expand(b"idem key id 1", &mut key.id).map_err(|_| wrong())?;
        hkdf.expand(b"idem aes-256-siv 1", &mut **key.secret).map_err(|_| wrong())?;
        Ok(key)
    }

    pub(super) fn id(&self) -> [u8; 4] {
        self.id
    }

    pub(super) fn seal(&self, associated: &[u8], plain: &[u8]) -> Vec<u8> {
        self.cipher()
            .encrypt([associated], plain)
            .unwrap_or_else(|_| unreachable!("only over 126 items fail"))
    }

    pub(super) fn open(&self, associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.cipher().decrypt([associated], sealed).ok()
    }

    fn cipher(&self) -> Aes256Siv {
        Aes256Siv::new((&**self.secret).into())
    }
}
