//! Reads a CSV file as spreadsheets and providers write it.

mod rows;
mod table;
mod text;
mod widths;

use std::{cmp::Reverse, io};

use idem_core::BoxError;

use crate::{
    Refused,
    refused::refused,
    text::{
        flag::{Audience, Flag},
        sanitize::visible,
    },
};
pub use rows::Rows;
pub use table::Table;
pub use text::Encoding;
use text::Text;
pub(crate) use widths::Widths;

/// The header is among so many of the first rows.
const HEAD: usize = 30;

/// Ends a sentence about a cell with bytes of another encoding.
pub fn undecoded(audience: Audience) -> String {
    let why =
        "has another encoding; give the file again and name that, which for Excel is often Windows-1252";
    Flag::Encoding.after(why, audience)
}

/// Returns the end of a sentence about a word that was not found, if the encoding may be the cause.
fn encoding_doubt(has_undecoded: bool, audience: Audience) -> String {
    if has_undecoded { format!(". Some of the text {}", undecoded(audience)) } else { String::new() }
}

/// The rows of a file.
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Sheet {
    /// The whole text, with `\n` at the ends of its lines.
    pub(crate) text: String,
    pub(crate) rows: Vec<Row>,
    has_undecoded: bool,
}

/// A row that has a filled cell.
#[derive(Clone)]
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Row {
    /// As a spreadsheet counts: from 1, with empty rows, and without the line breaks inside a cell.
    pub number: usize,
    /// From left to right.
    pub cells: Vec<String>,
}

impl Row {
    /// Returns an empty text for a column that the row lacks.
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    /// Counts the cells that have one of these names.
    fn named(&self, names: &[&str]) -> usize {
        self.cells.iter().filter(|it| names.iter().any(|name| is_named(it, name))).count()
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

    /// Reads the rows of a file whose header may have these `names`. A byte of another encoding spoils only its cell.
    ///
    /// # Errors
    /// `Decision` if the file is too large, is no text, or has a quote without an end.
    pub fn read(bytes: &[u8], encoding: Encoding, names: &[&str]) -> Result<Self, Refused> {
        if bytes.len() > Self::MAX {
            return Err(Self::too_large());
        }
        // A slice cannot fail, so each error is a refusal.
        let refusal = |error: BoxError| Refused::Decision(error.to_string());
        let text =
            Text::open(bytes, encoding).and_then(io::read_to_string).map_err(|it| refusal(it.into()))?;
        let mut rows = Rows::open(bytes, encoding, names).map_err(refusal)?;
        let all = rows.by_ref().collect::<Result<_, _>>().map_err(refusal)?;
        Ok(Self { text, rows: all, has_undecoded: rows.text().has_undecoded })
    }

    /// Says that the file lacks a word, and whether its encoding may be the cause.
    pub(crate) fn refusal(&self, why: String, audience: Audience) -> Refused {
        Refused::Decision(why + &encoding_doubt(self.has_undecoded, audience))
    }

    /// Returns the header and the rows below it.
    pub(crate) fn table(&self, names: &[&str]) -> Result<(&Row, &[Row]), Refused> {
        split_at_header(&self.rows, names)
    }
}

/// Titles may stand above the header, so it is the first full row with the most of these names.
fn split_at_header<'a>(rows: &'a [Row], names: &[&str]) -> Result<(&'a Row, &'a [Row]), Refused> {
    let head = || rows.iter().take(HEAD).enumerate();
    let most = head().map(|(_, row)| row.filled()).max().unwrap_or(0);
    let known = |row: &Row| row.named(names);
    let full = head().filter(|(_, row)| row.filled() > 1 && 2 * row.filled() > most);
    let header =
        full.min_by_key(|(_, row)| Reverse((known(row), if known(row) > 0 { 0 } else { row.filled() })));
    match header.and_then(|(at, _)| rows.get(at..)?.split_first()) {
        Some(table) => Ok(table),
        None => refused("the file needs a header and at least two columns, such as `key,status,result`"),
    }
}

/// Finds the only column of this name.
///
/// # Errors
/// There is none, or there are several.
pub fn column(header: &Row, name: &str) -> Result<usize, String> {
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
pub fn is_named(cell: &str, name: &str) -> bool {
    let letters = |text| visible(text).to_lowercase().replace(|it: char| !it.is_alphanumeric(), "");
    cell == name || !letters(name).is_empty() && letters(cell) == letters(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(file: &[u8]) -> Result<String, String> {
        let sheet = Sheet::read(file, Encoding::default(), &["key"]).map_err(|it| it.to_string())?;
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
            (b"sep=;\nNr, old;Id\n1,2,3,4,5;a", "1:Nr, old/Id 2:1,2,3,4,5/a"),
            (b"May, 2027\nAt 4.1., 9:30\n\nkey;Sum\na;1,50\nb;2,50", "4:key/Sum 5:a/1,50 6:b/2,50"),
            (b"May, 2027\nAt 4.1., 9:30\nNr;Id;Sum\n1;a;1,50\n2;b;2,50", "3:Nr/Id/Sum 4:1/a/1,50 5:2/b/2,50"),
            (b"\"key\", \"id\"\n\"a\", \"b \"\"c\"\"\"", "1:key/id 2:a/b \"c\""),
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
            (b"\"key\", \"id\"\n\"a\", \"b, c\"\n", "row 2 has a blank before a quoted cell"),
            (b"key,id\na,b\nc,\"d\ne,f\n", "row 3 opens a quote"),
            (&vec![b'a'; Sheet::MAX + 1], "16 MiB"),
        ] {
            assert!(table(file).is_err_and(|error| error.contains(cause)), "{cause}: {:?}", table(file));
        }
    }

    #[cfg(feature = "__test")]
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
        idem_test_helpers::fuzz::run("sheets", &valid, |file| {
            let Ok(sheet) = Sheet::read(file, Encoding::default(), &["key"]) else { return false };
            assert!(sheet.rows.is_sorted_by(|one, next| one.number < next.number));
            sheet.table(&["key"]).is_ok()
        });
    }
}
