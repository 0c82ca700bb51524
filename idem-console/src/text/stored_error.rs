//! Reads the error that is stored with a message or an operation. No other module knows the core's sentences.

use idem_core::store::__private::ErrorText;

use super::{error_pattern::Pattern, format::counted};

/// Why the last try of a message has failed.
pub(crate) struct Cause<'a> {
    stored: &'a str,
    /// The name of the job's operation. An event has none.
    pub(crate) name: Option<&'a str>,
    /// The cause as lists print it.
    pub(crate) text: &'a str,
}

impl<'a> Cause<'a> {
    pub(crate) fn read(topic: &str, stored: &'a str) -> Self {
        match stored.split_once(": ") {
            Some((name, rest)) if job_of_topic(topic).is_some() && is_operation_name(name) => {
                // The advice to run the job again is for a program.
                let text = rest.trim_prefix(&ErrorText::Retry.to_string());
                Self { stored, name: Some(name), text }
            }
            Some(_) | None => Self { stored, name: None, text: stored },
        }
    }

    /// Returns what people see of it, and by which it is grouped for them.
    pub(crate) fn pattern(&self) -> Pattern {
        if names_a_key(self.text) { Pattern::exactly(self.text) } else { Pattern::of(self.text, &[]) }
    }

    /// Returns the text by which it is grouped in JSON, and which `--error` and the forms take.
    pub(crate) fn grouped(&self) -> String {
        without_digits(self.text)
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.text.starts_with(&ErrorText::LeftOut.to_string())
    }

    /// Returns whether it only says that the job was claimed before its time.
    pub(crate) fn is_deferral(&self) -> bool {
        self.text == ErrorText::Early.to_string()
    }

    /// Returns whether `--error` with this text selects the message. A part of the name would match by
    /// chance, and the advice would match every job, so neither counts by itself.
    fn matches(&self, text: &str) -> bool {
        // A timeline prints the stored error with its name.
        let has_whole_name = self.name.is_some_and(|name| text.starts_with(name));
        // The job's caller sees this text. A part of it that ends early in the cause would select many jobs.
        let whole_error = self.name.and(self.stored.split_once(": ")).map(|(_, error)| error);
        has_part(self.text, text)
            || whole_error == Some(text)
            || has_part(&self.grouped(), text)
            || (has_whole_name && self.stored.starts_with(text) && has_part(self.stored, text))
    }
}

/// Ignores ASCII case, and takes no part of a number, so that `code 3` does not select `code 35`.
fn has_part(error: &str, part: &str) -> bool {
    let (error, part) = (error.to_ascii_lowercase(), part.to_ascii_lowercase());
    let is_in_number = |at: usize| {
        let (before, after) = error.split_at(at);
        before.ends_with(|it: char| it.is_ascii_digit()) && after.starts_with(|it: char| it.is_ascii_digit())
    };
    error.match_indices(&part).any(|(at, _)| !is_in_number(at) && !is_in_number(at + part.len()))
}

/// The filter `--error`, which counts the messages that it cannot judge.
pub(crate) struct ErrorFilter<'a> {
    text: Option<&'a str>,
    uncompared: usize,
}

impl<'a> ErrorFilter<'a> {
    pub(crate) const fn new(text: Option<&'a str>) -> Self {
        Self { text, uncompared: 0 }
    }

    pub(crate) fn keeps(&mut self, topic: &str, stored: &str) -> bool {
        let cause = Cause::read(topic, stored);
        let is_kept = self.text.is_none_or(|text| cause.matches(text));
        self.uncompared += usize::from(!is_kept && cause.is_encrypted());
        is_kept
    }

    pub(crate) fn warning(&self) -> Option<String> {
        (self.uncompared > 0).then(|| {
            format!(
                "{} could not be compared, because a message keeps no cause under encryption. Read the \
                 service's log, and choose those jobs without a filter by error",
                counted(self.uncompared, "cause", "causes")
            )
        })
    }
}

/// Returns the last failure of an operation without the words that every unknown outcome has.
pub(crate) fn without_advice(failure: &str) -> String {
    failure.replacen(&format!("{}: ", ErrorText::MayBeDone), "", 1)
}

/// The same for people, without the marks around the name of its effect.
pub(crate) fn for_people(failure: &str) -> String {
    let failure = without_advice(failure);
    let parts = failure.strip_prefix('`').and_then(|rest| rest.split_once("`: "));
    parts.map_or_else(|| failure.clone(), |(effect, cause)| format!("{effect}: {cause}"))
}

/// Returns the name of the job, with `_` for each space, if this is the topic of one.
pub(crate) fn job_of_topic(topic: &str) -> Option<&str> {
    topic.strip_prefix("idem.job.")
}

pub(crate) fn is_operation_name(word: &str) -> bool {
    word.len() == 8 && word.bytes().all(|it| it.is_ascii_hexdigit())
}

/// The id of a key of encryption is what a person needs, so no group hides it.
fn names_a_key(error: &str) -> bool {
    error.starts_with(&format!("the message{}", ErrorText::Sealed))
}

/// Replaces each number by `#`, so that errors that differ in a port or a size are one group.
pub(crate) fn without_digits(error: &str) -> String {
    if names_a_key(error) {
        return error.replace(char::is_control, " ");
    }
    let mut text = String::new();
    for it in error.chars() {
        if !it.is_ascii_digit() {
            // A browser would send another line break back.
            text.push(if it.is_control() { ' ' } else { it });
        } else if !text.ends_with('#') {
            text.push('#');
        }
    }
    text
}
