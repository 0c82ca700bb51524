//! Decodes a file piece by piece, into UTF-8 with `\n` at the ends of its lines.

use std::{
    io::{self, BufRead as _, Cursor, Read},
    str::FromStr,
};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use idem_core::error::Invalid;

use crate::Refused;

/// The separator is told from the first piece.
const PIECE: u64 = 1 << 20;

/// The encoding of a file that has no byte order mark. The default is UTF-8.
#[derive(Clone, Copy, Debug)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Default for Encoding {
    fn default() -> Self {
        Self(encoding_rs::UTF_8)
    }
}

impl FromStr for Encoding {
    type Err = Invalid;

    fn from_str(label: &str) -> Result<Self, Invalid> {
        let known = encoding_rs::Encoding::for_label_no_replacement(label.as_bytes()).map(Self);
        known
            .ok_or(Invalid::new("the encoding", "one such as utf-8, windows-1252, windows-1250 or shift_jis"))
    }
}

/// A byte of another encoding spoils only its character. A refusal is an [`io::Error`] with a [`Refused`] in it.
pub(super) struct Text<R> {
    source: io::BufReader<DecodeReaderBytes<R, Vec<u8>>>,
    piece: Cursor<String>,
    /// The last character that was decoded, before the ends of lines were replaced.
    last: Option<char>,
    pub(super) has_undecoded: bool,
}

impl<R: Read> Text<R> {
    pub(super) fn open(source: R, encoding: Encoding) -> io::Result<Self> {
        let source = DecodeReaderBytesBuilder::new()
            .encoding(Some(encoding.0))
            .bom_override(true)
            .strip_bom(true)
            .build(source);
        let mut text = Self {
            source: io::BufReader::new(source),
            piece: Cursor::default(),
            last: None,
            has_undecoded: false,
        };
        text.read_piece()?;
        if text.start().starts_with("%PDF") { Err(no_text()) } else { Ok(text) }
    }

    /// Returns whether there was another piece.
    fn read_piece(&mut self) -> io::Result<bool> {
        let mut bytes = Vec::new();
        self.source.by_ref().take(PIECE).read_to_end(&mut bytes)?;
        // The piece may have ended inside a character.
        while let Some(&byte) = self.source.fill_buf()?.first().filter(|byte| **byte & 0xc0 == 0x80) {
            bytes.push(byte);
            self.source.consume(1);
        }
        let decoded = String::from_utf8(bytes).map_err(io::Error::other)?;
        if decoded.contains('\0') {
            return Err(no_text());
        }
        self.has_undecoded |= decoded.contains(char::REPLACEMENT_CHARACTER);
        let without_split_end = decoded.strip_prefix('\n').filter(|_| self.last == Some('\r'));
        self.last = decoded.chars().next_back().or(self.last);
        self.piece =
            Cursor::new(without_split_end.unwrap_or(&decoded).replace("\r\n", "\n").replace('\r', "\n"));
        Ok(!decoded.is_empty())
    }
}

impl<R> Text<R> {
    /// The first piece, as long as nothing has been read.
    pub(super) fn start(&self) -> &str {
        self.piece.get_ref()
    }

    /// Whether the text that was decoded so far ends with a whole line.
    pub(super) fn ends_line(&self) -> bool {
        matches!(self.last, Some('\n' | '\r'))
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.piece.read(buffer)?;
            if length > 0 || buffer.is_empty() || !self.read_piece()? {
                return Ok(length);
            }
        }
    }
}

fn no_text() -> io::Error {
    let why = "the file is no CSV text: unpack it, or save the workbook as CSV. UTF-16 needs a byte order mark, or \
               has to be named as the encoding";
    io::Error::other(Refused::Decision(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_or_the_end_of_a_line_survives_the_border_between_two_pieces() {
        for (end, expected) in [("€\n", "€\n"), ("\r\n\r\n", "\n\n"), ("💶\r", "💶\n")] {
            let before = usize::try_from(PIECE).unwrap() - 1;
            let file = "a".repeat(before) + end;
            let text = io::read_to_string(Text::open(file.as_bytes(), Encoding::default()).unwrap()).unwrap();
            assert_eq!(&text[before..], expected);
        }
    }
}
