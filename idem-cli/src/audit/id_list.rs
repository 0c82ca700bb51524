//! Reads a list of ids, as psql or sqlite3 print it, or as a spreadsheet saves it. An id may have an amount.

use std::{io::Read, mem};

use idem_console::{
    __command::{Encoding, Row, Rows, is_formatted_number, is_id, is_nothing, visible},
    Refused,
};
use idem_core::BoxError;

use super::{
    amount::{self, Money},
    columns::currency,
    export::{REWRITTEN, is_rewritten},
    limits, listed, shown,
};

const UNDECODED: &str = "the text is not UTF-8; save the list as CSV in UTF-8";

/// What each line of a list has.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Fields {
    Id,
    IdAndAmount,
    IdAmountAndCurrency,
}

/// A line that is no header and no footer.
pub(super) struct Item {
    pub(super) line: usize,
    /// It may be a text that is no id, such as `null`. It is empty if the line has only an amount.
    pub(super) id: String,
    pub(super) money: Option<Money>,
}

/// What a list has beside its items.
#[derive(Default)]
pub(super) struct Skipped {
    /// Headers and footers, with the numbers of their lines.
    pub(super) texts: Vec<(usize, String)>,
    /// The number of empty lines before the last id.
    empty: usize,
}

impl Skipped {
    pub(super) fn note(&self, file: &str) -> Option<String> {
        let named = self.texts.iter().map(|(number, text)| format!("{} in line {number}", shown(text)));
        let mut parts = Vec::from_iter((!self.texts.is_empty()).then(|| listed(named, ", ")));
        if self.empty > 0 {
            parts.push(format!("empty lines ({}), which is how a query prints NULL", self.empty));
        }
        (!parts.is_empty()).then(|| format!("Skipped in {file}: {}", parts.join("; ")))
    }
}

/// Gives each item to `add`, in the order of the lines. `is_known` says whether the export has an id.
pub(super) fn read(
    source: impl Read,
    fields: Fields,
    is_known: impl Fn(&str) -> bool,
    add: impl FnMut(Item),
) -> Result<Skipped, BoxError> {
    let mut list = List { add, skipped: Skipped::default(), is_above_values: true, undecided: Vec::new() };
    for (row, filled) in Rows::open(source, Encoding::default(), &[])?.zip(1..) {
        let row = row?;
        limits::check_rows(row.number, limits::LIST_LINES)?;
        let text = text_of(&row);
        if is_rule(&text) {
            continue;
        }
        let line = Line { number: row.number, item: item(row.number, &text, fields), text };
        if let Some(why) = line.flaw(fields, &is_known) {
            return Err(line.refusal(&why).into());
        }
        match line.item {
            Ok(item) if is_known(&item.id) || is_id(&item.id) || is_nothing(&item.id) => {
                list.decide(false)?;
                list.is_above_values = false;
                list.skipped.empty = row.number.saturating_sub(filled);
                (list.add)(item);
            }
            Ok(_) | Err(_) => list.undecided.push(line),
        }
    }
    list.decide(true)?;
    Ok(list.skipped)
}

struct List<F> {
    add: F,
    skipped: Skipped,
    /// True before the first value, and again after a footer, since a second query may follow.
    is_above_values: bool,
    /// The lines since the last value. What they are depends on whether another value follows.
    undecided: Vec<Line>,
}

impl<F: FnMut(Item)> List<F> {
    fn decide(&mut self, is_end: bool) -> Result<(), Refused> {
        for line in mem::take(&mut self.undecided) {
            // The amount of an item is no count.
            let text = line.item.as_ref().map_or(&line.text, |item| &item.id);
            let is_footer = has_count(text) && (is_end || text.starts_with('('));
            let is_header = self.is_above_values && !is_formatted_number(text);
            self.is_above_values = is_footer || is_header;
            match line.item {
                _ if self.is_above_values => self.skipped.texts.push((line.number, line.text)),
                _ if line.is_undecoded() => return Err(line.refusal(UNDECODED)),
                Ok(item) => (self.add)(item),
                Err(ref why) => return Err(line.refusal(why)),
            }
        }
        Ok(())
    }
}

