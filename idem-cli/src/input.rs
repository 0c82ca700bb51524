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
use idem_console::__command::utf16;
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

/// Reads a log from standard input. Bytes that are no text divide words.
pub(crate) fn log() -> Result<String, BoxError> {
    let bytes = first(io::stdin(), 2 * LOG + 2)?;
    if [&b"\x1f\x8b"[..], b"PK\x03\x04", b"\x28\xb5\x2f\xfd"].iter().any(|magic| bytes.starts_with(magic)) {
        return Err(refusal("the input is compressed: unpack it first"));
    }
    if bytes.len() > 2 * LOG + 2 {
        return Err(refusal(format!("give at most {LOG} bytes, such as the lines of one request")));
    }
    Ok(match utf16(&bytes) {
        Some(units) => String::from_utf16_lossy(&units),
        None => String::from_utf8_lossy(&bytes).replace(char::REPLACEMENT_CHARACTER, " "),
    })
}

/// Reads the body of an answer from a file. JSON has to be UTF-8, and any other type keeps its bytes.
pub(crate) fn body(file: &str, content_type: &str) -> Result<Vec<u8>, BoxError> {
    let bytes = self::file(file.as_ref(), BODY)?;
    if bytes.len() > BODY {
        return Err(refusal(format!("{file} is too large: give a body of at most {BODY} bytes")));
    }
    let Some(units) = utf16(&bytes).filter(|_| content_type.contains("json")) else { return Ok(bytes) };
    let text =
        String::from_utf16(&units).ok().filter(|it| bytes.len().is_multiple_of(2) && !it.contains('\0'));
    let refused = || refusal(format!("{file} is neither UTF-8 nor whole UTF-16: save it as UTF-8"));
    Ok(text.ok_or_else(refused)?.into_bytes())
}
