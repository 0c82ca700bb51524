//! Reads a CSV file as spreadsheets and providers write it.

mod widths;

use std::{cmp::Reverse, collections::HashMap};

use encoding_rs::WINDOWS_1252;

use crate::{Refused, pasted::visible, refused::refused};
pub(crate) use widths::Widths;

/// The header is among so many of the first rows.
const HEAD: usize = 30;
pub(crate) const UNDECODED: &str = "is neither UTF-8 nor Windows-1252; save the file as CSV in UTF-8";

/// The rows of a file.
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Sheet {
    /// The whole text, with `\n` at the ends of its lines.
    pub(crate) text: String,
    pub(crate) rows: Vec<Row>,
    is_windows_1252: bool,
}

pub(crate) struct Row {
    /// As a spreadsheet counts: from 1, with empty rows, and without the line breaks inside a cell.
    pub(crate) number: usize,
    pub(crate) cells: Vec<String>,
}

impl Row {
    pub(crate) fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    pub(crate) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }
}

impl Sheet {
    /// The largest file, in bytes.
    pub const MAX: usize = 16 << 20;

    pub(crate) fn too_large() -> Refused {
        Refused::Decision("the file has more than 16 MiB: export only the time of the incident".to_owned())
    }

    /// Finds the encoding and the separator, and reads the rows. A byte of another encoding spoils only its cell.
    ///
    /// # Errors
    /// `Decision` if the file is too large, is no text, or has a quote without an end.
    pub fn read(bytes: &[u8]) -> Result<Self, Refused> {
        if bytes.len() > Self::MAX {
            return Err(Self::too_large());
        }
        let (text, is_windows_1252) = match utf16(bytes) {
            Some(units) => (String::from_utf16_lossy(&units).into(), false),
            None if is_windows_1252(bytes) => (WINDOWS_1252.decode_without_bom_handling(bytes).0, true),
            None => (String::from_utf8_lossy(bytes), false),
        };
        if text.contains('\0') || text.starts_with("%PDF") {
            return refused("the file is no CSV text: unpack it, or save the workbook as CSV");
        }
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        // The right separator gives the most rows of one width.
        let separator = [b',', b';', b'\t', b'|'].into_iter().min_by_key(|separator| {
            let mut widths: HashMap<usize, usize> = HashMap::new();
            for (row, _) in rows(&text, *separator).take(4 * HEAD).filter(|(row, _)| row.cells.len() > 1) {
                *widths.entry(row.cells.len()).or_default() += 1;
            }
            Reverse(widths.into_iter().map(|(width, rows)| (rows, width)).max())
        });
        let mut read = Vec::new();
        for (row, is_open) in rows(&text, separator.unwrap_or(b',')) {
            if is_open {
                return refused(format!("row {} opens a quote that is never closed", row.number));
            }
            read.extend((row.filled() > 0).then_some(row));
        }
        Ok(Self { text, rows: read, is_windows_1252 })
    }

    /// Says that the file lacks a word, and whether its encoding may be the cause.
    pub(crate) fn refusal(&self, why: String) -> Refused {
        Refused::Decision(if self.text.contains(char::REPLACEMENT_CHARACTER) {
            format!("{why}. Some of the text {UNDECODED}")
        } else if self.is_windows_1252 {
            format!(
                "{why}. The file was read as Windows-1252; if it has another encoding, save it as CSV in UTF-8"
            )
        } else {
            why
        })
    }

    /// Returns the header and the rows below it. Titles may stand above it, so it is the first full row with the
    /// most of these names.
    pub(crate) fn table(&self, names: &[&str]) -> Result<(&Row, &[Row]), Refused> {
        let head = || self.rows.iter().take(HEAD).enumerate();
        let most = head().map(|(_, row)| row.filled()).max().unwrap_or(0);
        let known =
            |row: &Row| row.cells.iter().filter(|it| names.iter().any(|name| is_named(it, name))).count();
        let full = head().filter(|(_, row)| row.filled() > 1 && 2 * row.filled() > most);
        let header =
            full.min_by_key(|(_, row)| Reverse((known(row), if known(row) > 0 { 0 } else { row.filled() })));
        match header.and_then(|(at, _)| self.rows.get(at..)?.split_first()) {
            Some(table) => Ok(table),
            None => refused("the file needs a header and at least two columns, such as `key,result`"),
        }
    }
}

/// Any bytes decode as Windows-1252, so this excludes damaged UTF-8, and alphabets that have no ASCII letters.
fn is_windows_1252(bytes: &[u8]) -> bool {
    let (mut decoded, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        decoded += chunk.valid().chars().filter(|it| !it.is_ascii()).count();
        invalid += usize::from(!chunk.invalid().is_empty());
    }
    let mut words = bytes.split(|it| it.is_ascii() && !it.is_ascii_alphabetic());
    invalid > decoded && !words.any(|word| word.len() > 2 && word.iter().all(|it| *it >= 0xc0))
}

