//! The question in a command, and the key that it is about.

use bytes::Bytes;

use crate::redis::resp::Message;

/// Commands for the connection or the server. In all other commands the first argument is a key.
const ABOUT_NO_KEY: [&str; 17] = [
    "AUTH", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "DBSIZE", "ECHO", "EXEC", "FLUSHALL", "FLUSHDB",
    "HELLO", "INFO", "MULTI", "PING", "QUIT", "SCRIPT", "SELECT",
];
/// Commands that run a script. Their arguments are its text or digest, the number of keys, and the keys.
const SCRIPTS: [&str; 6] = ["EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO"];

/// Two commands are the same question if they differ only in the values that they write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Question {
    /// The command, or the script.
    what: Bytes,
    key: Bytes,
    /// The position of the key.
    at: usize,
}

impl Question {
    /// Returns `None` for a command without a key, and for the probe with which the cache connects.
    pub(crate) fn of(command: &Message) -> Option<Self> {
        let words = command.words();
        let name = String::from_utf8_lossy(words.first()?).to_ascii_uppercase();
        let (what, at) = match name.as_str() {
            name if ABOUT_NO_KEY.contains(&name) => return None,
            name if SCRIPTS.contains(&name) => (words.get(1)?.clone(), 3),
            _ => (name.into(), 1),
        };
        // A script may have arguments but no key.
        if at == 3 && words.get(2)? == "0" {
            return None;
        }
        let key = words.get(at).filter(|key| !String::from_utf8_lossy(key).contains(":probe:"))?;
        Some(Self { what, key: key.clone(), at })
    }

    pub(crate) fn is_same_of_another_key(&self, other: &Self) -> bool {
        self.what == other.what && self.key != other.key
    }

    /// The same command with another key.
    pub(crate) fn about(&self, command: &Message, key: &str) -> Message {
        let mut words = command.words();
        if let Some(word) = words.get_mut(self.at) {
            *word = key.to_owned().into();
        }
        Message::command(&words)
    }
}
