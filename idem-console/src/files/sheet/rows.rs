//! Reads the rows of a file as a stream, and keeps only the current one.

use std::{
    cmp::Reverse,
    collections::HashMap,
    io::{self, Read},
};

use idem_core::BoxError;

use super::{Encoding, HEAD, Row, text::Text};
use crate::Refused;

/// In bytes of UTF-8. It is more than a file that is read whole can decode to.
const LONGEST_ROW: usize = 64 << 20;

/// The rows that have a filled cell. An error is a [`Refused`], unless the source has failed.
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Rows<R>(Parser<Text<R>>);

impl<R: Read> Rows<R> {
    /// Finds the separator of a file whose header may have these `names`.
    ///
    /// # Errors
    /// The file is no text, or cannot be read.
    pub fn open(source: R, encoding: Encoding, names: &[&str]) -> Result<Self, BoxError> {
        let text = Text::open(source, encoding).map_err(cause)?;
        let instructed = instructed(text.start());
        let separator = instructed.unwrap_or_else(|| separator_of(text.start(), names));
        Ok(Self(Parser::new(text, separator, instructed.is_some())))
    }

    pub(super) fn text(&self) -> &Text<R> {
        &self.0.reader.get_ref().source
    }
}

impl<R: Read> Iterator for Rows<R> {
    type Item = Result<Row, BoxError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(|parsed| match parsed {
            Ok(Parsed { row, flaw: Some(flaw) }) => {
                Some(Err(Refused::Decision(format!("row {} {flaw}", row.number)).into()))
            }
            Ok(Parsed { row, .. }) => (row.filled() > 0).then_some(Ok(row)),
            Err(error) => Some(Err(cause(error))),
        })
    }
}

/// Takes a refusal out of the error that has carried it through the readers.
fn cause(error: io::Error) -> BoxError {
    error.downcast::<Refused>().map_or_else(BoxError::from, BoxError::from)
}

/// Excel takes a first line such as `sep=;` as an instruction, and not as a row.
fn instructed(text: &str) -> Option<u8> {
    text.strip_prefix("sep=")?.bytes().next().filter(u8::is_ascii)
}

/// Under the right separator, a row has the most of these names. Otherwise it gives the largest table of rows with
/// one width.
fn separator_of(text: &str, names: &[&str]) -> u8 {
    let best = (*b",;\t|").into_iter().min_by_key(|separator| {
        let rows = Parser::new(text.as_bytes(), *separator, false).map_while(Result::ok).take(4 * HEAD);
        let rows: Vec<_> = rows.map(|it| it.row).filter(|row| row.cells.len() > 1).collect();
        let mut separators: HashMap<usize, usize> = HashMap::new();
        for row in &rows {
            *separators.entry(row.cells.len()).or_default() += row.cells.len() - 1;
        }
        let known = rows.iter().take(HEAD).map(|row| row.named(names)).max();
        Reverse((known, separators.into_values().max()))
    });
    best.unwrap_or(b',')
}

struct Parsed {
    row: Row,
    /// Why the row may have run over the rows after it, or its cells may have moved.
    flaw: Option<&'static str>,
}

/// Takes the bytes of a row that has a cell of several lines.
fn flaw_of(row: &[u8], separator: u8) -> Option<&'static str> {
    if row.split(|it| *it == b'"').count().is_multiple_of(2) {
        return Some("opens a quote that is never closed");
    }
    let mut rest = row;
    while !rest.is_empty() {
        let (quoted, after) = rest.split_at(quoted_length(rest));
        let end = after.iter().position(|it| *it == separator || *it == b'\n').unwrap_or(after.len());
        let (tail, next) = after.split_at(end);
        if quoted.contains(&b'\n') && !tail.trim_ascii().is_empty() {
            return Some(
                "has a cell of several lines with text after its closing quote, so two stray quotes may hide \
                 the rows between them; export the file with quoting",
            );
        }
        rest = next.get(1..).unwrap_or_default();
    }
    None
}

/// The length of the quoted start of a cell, with its quotes. A doubled quote closes one part and opens the next.
fn quoted_length(cell: &[u8]) -> usize {
    let mut rest = cell;
    while let Some(inner) = rest.strip_prefix(b"\"") {
        let closed = inner.iter().position(|it| *it == b'"').map_or(inner.len(), |at| at + 1);
        rest = inner.split_at(closed).1;
    }
    cell.len() - rest.len()
}

