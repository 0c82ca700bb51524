//! How the pages show times, numbers and names.

/// A time of [`utc`](crate::utc) as people read it.
pub(super) fn when(utc: &str) -> String {
    utc.trim_end_matches('Z').replace('T', " ")
}

/// A number with commas between its thousands.
pub(super) fn number(value: &impl ToString) -> String {
    let digits: Vec<_> = value.to_string().chars().collect();
    digits.rchunks(3).rev().map(String::from_iter).collect::<Vec<_>>().join(",")
}

/// A count of the messages in an outbox, which a store stops at 100,000.
pub(super) fn depth(count: u64) -> String {
    let shown = number(&count);
    if count == 100_000 { format!("at least {shown}") } else { shown }
}

/// Splits a sentence into its words, each as the name of an operation with which it begins, and its rest. A
/// reference may look like a name, and stands in brackets.
pub(super) fn names_and_words(sentence: &str) -> Vec<(&str, &str)> {
    let (mut words, mut depth) = (Vec::new(), 0_usize);
    for word in sentence.split(' ') {
        let name = word.trim_end_matches([':', ',']);
        let is_name = depth == 0 && crate::text::stored_error::is_operation_name(name);
        words.push(word.split_at(if is_name { name.len() } else { 0 }));
        depth = (depth + word.matches('(').count()).saturating_sub(word.matches(')').count());
    }
    words
}
