//! What a person sees of a row beside its decision.

use super::{Meaning, Reading, columns::Columns, template};
use crate::{decisions::batch::Excerpt, files::sheet::Row, text::escape::escape_directions};

/// How many characters of a row a line of the command has, and how many a page offers.
const IN_A_LINE: usize = 300;
const ON_A_PAGE: usize = 2000;

impl Columns<'_> {
    pub(super) fn excerpt(&self, row: &Row) -> Excerpt {
        let cell = |at: Option<usize>| shown(at.map_or("", |at| row.cell(at)), IN_A_LINE);
        Excerpt {
            key: cell(self.key),
            status: cell(self.status),
            filter: cell(self.filter_column()),
            whole: shown(&self.named_cells(row, &[]), ON_A_PAGE),
        }
    }

    /// The cells of a row with their names. Those that decide come first, since a long row is cut.
    pub(super) fn line(&self, row: &Row, reading: &Reading) -> String {
        let result = match self.meaning(row, reading) {
            Meaning::Happened(result) if !result.is_empty() => result,
            Meaning::Happened(_) | Meaning::NotDone | Meaning::Ignored | Meaning::Unknown => {
                self.default_result()
            }
        };
        let first = self.filter_column().into_iter().chain(self.status);
        let first: Vec<_> = first.chain(template::columns(&result, self.header)).collect();
        shown(&self.named_cells(row, &first), IN_A_LINE)
    }

    fn filter_column(&self) -> Option<usize> {
        self.filter.as_ref().map(|(at, _)| *at)
    }

    fn named_cells(&self, row: &Row, first: &[usize]) -> String {
        let mut places: Vec<_> = (0..self.header.cells.len()).collect();
        places.retain(|at| !row.cell(*at).is_empty() && ![self.key, self.version].contains(&Some(*at)));
        places.sort_by_key(|at| first.iter().position(|it| it == at).unwrap_or(first.len()));
        let cells = places.into_iter().map(|at| format!("{}: {}", self.header.cell(at), row.cell(at)));
        cells.collect::<Vec<_>>().join("; ")
    }
}

fn shown(text: &str, most: usize) -> String {
    let mut shown: String = text.chars().take(most).collect();
    shown.extend((shown.len() < text.len()).then_some('…'));
    escape_directions(&shown.replace(char::is_control, " "))
}
