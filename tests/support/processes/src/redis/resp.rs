//! Messages of the Redis protocol, RESP2 and RESP3: where a message ends, and its values.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

/// A command or a reply with its original bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) bytes: Bytes,
    /// The positions of its strings and numbers, from first to last, at any depth.
    pub(crate) values: Vec<Range<usize>>,
}

impl Message {
    /// Takes the first message out of `buffer`, once it is complete.
    pub(crate) fn take(buffer: &mut BytesMut) -> Option<Self> {
        let mut values = Vec::new();
        let (mut at, mut missing) = (0, 1);
        while missing > 0 {
            missing -= 1;
            let line = buffer.get(at..)?;
            let line = line.get(..line.windows(2).position(|two| two == b"\r\n")?)?;
            let rest = at + 1..at + line.len();
            at += line.len() + 2;
            let length = || std::str::from_utf8(line.get(1..)?).ok()?.parse::<usize>().ok();
            match line.first() {
                // A string. Without a length it is null.
                Some(b'$' | b'=' | b'!') => {
                    if let Some(length) = length() {
                        values.push(at..at + length);
                        at += length + 2;
                    }
                }
                Some(b'*' | b'~' | b'>') => missing += length().unwrap_or(0),
                Some(b'%') => missing += 2 * length().unwrap_or(0),
                // An attribute comes before the value that it describes.
                Some(b'|') => missing += 2 * length().unwrap_or(0) + 1,
                _ => values.push(rest),
            }
        }
        (at <= buffer.len()).then(|| Self { bytes: buffer.split_to(at).freeze(), values })
    }

    /// A command as clients send it.
    pub(crate) fn command<T: AsRef<[u8]>>(words: &[T]) -> Self {
        let mut bytes = BytesMut::from(format!("*{}\r\n", words.len()).as_bytes());
        let mut values = Vec::new();
        for word in words.iter().map(AsRef::as_ref) {
            bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            values.push(bytes.len()..bytes.len() + word.len());
            bytes.extend_from_slice(word);
            bytes.extend_from_slice(b"\r\n");
        }
        Self { bytes: bytes.freeze(), values }
    }

    pub(crate) fn words(&self) -> Vec<Bytes> {
        self.values.iter().map(|value| self.bytes.slice(value.clone())).collect()
    }

    pub(crate) fn is_error(&self) -> bool {
        matches!(self.bytes.first(), Some(b'-' | b'!'))
    }

    /// A message without a request, for example to a subscriber.
    pub(crate) fn is_push(&self) -> bool {
        self.bytes.first() == Some(&b'>')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_taken_once_it_is_whole_and_no_earlier() {
        let replies: [(&[u8], &[&str]); 9] = [
            (b"+OK\r\n", &["OK"]),
            (b"-ERR no\r\n", &["ERR no"]),
            (b":-12\r\n", &["-12"]),
            (b"$-1\r\n", &[]),
            (b"_\r\n", &[""]),
            (b"$4\r\n\r\n\r\n\r\n", &["\r\n\r\n"]),
            (b"*3\r\n$1\r\na\r\n*-1\r\n*1\r\n:7\r\n", &["a", "7"]),
            (b"%1\r\n+a\r\n~2\r\n#t\r\n,1.5\r\n", &["a", "t", "1.5"]),
            (b"|1\r\n+ttl\r\n:3\r\n$1\r\nx\r\n", &["ttl", "3", "x"]),
        ];
        for (bytes, values) in replies {
            for cut in 0..bytes.len() {
                let mut part = BytesMut::from(&bytes[..cut]);
                assert_eq!(Message::take(&mut part), None, "{cut} of {bytes:?}");
                assert_eq!(part, bytes[..cut]);
            }
            let mut buffer = BytesMut::from([bytes, b"+next"].concat().as_slice());
            let message = Message::take(&mut buffer).unwrap();
            assert_eq!((&message.bytes[..], &buffer[..]), (bytes, &b"+next"[..]));
            assert_eq!(message.words(), values);
        }
    }

    #[test]
    fn a_command_reads_as_it_was_written() {
        let command = Message::command(&["SET", "", "\r\n"]);
        assert_eq!(Message::take(&mut BytesMut::from(&command.bytes[..])), Some(command));
    }
}
