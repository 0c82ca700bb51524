//! Reads a stored HTTP request, in the format of idem-http's `stored/captured.rs`.

use std::fmt;

use crate::CaseFile;

/// The method with the address, the stored extension, each header, and the body.
#[derive(Clone)]
pub struct RequestLines(pub Vec<String>);

impl RequestLines {
    /// Returns `None` for the input of a job, for a sealed request, and for any other encoding.
    pub(super) fn of(case: &CaseFile) -> Option<Self> {
        let (version, mut rest) = case.record.request.as_ref()?.data().split_first()?;
        let extension = match version {
            1 => None,
            2 => Some(format!("stored extension: {}", take_text(&mut rest)?)),
            _ => return None,
        };
        let mut lines = vec![format!("{} {}", take_text(&mut rest)?, take_text(&mut rest)?)];
        lines.extend(extension);
        for _ in 0..take_number(&mut rest)? {
            lines.push(format!("{}: {}", take_text(&mut rest)?, take_text(&mut rest)?));
        }
        lines.extend((!rest.is_empty()).then(|| format!("body: {}", one_line(rest))));
        Some(Self(lines))
    }
}

fn take_number(rest: &mut &[u8]) -> Option<usize> {
    let bytes = rest.split_off(..4)?.try_into().ok()?;
    u32::from_be_bytes(bytes).try_into().ok()
}

fn take_text(rest: &mut &[u8]) -> Option<String> {
    let length = take_number(rest)?;
    rest.split_off(..length).map(one_line)
}

fn one_line(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace(char::is_control, " ")
}

/// Hides the request.
impl fmt::Debug for RequestLines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestLines").finish_non_exhaustive()
    }
}
