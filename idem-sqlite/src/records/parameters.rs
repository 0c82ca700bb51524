//! Counts the values that an SQL text needs. sqlx binds NULL for each that is missing.
//!
//! SQLite's own count does not serve. It takes `$1` and `$3` for two values, and it needs each statement of a text
//! prepared, which fails if one uses a table that an earlier one creates.

/// What begins and what ends a text in which `?` and `$` mean nothing. A doubled quote is two such texts.
const QUOTES: [(&str, &str); 6] =
    [("'", "'"), ("\"", "\""), ("`", "`"), ("[", "]"), ("--", "\n"), ("/*", "*/")];

/// sqlx gives each `?` the next value, and `$N` or `?N` the value of that number.
pub(super) fn needed_by(mut sql: &str) -> usize {
    let is_in_word =
        |letter: char| letter.is_ascii_alphanumeric() || "_$".contains(letter) || !letter.is_ascii();
    let (mut unnumbered, mut highest) = (0, 0);
    while let Some(first) = sql.chars().next() {
        if let Some((rest, end)) =
            QUOTES.iter().find_map(|(start, end)| Some((sql.strip_prefix(start)?, end)))
        {
            sql = rest.split_once(end).map_or("", |(_, rest)| rest);
            continue;
        }
        sql = &sql[first.len_utf8()..];
        if matches!(first, '?' | '$') {
            let rest = sql.trim_start_matches(|letter: char| letter.is_ascii_digit());
            match sql[..sql.len() - rest.len()].parse() {
                Ok(number) => highest = highest.max(number),
                Err(_) => unnumbered += usize::from(first == '?'),
            }
        } else if is_in_word(first) {
            sql = sql.trim_start_matches(is_in_word);
        }
    }
    highest.max(unnumbered)
}
