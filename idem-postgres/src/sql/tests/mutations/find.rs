//! Finds the parts of a statement that can be changed.
//!
//! This is not a parser of SQL. Words, quotes, parentheses and `CASE … END` are enough for the statements of
//! this crate, and other syntax is refused. A mutated statement has the same parameters of the same types,
//! since a condition stays in the text as `((…) OR true)`.

mod tests;

use std::mem;

/// Every mutation of a text, from top to bottom: its name and the mutated text.
pub(super) fn mutations(text: &str) -> Vec<(String, String)> {
    let tokens = tokens(text);
    for word in ["/*", "$$", "HAVING", "FILTER", "EXCEPT", "INTERSECT"] {
        assert!(
            tokens.iter().all(|it| it.word != word),
            "the finder has to be taught {word:?} first: {text}"
        );
    }
    let mut finder = Finder { text, found: Vec::new() };
    finder.group(&tokens, "");
    for (opening, Token { depth, .. }) in tokens.iter().enumerate().filter(|(_, it)| it.opens()) {
        let inner = tokens[opening + 1..].split(|it| it.depth == *depth).next().expect("the first part");
        finder.group(inner, tokens[..opening].last().map_or("", |it| it.word));
    }
    finder.unread_row(&tokens);
    finder.found.sort_by_key(|found| found.span);
    let mut named = Vec::new();
    for (number, Found { what, into, text, .. }) in finder.found.iter().enumerate() {
        let same = finder.found[..number].iter().filter(|it| (&it.what, it.into) == (what, *into)).count();
        let same = if same == 0 { String::new() } else { format!(" #{}", same + 1) };
        named.push((format!("{what}{same} → {into}"), text.clone()));
    }
    named
}

struct Found {
    span: (usize, usize),
    /// The changed part. If it is long, only its beginning.
    what: String,
    into: &'static str,
    /// The mutated text.
    text: String,
}

/// One word, literal or sign. Text in parentheses or brackets, or between `CASE` and `END`, is one level
/// deeper.
#[derive(Clone, Copy)]
struct Token<'t> {
    word: &'t str,
    at: usize,
    depth: usize,
}

impl Token<'_> {
    fn end(&self) -> usize {
        self.at + self.word.len()
    }

    fn opens(&self) -> bool {
        matches!(self.word, "(" | "[" | "CASE")
    }

    /// Whether this word begins a part of a clause.
    fn begins(&self) -> bool {
        ", WITH SELECT FROM WHERE SET VALUES ORDER LIMIT OFFSET FOR RETURNING UNION ON USING WHEN THEN ELSE AS INSERT UPDATE \
         DELETE JOIN LEFT CROSS GROUP"
            .split(' ')
            .any(|keyword| keyword == self.word)
    }
}

fn tokens(text: &str) -> Vec<Token<'_>> {
    let is_of_a_word = |letter: char| letter.is_ascii_alphanumeric() || "_.$:{}".contains(letter);
    let is_sign = |letter: char| "<>=+-*/|@&~".contains(letter);
    let (mut tokens, mut at, mut depth, mut is_between) = (Vec::new(), 0, 0_usize, false);
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        let length = match first {
            '\'' | '"' => rest[1..].find(first).expect("every quote is closed") + 2,
            _ if rest.starts_with("--") => {
                at += rest.find('\n').unwrap_or(rest.len());
                continue;
            }
            _ if rest.starts_with("DISTINCT FROM") => "DISTINCT FROM".len(),
            '(' | ')' | '[' | ']' | ',' => 1,
            _ if is_of_a_word(first) => rest.find(|it| !is_of_a_word(it)).unwrap_or(rest.len()),
            _ if is_sign(first) => rest.find(|it| !is_sign(it)).unwrap_or(rest.len()),
            _ if first.is_whitespace() => {
                at += 1;
                continue;
            }
            _ => panic!("the finder has to be taught {first:?} first"),
        };
        let mut word = &rest[..length];
        // The AND of a BETWEEN joins no conditions.
        if word == "AND" && mem::take(&mut is_between) {
            word = "and";
        }
        is_between |= word == "BETWEEN";
        if matches!(word, ")" | "]" | "END") {
            depth = depth.checked_sub(1).expect("an opening parenthesis or CASE");
        }
        let token = Token { word, at, depth };
        tokens.push(token);
        depth += usize::from(token.opens());
        at += length;
    }
    assert_eq!(depth, 0, "every parenthesis and CASE is closed");
    tokens
}

struct Finder<'t> {
    text: &'t str,
    found: Vec<Found>,
}

