//! Reads arguments, files and standard input.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use clap::{
    Parser as _,
    error::{ContextKind, ContextValue, ErrorKind},
};
use encoding_rs::UTF_8;
use idem_core::BoxError;

use crate::{arguments::Arguments, refusal};

/// The longest text that a search takes. In UTF-16 it has twice the bytes.
const LOG: usize = 100_000;
/// The largest body of a response. A route may allow more than the default of 1 MiB.
const BODY: usize = 16 << 20;

/// Parses the arguments, or exits. The error does not repeat a wrong one, which may be a key or a body.
pub(crate) fn arguments() -> Arguments {
    Arguments::try_parse().unwrap_or_else(|mut error| {
        let places = [
            (ErrorKind::ValueValidation, ContextKind::InvalidValue),
            (ErrorKind::UnknownArgument, ContextKind::InvalidArg),
            (ErrorKind::InvalidSubcommand, ContextKind::InvalidSubcommand),
        ];
        for (kind, place) in places {
            if error.kind() == kind && error.get(place).is_some_and(|it| !it.to_string().starts_with('-')) {
                error.insert(place, ContextValue::String("...".to_owned()));
            }
        }
        error.exit()
    })
}

/// Reads one byte more than `most`, so that an endless input is refused at once.
fn first(input: impl Read, most: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(most as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a file, up to one byte more than `most`.
pub(crate) fn file(path: &Path, most: usize) -> Result<Vec<u8>, BoxError> {
    Ok(File::open(path)
        .and_then(|file| first(file, most))
        .map_err(|error| format!("{}: {error}", path.display()))?)
}

/// Reads a log from standard input. It is UTF-8 unless it has a byte order mark. Other bytes divide words.
pub(crate) fn log() -> Result<String, BoxError> {
    let bytes = first(io::stdin(), 2 * LOG + 2)?;
    if [&b"\x1f\x8b"[..], b"PK\x03\x04", b"\x28\xb5\x2f\xfd"].iter().any(|magic| bytes.starts_with(magic)) {
        return Err(refusal("the input is compressed: unpack it first"));
    }
    if bytes.len() > 2 * LOG + 2 {
        return Err(refusal(format!("give at most {LOG} bytes, such as the lines of one request")));
    }
    Ok(UTF_8.decode(&bytes).0.replace(char::REPLACEMENT_CHARACTER, " "))
}

/// Reads the body of an answer from a file. JSON becomes UTF-8, and any other type keeps its bytes.
pub(crate) fn body(file: &str, content_type: &str) -> Result<Vec<u8>, BoxError> {
    let bytes = self::file(file.as_ref(), BODY)?;
    if bytes.len() > BODY {
        return Err(refusal(format!("{file} is too large: give a body of at most {BODY} bytes")));
    }
    if !content_type.contains("json") {
        return Ok(bytes);
    }
    let (text, _, is_damaged) = UTF_8.decode(&bytes);
    if is_damaged || text.contains('\0') {
        return Err(refusal(format!(
            "{file} is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8"
        )));
    }
    Ok(text.as_bytes().to_vec())
}
