//! Reads arguments, files and standard input.

use std::{
    fs,
    io::{self, Read as _},
};

use clap::{
    Parser as _,
    error::{ContextKind, ContextValue, ErrorKind},
};
use idem_console::Refused;
use idem_core::BoxError;

use crate::arguments::Arguments;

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

/// Reads a log from standard input. Bytes that are no text divide words.
pub(crate) fn log() -> Result<String, BoxError> {
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    if [&b"\x1f\x8b"[..], b"PK\x03\x04", b"\x28\xb5\x2f\xfd"].iter().any(|magic| bytes.starts_with(magic)) {
        return Err(Refused::Decision("the input is compressed: unpack it first".to_owned()).into());
    }
    Ok(match utf16(&bytes) {
        Some(units) => String::from_utf16_lossy(&units),
        None => String::from_utf8_lossy(&bytes).replace(char::REPLACEMENT_CHARACTER, " "),
    })
}

/// Reads the body of an answer from a file. JSON has to be UTF-8, and any other type keeps its bytes.
pub(crate) fn body(file: &str, content_type: &str) -> Result<Vec<u8>, BoxError> {
    let bytes = fs::read(file).map_err(|error| format!("{file}: {error}"))?;
    let Some(units) = utf16(&bytes).filter(|_| content_type.contains("json")) else { return Ok(bytes) };
    let text =
        String::from_utf16(&units).ok().filter(|it| bytes.len().is_multiple_of(2) && !it.contains('\0'));
    let refused = || Refused::Decision(format!("{file} is neither UTF-8 nor whole UTF-16: save it as UTF-8"));
    Ok(text.ok_or_else(refused)?.into_bytes())
}

/// Recognises UTF-16, as Windows writes it, by its byte order mark or by the zeros in its first characters.
fn utf16(bytes: &[u8]) -> Option<Vec<u16>> {
    let unit = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, _, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=255, 0, _, ..] => u16::from_be_bytes,
        _ => return None,
    };
    Some(bytes.as_chunks().0.iter().copied().map(unit).collect())
}