/// Each row, and whether it has run over the rows after it because a quote is missing.
fn rows(text: &str, separator: u8) -> impl Iterator<Item = (Row, bool)> {
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text.as_bytes());
    // Excel takes a first line such as `sep=;` as an instruction, and not as a row.
    let (mut number, mut skipped) = (0, usize::from(text.starts_with("sep=")));
    let mut record = csv::StringRecord::new();
    std::iter::from_fn(move || {
        let offset = |reader: &csv::Reader<&[u8]>| usize::try_from(reader.position().byte()).ok();
        let start = offset(&reader)?;
        reader.read_record(&mut record).ok().filter(|has_read| *has_read)?;
        let raw = text.get(start..offset(&reader)?)?;
        number += 1 + raw.len() - raw.trim_start_matches('\n').len();
        number -= std::mem::take(&mut skipped);
        let is_open = raw.matches('"').count() % 2 == 1 && record.iter().any(|cell| cell.contains('\n'));
        let cells = record.iter().map(|cell| if number == 0 { String::new() } else { plain(cell) }).collect();
        Some((Row { number, cells }, is_open))
    })
}

/// Exports write `="007"` so that a spreadsheet keeps the zeros.
fn plain(cell: &str) -> String {
    let cell = cell.trim();
    cell.strip_prefix("=\"").and_then(|text| text.strip_suffix('"')).unwrap_or(cell).to_owned()
}

/// Finds the only column of this name.
pub(crate) fn column(header: &Row, name: &str) -> Result<usize, String> {
    let all = |fits: &dyn Fn(&str) -> bool| -> Vec<_> {
        (0..header.cells.len()).filter(|at| fits(header.cell(*at))).collect()
    };
    match (&all(&|cell| cell == name)[..], &all(&|cell| is_named(cell, name))[..]) {
        ([only], _) | ([], [only]) => Ok(*only),
        (_, []) => {
            Err(format!("the header in row {} has no column {name:?}; check the spelling", header.number))
        }
        _ => Err(format!(
            "the header in row {} has several columns {name:?}; rename one in the file",
            header.number
        )),
    }
}

/// Compares names without their letter case, spaces and punctuation.
pub(crate) fn is_named(cell: &str, name: &str) -> bool {
    let letters = |text| visible(text).to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    cell == name || !letters(name).is_empty() && letters(cell) == letters(name)
}

/// Recognises UTF-16, as Windows writes it, by its byte order mark or by the zeros in its first characters.
pub fn utf16(bytes: &[u8]) -> Option<Vec<u16>> {
    let unit = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, _, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=255, 0, _, ..] => u16::from_be_bytes,
        _ => return None,
    };
    Some(bytes.as_chunks().0.iter().copied().map(unit).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(file: &[u8]) -> Result<String, String> {
        let sheet = Sheet::read(file).map_err(|it| it.to_string())?;
        let (header, rows) = sheet.table(&["key"]).map_err(|it| it.to_string())?;
        let rows =
            [header].into_iter().chain(rows).map(|row| format!("{}:{}", row.number, row.cells.join("/")));
        Ok(rows.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn each_dialect_gives_the_cells_and_the_numbers_that_a_spreadsheet_shows() {
        let wide: Vec<u8> = "\u{feff}key\tid\r\na\tb".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (file, expected) in [
            (&b"key,id\na,b\n"[..], "1:key/id 2:a/b"),
            (b"\xef\xbb\xbfKEY;Sum\r\na;1,50\r\nb;2,50\r\n", "1:KEY/Sum 2:a/1,50 3:b/2,50"),
            (b"sep=;\rkey;id\ra;b", "1:key/id 2:a/b"),
            (&wide, "1:key/id 2:a/b"),
            (
                b"Payments, December\n\n Key ,id\n,\n\"a\nb\",\"=\"\"007\"\"\"\nc,d",
                "3:Key/id 5:a\nb/007 6:c/d",
            ),
            (b"Report;;\nFrom;Monday;\nNr;Ref;Id\n1;a;b", "3:Nr/Ref/Id 4:1/a/b"),
            (b"key,name\na,Zo\xeb cr\xe9\xe9e \xe0 \x80", "1:key/name 2:a/Zoë créée à €"),
            (b"key,name\nZo\xc3\xab,Zo\xc3", "1:key/name 2:Zoë/Zo\u{fffd}"),
            (b"key,name\na,\xed\xe5\xf2", "1:key/name 2:a/\u{fffd}\u{fffd}\u{fffd}"),
        ] {
            assert_eq!(table(file).as_deref(), Ok(expected), "{}", file.escape_ascii());
        }
    }

    #[test]
    fn a_file_that_is_no_table_is_refused_with_the_cause() {
        for (file, cause) in [
            (&b""[..], "needs a header"),
            (b"a\nb\n", "two columns"),
            (b"PK\x03\x04\x14\x00\x00\x00", "save the workbook as CSV"),
            (b"key,id\na,b\nc,\"d\ne,f\n", "row 3 opens a quote"),
            (&vec![b'a'; Sheet::MAX + 1], "16 MiB"),
        ] {
            assert!(table(file).is_err_and(|error| error.contains(cause)), "{cause}: {:?}", table(file));
        }
    }

    #[test]
    fn fuzz_sheets() {
        let wide: Vec<_> =
            "\u{feff}key\tid\r\nk1\tch_1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let valid: [&[u8]; 4] = [
            b"Report\n\nkey,status,id\n\"a, \"\"b\"\"\nc\",paid,=\"007\"\nTotal,1\n",
            b"sep=;\r\nkey;\xc9tat\r\nk1;Ex\xe9cut\xe9\r\n",
            b"key|result\rk1|ch_1",
            &wide,
        ];
        crate::fuzz::run("sheets", &valid, |file| {
            let Ok(sheet) = Sheet::read(file) else { return false };
            assert!(sheet.rows.is_sorted_by(|one, next| one.number < next.number));
            sheet.table(&["key"]).is_ok()
        });
    }
}
