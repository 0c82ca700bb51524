//! Why a row or an operation gets no decision, and how many equal reasons become one sentence.

use std::{collections::HashMap, fmt};

use crate::text::stored_error::is_operation_name;

/// How many subjects a merged sentence names.
const NAMED: usize = 200;

/// A sentence, with what it is about.
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub enum Problem {
    /// It is about the whole file.
    General(String),
    /// It is printed as `row 2: why`.
    #[expect(missing_docs, reason = "the parts of the sentence")]
    About { subject: String, why: String },
    /// It begins with the name of an operation, as in `NAME is running`.
    #[expect(missing_docs, reason = "the parts of the sentence")]
    Operation { name: String, predicate: String },
}

impl Problem {
    pub(crate) fn about(subject: String, why: impl Into<String>) -> Self {
        Self::About { subject, why: why.into() }
    }

    /// Returns a sentence for each group of problems whose reasons differ only in the operations that they name.
    pub fn merged(problems: &[Self]) -> Vec<String> {
        let mut groups: Vec<Vec<&Self>> = Vec::new();
        let mut places = HashMap::new();
        for problem in problems {
            let words = problem.reason().split([' ', ',', ';']).filter(|word| !is_operation_name(word));
            let at = *places.entry(words.collect::<Vec<_>>()).or_insert(groups.len());
            match groups.get_mut(at) {
                Some(group) => group.push(problem),
                None => groups.push(vec![problem]),
            }
        }
        groups.iter().filter_map(|group| sentence(group)).collect()
    }

    fn subject(&self) -> Option<&str> {
        match self {
            Self::General(_) => None,
            Self::About { subject, .. } | Self::Operation { name: subject, .. } => Some(subject),
        }
    }

    fn reason(&self) -> &str {
        match self {
            Self::General(why) | Self::About { why, .. } | Self::Operation { predicate: why, .. } => why,
        }
    }
}

fn sentence(group: &[&Problem]) -> Option<String> {
    let (first, others) = group.split_first()?;
    let is_same = others.iter().all(|it| it.reason() == first.reason());
    Some(match first {
        Problem::About { why, .. } if is_same => format!("{}: {why}", subjects(group)),
        Problem::General(why) => why.clone(),
        _ if others.is_empty() => first.to_string(),
        Problem::About { .. } | Problem::Operation { .. } => {
            format!("{first}. The same holds for {}", subjects(others))
        }
    })
}

fn subjects(problems: &[&Problem]) -> String {
    let named: Vec<_> = problems.iter().take(NAMED).filter_map(|it| it.subject()).collect();
    match problems.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::General(text) => f.write_str(text),
            Self::About { subject, why } => write!(f, "{subject}: {why}"),
            Self::Operation { name, predicate } => write!(f, "{name} {predicate}"),
        }
    }
}
