//! Shows a stored HTTP request as lines of text.

use std::fmt;

use idem_core::store::__private::HttpParts;

use crate::CaseFile;

/// The method with the address, the stored extension, each header, and the body.
#[derive(Clone)]
pub struct RequestLines(pub Vec<String>);

impl RequestLines {
    /// Returns `None` for the input of a job, for a sealed request, and for any other encoding.
    pub(super) fn of(case: &CaseFile) -> Option<Self> {
        let parts = HttpParts::decode(case.record.request.as_ref()?.data()).ok()?;
        let mut lines = vec![format!("{} {}", one_line(parts.method), one_line(parts.uri))];
        lines.extend(parts.extension.map(|json| format!("stored extension: {}", one_line(json))));
        for (name, value) in parts.headers {
            lines.push(format!("{}: {}", one_line(name), one_line(value)));
        }
        lines.extend((!parts.body.is_empty()).then(|| format!("body: {}", one_line(parts.body))));
        Some(Self(lines))
    }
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