struct Parser<R> {
    reader: csv::Reader<Raw<R>>,
    record: csv::StringRecord,
    separator: u8,
    /// The first line is an instruction, and is still to come.
    has_instruction: bool,
}

impl<R: Read> Parser<R> {
    fn new(source: R, separator: u8, has_instruction: bool) -> Self {
        let raw = Raw { source, bytes: Vec::new(), start: 0, last_row: 0 };
        let reader =
            csv::ReaderBuilder::new().has_headers(false).flexible(true).delimiter(separator).from_reader(raw);
        Self { reader, record: csv::StringRecord::new(), separator, has_instruction }
    }

    fn parse(&mut self) -> io::Result<Option<Parsed>> {
        let start = self.reader.position().byte();
        if !self.reader.read_record(&mut self.record).map_err(io_error)? {
            return Ok(None);
        }
        let length = usize::try_from(self.reader.position().byte() - start).map_err(io::Error::other)?;
        let raw = self.reader.get_mut();
        let bytes = raw.bytes.get(raw.start..raw.start + length).ok_or(io::ErrorKind::UnexpectedEof)?;
        let empty_lines = bytes.iter().take_while(|it| **it == b'\n').count();
        let has_several_lines = self.record.as_slice().contains('\n');
        let flaw = has_several_lines.then(|| flaw_of(bytes, self.separator)).flatten();
        let is_cut = |cell: &str| cell.starts_with(" \"") && cell.matches('"').count() == 1;
        let flaw = flaw.or(self.record.iter().any(is_cut).then_some(
            "has a blank before a quoted cell with a separator in it; save the file without those blanks",
        ));
        let is_instruction = std::mem::take(&mut self.has_instruction);
        let number = raw.last_row + empty_lines + usize::from(!is_instruction);
        raw.start += length;
        raw.last_row = number;
        let cell = |cell| if is_instruction { String::new() } else { plain(cell) };
        Ok(Some(Parsed { row: Row { number, cells: self.record.iter().map(cell).collect() }, flaw }))
    }
}

impl<R: Read> Iterator for Parser<R> {
    type Item = io::Result<Parsed>;

    fn next(&mut self) -> Option<Self::Item> {
        self.parse().transpose()
    }
}

fn io_error(error: csv::Error) -> io::Error {
    // The text is UTF-8, and rows may have any width, so nothing else can fail.
    if let csv::ErrorKind::Io(error) = error.into_kind() { error } else { io::ErrorKind::InvalidData.into() }
}

/// Exports write `="007"` so that a spreadsheet keeps the zeros.
fn plain(cell: &str) -> String {
    // After a blank, the parser takes quotes for text.
    let is_after_blank = cell.starts_with(' ');
    let cell = cell.trim();
    if let Some(quoted) =
        cell.strip_prefix('"').and_then(|it| it.strip_suffix('"')).filter(|_| is_after_blank)
    {
        return quoted.replace("\"\"", "\"").trim().to_owned();
    }
    cell.strip_prefix("=\"").and_then(|text| text.strip_suffix('"')).unwrap_or(cell).to_owned()
}

/// Keeps the bytes of the current row, since the parser tells neither of empty lines nor of quotes.
struct Raw<R> {
    source: R,
    bytes: Vec<u8>,
    /// Where the current row begins in `bytes`.
    start: usize,
    /// The number of the row before it.
    last_row: usize,
}

impl<R: Read> Read for Raw<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.bytes.drain(..std::mem::take(&mut self.start));
        if self.bytes.len() > LONGEST_ROW {
            return Err(io::Error::other(Refused::Decision(format!(
                "row {} has more than {} MiB; it may open a quote that is never closed",
                self.last_row + 1,
                LONGEST_ROW >> 20
            ))));
        }
        let length = self.source.read(buffer)?;
        self.bytes.extend_from_slice(buffer.split_at(length).0);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_without_an_end_is_refused_in_an_endless_file() {
        let mut rows =
            Rows::open(b"id,note\n1,\"".chain(io::repeat(b'a')), Encoding::default(), &[]).unwrap();
        let error = rows.find_map(Result::err).unwrap();
        assert!(
            error.is::<Refused>() && error.to_string().starts_with("row 2 has more than 64 MiB"),
            "{error}"
        );
    }
}
