//! Finds what the errors of one incident have in common.

use axum::http::StatusCode;

use crate::text::provider_ids::is_id;

/// Returns the error with `#` for each number and id, except for HTTP statuses. It leaves out the names of these
/// effects, since each item of a batch has its own.
pub(super) fn of(error: &str, effects: &[String]) -> String {
    let mut error = error.to_owned();
    for effect in effects {
        let quoted = format!("`{effect}`");
        if error.contains(&quoted) {
            error = error.strip_prefix(&format!("{quoted}: ")).unwrap_or(&error).replace(&quoted, "`#`");
        }
    }
    let is_in_word = |it: char| it.is_alphanumeric() || "_-.".contains(it);
    let mut pattern = String::new();
    let mut rest = error.as_str();
    while let Some(start) = rest.find(char::is_alphanumeric) {
        let (gap, from_word) = rest.split_at(start);
        let word = from_word.split(|it| !is_in_word(it)).next().unwrap_or_default().trim_end_matches('.');
        rest = from_word.split_at(word.len()).1;
        let varies = word.contains(|it: char| it.is_ascii_digit()) || is_id(word);
        pattern.push_str(gap);
        pattern.push_str(if varies && !is_status(gap, word, rest) { "#" } else { word });
    }
    pattern + rest
}

/// Whether a word, between these texts, reads as an HTTP status.
fn is_status(before: &str, word: &str, after: &str) -> bool {
    let Ok(status) = word.parse::<StatusCode>() else { return false };
    let is_known = status.canonical_reason().is_some() || status.is_server_error();
    let is_in_path = before.ends_with('/');
    let has_unit = [" ms", " bytes"].iter().any(|unit| after.starts_with(unit));
    is_known && !status.is_informational() && !is_in_path && !has_unit
}

#[cfg(test)]
mod tests {
    use super::of;

    #[test]
    fn statuses_stay_and_ids_numbers_and_items_go() {
        let effects = ["payout anna".to_owned(), "charge".to_owned()];
        for (error, pattern) in [
            ("`charge`: 504 Gateway Timeout (req_8f2Kd).", "504 Gateway Timeout (#)."),
            ("`payout anna`: HTTP/1.1 529, request req_AbCdEfGhIjKlMn", "HTTP/# 529, request #"),
            (r#"{"status":502,"id":"0b9c41d2-5e0f-4c55"}"#, r##"{"status":502,"id":"#"}"##),
            ("no answer from 10.0.0.7:443 after 503 ms", "no answer from #:# after # ms"),
            ("GET /orders/404 has failed for `payout anna`", "GET /orders/# has failed for `#`"),
            ("Überweisung 77 … abgelehnt", "Überweisung # … abgelehnt"),
        ] {
            assert_eq!(of(error, &effects), pattern);
        }
    }
}
