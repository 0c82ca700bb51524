//! Finds what the errors of one incident have in common.

use axum::http::StatusCode;

/// An error, or what several errors with one [`key`](Self::key) have in common.
#[derive(Clone)]
pub(crate) struct Pattern {
    /// The effect that the error names at its start. Each item of a batch has its own.
    effect: Option<String>,
    parts: Vec<Part>,
}

#[derive(Clone, PartialEq)]
enum Part {
    Fixed(String),
    /// A number, an id or the name of an effect, which may differ within one incident.
    Variable(String),
}

const MASK: &str = "#";

impl Pattern {
    /// `effects` are those of the operation that has failed with this error.
    pub(crate) fn of(error: &str, effects: &[String]) -> Self {
        let at_start = effects.iter().find_map(|it| Some((it, error.strip_prefix(&format!("`{it}`: "))?)));
        let (effect, error) = at_start.map_or((None, error), |(effect, rest)| (Some(effect.clone()), rest));
        let mut pattern = Self { effect, parts: Vec::new() };
        for (at, piece) in error.split('`').enumerate() {
            if at > 0 {
                pattern.add_fixed("`");
            }
            if at > 0 && effects.iter().any(|it| it == piece) {
                pattern.parts.push(Part::Variable(piece.to_owned()));
            } else {
                pattern.add_words(piece);
            }
        }
        pattern
    }

    /// The pattern of an error that is like no other.
    pub(crate) fn exactly(error: &str) -> Self {
        Self { effect: None, parts: vec![Part::Fixed(error.to_owned())] }
    }

    fn add_words(&mut self, mut rest: &str) {
        let is_in_word = |it: char| it.is_alphanumeric() || "_-.".contains(it);
        while let Some(start) = rest.find(char::is_alphanumeric) {
            let (gap, from_word) = rest.split_at(start);
            let word = from_word.split(|it| !is_in_word(it)).next().unwrap_or_default().trim_end_matches('.');
            rest = from_word.split_at(word.len()).1;
            self.add_fixed(gap);
            if varies(word) && !is_status(gap, word, rest) {
                self.parts.push(Part::Variable(word.to_owned()));
            } else {
                self.add_fixed(word);
            }
        }
        self.add_fixed(rest);
    }

    fn add_fixed(&mut self, text: &str) {
        match self.parts.last_mut() {
            Some(Part::Fixed(last)) => last.push_str(text),
            Some(Part::Variable(_)) | None => self.parts.push(Part::Fixed(text.to_owned())),
        }
    }

    /// Errors with the same key are one cause. It has `#` for each variable part, and keeps HTTP statuses.
    pub(crate) fn key(&self) -> String {
        let masked = self.parts.iter().map(|part| match part {
            Part::Fixed(text) => text,
            Part::Variable(_) => MASK,
        });
        masked.collect()
    }

    /// Masks what differs in another error with the same key.
    pub(crate) fn join(&mut self, other: &Self) {
        self.effect.take_if(|effect| Some(&*effect) != other.effect.as_ref());
        let mut pairs = self.parts.iter().zip(&other.parts);
        // One key can have other parts, if an error has a `#` of its own.
        let differs_in_fixed_part = pairs.any(|(own, other)| matches!(own, Part::Fixed(_)) && own != other);
        if differs_in_fixed_part || self.parts.len() != other.parts.len() {
            self.parts = vec![Part::Fixed(self.key())];
            return;
        }
        for (own, _) in self.parts.iter_mut().zip(&other.parts).filter(|(own, other)| **own != **other) {
            *own = Part::Variable(MASK.to_owned());
        }
    }

    /// The error, with `#` for what differs among those that were joined.
    pub(crate) fn text(&self) -> String {
        let parts = self.parts.iter().map(|(Part::Fixed(text) | Part::Variable(text))| text.as_str());
        self.effect.as_ref().map_or_default(|effect| format!("{effect}: ")) + &parts.collect::<String>()
    }
}

/// Whether a word is a number or an id. In doubt it is none, since Discard deletes a whole group.
fn varies(word: &str) -> bool {
    // Such as `EC2ThrottledException`.
    let names_a_cause = ["Exception", "Error", "Fault"].iter().any(|end| word.ends_with(end));
    // One in twelve of these ids of Stripe has no digit.
    let is_of_stripe = ["req_", "cus_"].iter().any(|start| word.starts_with(start)) && word.len() == 18;
    !names_a_cause && (word.contains(|it: char| it.is_ascii_digit()) || is_of_stripe)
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
    use super::Pattern;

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
            assert_eq!(Pattern::of(error, &effects).key(), pattern);
        }
    }

    #[test]
    fn only_what_differs_is_masked() {
        let effects = ["refund".to_owned(), "label".to_owned()];
        for (errors, expected) in [
            (["`refund`: code 701, req_1", "`refund`: code 701, req_2"], "refund: code 701, #"),
            (["`refund`: code 701 for `refund`", "`label`: code 701 for `label`"], "code 701 for `#`"),
            (["order 7 of 9", "order # of 9"], "order # of #"),
            (["order 7 of #", "order # of 9"], "order # of #"),
        ] {
            let [mut one, other] = errors.map(|error| Pattern::of(error, &effects));
            assert_eq!(one.key(), other.key());
            one.join(&other);
            assert_eq!(one.text(), expected);
        }
    }
}
