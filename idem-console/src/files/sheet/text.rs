//! Decodes a file piece by piece, into UTF-8 with `\n` at the ends of its lines.

use std::io::{self, Cursor, Read};

use encoding_rs::{Decoder, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::UNDECODED;
use crate::Refused;

/// The encoding is told from so many bytes, which are all of a file that is read whole.
pub(super) const SAMPLE: usize = 16 << 20;
/// Both sizes are even, so that only the last piece can end in half a unit of UTF-16.
const FIRST_PIECE: usize = SAMPLE + 2;
const PIECE: usize = 1 << 16;

/// A byte of another encoding spoils only its character. A refusal is an [`io::Error`] with a [`Refused`] in it.
pub(super) struct Text<R> {
    source: R,
    decoder: Decoder,
    piece: Cursor<String>,
    has_ended: bool,
    /// The last character that was decoded, before the ends of lines were replaced.
    last: Option<char>,
    has_undecoded: bool,
}

impl<R: Read> Text<R> {
    pub(super) fn open(mut source: R) -> io::Result<Self> {
        let bytes = read_piece(&mut source, FIRST_PIECE)?;
        let has_ended = bytes.len() < FIRST_PIECE;
        let decoder = encoding_of(&bytes, has_ended).new_decoder_without_bom_handling();
        let mut text =
            Self { source, decoder, piece: Cursor::default(), has_ended, last: None, has_undecoded: false };
        let first = text.decode(bytes)?;
        if first.starts_with("%PDF") {
            return Err(no_text());
        }
        text.piece = Cursor::new(first.trim_start_matches('\u{feff}').to_owned());
        Ok(text)
    }

    fn decode(&mut self, mut bytes: Vec<u8>) -> io::Result<String> {
        if [UTF_16LE, UTF_16BE].contains(&self.decoder.encoding()) {
            bytes.truncate(bytes.len() / 2 * 2);
        }
        let room = self.decoder.max_utf8_buffer_length(bytes.len()).ok_or(io::ErrorKind::OutOfMemory)?;
        let mut decoded = String::with_capacity(room);
        let _all_fits = self.decoder.decode_to_string(&bytes, &mut decoded, self.has_ended);
        if decoded.contains('\0') {
            return Err(no_text());
        }
        self.has_undecoded |= decoded.contains(char::REPLACEMENT_CHARACTER);
        let without_split_end = decoded.strip_prefix('\n').filter(|_| self.last == Some('\r'));
        self.last = decoded.chars().next_back().or(self.last);
        Ok(without_split_end.unwrap_or(&decoded).replace("\r\n", "\n").replace('\r', "\n"))
    }
}

impl<R> Text<R> {
    /// The text of the first [`SAMPLE`] bytes, as long as nothing has been read.
    pub(super) fn start(&self) -> &str {
        self.piece.get_ref()
    }

    /// Whether the text that was decoded so far ends with a whole line.
    pub(super) fn ends_line(&self) -> bool {
        matches!(self.last, Some('\n' | '\r'))
    }

    /// Returns the end of a sentence about a word that was not found, if the encoding may be the cause.
    pub(super) fn doubt(&self) -> String {
        if self.has_undecoded {
            format!(". Some of the text {UNDECODED}")
        } else if self.decoder.encoding() == WINDOWS_1252 {
            ". The file was read as Windows-1252; if it has another encoding, save it as CSV in UTF-8"
                .to_owned()
        } else {
            String::new()
        }
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.piece.read(buffer)?;
            if length > 0 || self.has_ended || buffer.is_empty() {
                return Ok(length);
            }
            let bytes = read_piece(&mut self.source, PIECE)?;
            self.has_ended = bytes.len() < PIECE;
            self.piece = Cursor::new(self.decode(bytes)?);
        }
    }
}

fn read_piece(source: impl Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(PIECE);
    source.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn no_text() -> io::Error {
    let why = "the file is no CSV text: unpack it, or save the workbook as CSV";
    io::Error::other(Refused::Decision(why.to_owned()))
}

fn encoding_of(start: &[u8], is_whole: bool) -> &'static Encoding {
    // A character that the end of the sample cuts is no damage.
    let end = if is_whole { start.len() } else { start.iter().rposition(u8::is_ascii).unwrap_or(0) };
    let (sample, _) = start.split_at(end);
    utf16_of(start).unwrap_or_else(|| if is_windows_1252(sample) { WINDOWS_1252 } else { UTF_8 })
}

/// Any bytes decode as Windows-1252, so this excludes damaged UTF-8, and alphabets that have no ASCII letters.
fn is_windows_1252(bytes: &[u8]) -> bool {
    if str::from_utf8(bytes).is_ok() {
        return false;
    }
    let (mut decoded, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        decoded += chunk.valid().chars().filter(|it| !it.is_ascii()).count();
        invalid += usize::from(!chunk.invalid().is_empty());
    }
    let mut words = bytes.split(|it| it.is_ascii() && !it.is_ascii_alphabetic());
    invalid > decoded && !words.any(|word| word.len() > 2 && word.iter().all(|it| *it >= 0xc0))
}

fn utf16_of(bytes: &[u8]) -> Option<&'static Encoding> {
    match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, _, 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] | [0, 1..=255, 0, _, ..] => Some(UTF_16BE),
        _ => None,
    }
}

/// Recognises UTF-16, as Windows writes it, by its byte order mark or by the zeros in its first characters.
pub fn utf16(bytes: &[u8]) -> Option<Vec<u16>> {
    let unit = if utf16_of(bytes)? == UTF_16LE { u16::from_le_bytes } else { u16::from_be_bytes };
    Some(bytes.as_chunks().0.iter().copied().map(unit).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_or_the_end_of_a_line_survives_the_border_between_two_pieces() {
        let wide = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>();
        for (unit, end, expected) in [
            (&b"a"[..], "€\n".into(), "€\n"),
            (b"a", b"\r\n\r\n".to_vec(), "\n\n"),
            (b"\0a", wide("💶\r"), "💶\n"),
        ] {
            let before = FIRST_PIECE / unit.len() - 1;
            let file = [unit.repeat(before), end].concat();
            let text = io::read_to_string(Text::open(&file[..]).unwrap()).unwrap();
            assert_eq!(&text[before..], expected);
        }
    }
}