impl<'t> Finder<'t> {
    fn span(&self, items: &[Token<'_>]) -> &'t str {
        &self.text[items[0].at..items[items.len() - 1].end()]
    }

    /// Adds a mutation that replaces `items` by `by`. In `by`, `{}` stands for the replaced text.
    fn change(&mut self, items: &[Token<'_>], by: &str, into: &'static str) {
        let (what, from, to) = (self.span(items), items[0].at, items[items.len() - 1].end());
        let text = [&self.text[..from], &by.replace("{}", what), &self.text[to..]].concat();
        self.note((from, to), what, into, text);
    }

    fn note(&mut self, span: (usize, usize), what: &str, into: &'static str, text: String) {
        let plain = what.split_whitespace().collect::<Vec<_>>().join(" ");
        let what = if plain.len() > 80 { format!("{plain:.80}…") } else { plain };
        self.found.push(Found { span, what, into, text });
    }

    fn null(&mut self, items: &[Token<'_>]) {
        self.change(items, "NULLIF({}, {})", "null");
    }

    /// Searches the items at the depth of the first one, but no deeper ones. `before` is the word in front of
    /// the parenthesis.
    fn group(&mut self, inner: &[Token<'_>], before: &str) {
        let Some(first) = inner.first() else { return };
        let items: Vec<_> = inner.iter().copied().filter(|it| it.depth == first.depth).collect();
        let parts: Vec<_> = items.chunk_by(|_, next| !next.begins()).collect();
        let mut is_set = false;
        for part in &parts {
            let (keyword, rest) = if part[0].begins() { (part[0].word, &part[1..]) } else { ("", *part) };
            is_set = keyword == "SET" || is_set && keyword == ",";
            match keyword {
                _ if rest.is_empty() => continue,
                "WHEN" if first.word != "WHEN" => self.null(rest),
                "ON" if matches!(rest[0].word, "CONFLICT" | "true") => {}
                _ => self.condition(rest, matches!(keyword, "WHEN" | "WHERE" | "ON")),
            }
            if keyword == "WHEN" && first.word == "WHEN" {
                self.change(rest, "(({}) AND false)", "false");
            }
            if is_set {
                let column = rest[0].word;
                let value = self.span(&rest[2..]);
                let row = items.windows(2).find(|it| it[1].word == "SET").expect("an alias")[0].word;
                let kept = format!("{column} = CASE WHEN true THEN {row}.{column} ELSE {value} END");
                self.change(rest, &kept, "kept");
            }
            if matches!(before, "GREATEST" | "LEAST") {
                self.null(rest);
            }
        }
        // `SELECT 'written' AS verdict FROM u` returns a row only if `u` wrote one.
        for window in parts.windows(3) {
            if let [[select, literal], [_, _], from] = window
                && (select.word, from[0].word) == ("SELECT", "FROM")
                && literal.word.starts_with('\'')
            {
                self.change(from, "", "gone");
            }
        }
        self.clauses(&items);
    }

    /// Replaces each operand of an AND by true, and each operand of an OR by false.
    fn condition(&mut self, items: &[Token<'_>], even_a_single: bool) {
        let arms: Vec<_> = items.split(|it| it.word == "OR").collect();
        for arm in &arms {
            if arms.len() > 1 {
                self.change(arm, "(({}) AND false)", "false");
            }
            let operands: Vec<_> = arm.split(|it| it.word == "AND").collect();
            if operands.len() > 1 || even_a_single && arms.len() == 1 {
                for operand in operands {
                    self.change(operand, "(({}) OR true)", "true");
                }
            }
        }
    }

    /// Removes optional clauses, and stops counters.
    fn clauses(&mut self, items: &[Token<'_>]) {
        for (number, item) in items.iter().enumerate() {
            let (before, rest) = items.split_at(number);
            let next = rest.get(1).map_or("", |it| it.word);
            let until =
                |words: &[&str]| rest.iter().position(|it| words.contains(&it.word)).unwrap_or(rest.len());
            match item.word {
                "ON" if next == "CONFLICT" => self.change(&rest[..=until(&["NOTHING"])], "", "gone"),
                "FOR" if matches!(next, "NO" | "UPDATE") => self.change(rest, "", "gone"),
                "DISTINCT" => self.change(&rest[..1], "", "gone"),
                "SKIP" => self.change(&rest[..2], "", "gone"),
                "ORDER" => self.change(&rest[..until(&["LIMIT", "FOR", "ON"])], "", "gone"),
                "LIMIT" if next == "(" => {
                    let subquery = self.span(&rest[1..3]);
                    self.change(&rest[..3], &format!("LIMIT NULLIF({subquery}, {subquery})"), "gone");
                }
                "LIMIT" => self.change(&rest[..2], &format!("LIMIT NULLIF({next}, {next})"), "gone"),
                "MATERIALIZED" => {
                    let by = format!("{} AS NOT MATERIALIZED", before[number - 2].word);
                    self.change(&items[number - 2..=number], &by, "not");
                }
                "+" if next == "1" && rest.get(2).is_none_or(|it| it.word != "*") => {
                    let by = format!("{} + 0", before[number - 1].word);
                    self.change(&items[number - 1..number + 2], &by, "not counted");
                }
                _ => {}
            }
        }
    }

    /// `UPDATE … RETURNING 'written' …` returns a row only if it wrote one.
    fn unread_row(&mut self, tokens: &[Token<'_>]) {
        let top = |word| tokens.iter().find(|it| it.depth == 0 && it.word == word);
        let (Some(update), Some(returning)) = (top("UPDATE"), top("RETURNING")) else { return };
        let row = &self.text[returning.end()..];
        if row.trim_start().starts_with('\'') {
            let (head, written) = self.text.split_at(update.at);
            let joint = if head.trim().is_empty() { "WITH" } else { "," };
            let text = format!("{head}{joint} unread AS ({written}) SELECT{row}");
            self.note((returning.at, returning.end()), &format!("RETURNING{row}"), "in any case", text);
        }
    }
}