struct Line {
    number: usize,
    text: String,
    item: Result<Item, String>,
}

impl Line {
    fn refusal(&self, why: &str) -> Refused {
        Refused::Decision(format!("line {}: {why}", self.number))
    }

    fn is_undecoded(&self) -> bool {
        self.text.contains(char::REPLACEMENT_CHARACTER)
    }

    /// Says why the list cannot be used, wherever this line stands.
    fn flaw(&self, fields: Fields, is_known: impl Fn(&str) -> bool) -> Option<String> {
        // In a header, another encoding does no harm.
        if self.is_undecoded() && self.text.replace(char::REPLACEMENT_CHARACTER, "x").split(' ').any(is_id) {
            return Some(UNDECODED.to_owned());
        }
        // The number in a footer may equal a short id.
        let is_surely_id = |word: &str| is_known(word) && (word.len() > 6 || word.parse::<u32>().is_err());
        let id = match &self.item {
            Ok(item) if item.id.is_empty() => {
                return self.text.split(' ').any(is_known).then(|| fields.wanted().to_owned());
            }
            Ok(item) => &item.id,
            Err(why) => {
                let begins_with_id =
                    self.text.split(' ').next().is_some_and(|it| is_known(it) || is_nothing(it));
                return (begins_with_id || self.text.split(' ').any(is_surely_id)).then(|| why.clone());
            }
        };
        if id.split(' ').any(is_rewritten) {
            return Some(REWRITTEN.to_owned());
        }
        let has_more_than_id = id.contains(' ') && id.split(' ').any(is_surely_id);
        let has_id_as_currency =
            fields == Fields::IdAmountAndCurrency && is_surely_id(last_word(&self.text).1);
        (has_more_than_id || has_id_as_currency).then(|| fields.wanted().to_owned())
    }
}

impl Fields {
    fn wanted(self) -> &'static str {
        match self {
            Self::Id => "it has more than an id; select only that column",
            Self::IdAndAmount => {
                "a line needs an id and an amount, and a currency only with --currency-column"
            }
            Self::IdAmountAndCurrency => "a line needs an id, an amount and a currency, in this order",
        }
    }
}

/// Reads a line from its end, because a text in the place of an id may have spaces.
fn item(line: usize, text: &str, fields: Fields) -> Result<Item, String> {
    if fields == Fields::Id {
        return Ok(Item { line, id: text.to_owned(), money: None });
    }
    let explained = |why: String| format!("{why}; {}", fields.wanted());
    let (rest, currency) = match fields {
        Fields::IdAmountAndCurrency => {
            let (rest, word) = last_word(text);
            (rest, currency(word).map_err(explained)?)
        }
        Fields::Id | Fields::IdAndAmount => (text, String::new()),
    };
    let (id, word) = last_word(rest);
    let amount = amount::of_books(word).map_err(|why| explained(format!("{} {why}", shown(word))))?;
    Ok(Item { line, id: id.to_owned(), money: Some(Money { amount, currency }) })
}

fn last_word(text: &str) -> (&str, &str) {
    let (rest, word) = text.rsplit_once(' ').unwrap_or(("", text));
    (rest.trim_end(), word)
}

/// Returns a line without the frame of a table and the quotes of SQL. A space divides several cells.
fn text_of(row: &Row) -> String {
    let cells = row.cells.iter().flat_map(|cell| cell.split(['|', '│'])).map(|cell| {
        let cell = visible(cell);
        let cell = cell.trim();
        cell.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')).unwrap_or(cell).to_owned()
    });
    cells.filter(|cell| !cell.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Such as `------` or `└────┘`. A single `-` is how some shops write "none".
fn is_rule(text: &str) -> bool {
    text != "-" && text.chars().all(|it| "-+= ".contains(it) || ('─'..='╿').contains(&it))
}

/// Such as `(3 rows)`, `Total: 3` or `Time: 0.3 ms`.
fn has_count(text: &str) -> bool {
    let is_number = |word: &str| word.trim_start_matches('(').starts_with(|it: char| it.is_ascii_digit());
    text.contains(' ') && text.split(' ').any(is_number)
}
