//! The calls that may have happened, by each text that a file can have for them.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use idem_core::admin::Notes;

use crate::{
    CaseFile, Choice, Condition,
    desk::case::HANDLER,
    text::{
        escape::{escape_directions, label},
        sanitize::visible,
    },
    utc,
};

/// The column of [our own list](export) with the version that a person has seen.
pub(super) const VERSION: &str = "idem version";

/// The column of that list which a person fills in.
pub(super) const STATUS: &str = "status (happened or not done)";

/// Stands in the column of the version while a call may be under way. A look at the provider proves nothing then.
pub(super) const TOO_EARLY: &str = "too early to look up: download the list again later";

/// An open effect of an operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Call<'a> {
    pub(super) case: usize,
    pub(super) effect: &'a str,
}

pub(super) struct Calls<'a> {
    cases: &'a [CaseFile],
    /// By provider key in both forms, and by operation.
    ids: HashMap<String, Vec<(usize, String)>>,
    references: HashMap<String, Vec<(usize, String)>>,
    /// The effect that a person has said the rows are about. No cell names a call of another one.
    chosen_effect: Option<String>,
}

impl<'a> Calls<'a> {
    /// Outside a doubt, only a provider key names a call, and only a keyed one.
    pub(super) fn of(cases: &'a [CaseFile]) -> Self {
        let is_in_doubt = |case: &CaseFile| case.condition() == Condition::InDoubt;
        let mut calls = Self::with(cases, |case| if is_in_doubt(case) { case.open() } else { Vec::new() });
        for (at, case) in cases.iter().enumerate().filter(|(_, case)| !is_in_doubt(case)) {
            let notes = Notes::of(&case.record);
            for effect in case.open().into_iter().filter(|effect| notes.is_keyed(effect)) {
                for id in provider_keys(case, &effect) {
                    calls.ids.entry(id).or_default().push((at, effect.clone()));
                }
            }
        }
        calls
    }

    /// The calls of open operations about which a person has decided.
    pub(super) fn decided(cases: &'a [CaseFile]) -> Self {
        let is_open = |case: &CaseFile| case.record.state.ended_at().is_none();
        Self::with(cases, |case| if is_open(case) { Notes::of(&case.record).findings() } else { Vec::new() })
    }

    fn with(cases: &'a [CaseFile], effects: impl Fn(&CaseFile) -> Vec<String>) -> Self {
        let mut calls = Self { cases, ids: HashMap::new(), references: HashMap::new(), chosen_effect: None };
        for (at, case) in cases.iter().enumerate() {
            let notes = Notes::of(&case.record);
            for effect in effects(case) {
                for id in provider_keys(case, &effect).into_iter().chain([case.record.operation.to_string()])
                {
                    calls.ids.entry(id).or_default().push((at, effect.clone()));
                }
                let reference = notes.reference(&effect).map(|it| visible(it).trim().to_owned());
                if let Some(reference) = reference.filter(|it| !it.is_empty()) {
                    calls.references.entry(reference).or_default().push((at, effect.clone()));
                }
            }
        }
        calls
    }

    /// Takes the effect by its name, or by its label as the command prints it.
    pub(super) fn about(self, effect: Option<&str>) -> Self {
        let name = |text: &str| {
            let is_label = |name: &String| label(name) == text;
            serde_json::from_str(text).ok().filter(is_label).unwrap_or_else(|| text.to_owned())
        };
        Self { chosen_effect: effect.map(name), ..self }
    }

    pub(super) fn chosen_effect(&self) -> Option<&str> {
        self.chosen_effect.as_deref()
    }

    /// The beginning of the chosen names, if the choice is such as `payout *`.
    pub(super) fn chosen_start(&self) -> Option<&str> {
        self.chosen_effect()?.strip_suffix('*').filter(|start| !start.is_empty())
    }

    /// Whether the rows may be about this effect.
    pub(super) fn is_chosen(&self, effect: &str) -> bool {
        self.chosen_effect().is_none_or(|chosen| chosen == effect)
            || self.chosen_start().is_some_and(|start| effect.starts_with(start))
    }

    /// Whether the chosen name says which kind of call this is. `stripe *` fits a payment and its refund, so a
    /// beginning does that only for a batch, which alone has several open calls.
    pub(super) fn is_named_exactly(&self, call: Call<'_>) -> bool {
        let is_batch = || self.case(call).is_some_and(|case| case.open().len() > 1);
        self.chosen_effect().is_some_and(|chosen| chosen == call.effect || is_batch())
    }

    /// The labels of the open effects, the most frequent first.
    pub(super) fn effects(&self) -> Vec<String> {
        let mut counts = BTreeMap::<_, usize>::new();
        for effect in self.cases.iter().flat_map(CaseFile::open) {
            *counts.entry(label(&effect)).or_default() += 1;
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        counts.into_iter().map(|(label, _)| label).collect()
    }

    pub(super) fn case(&self, call: Call<'_>) -> Option<&'a CaseFile> {
        self.cases.get(call.case)
    }

    /// Whether the cell is a provider key or an operation, which cannot match by chance.
    pub(super) fn is_id(&self, cell: &str) -> bool {
        cell.len() >= 32 && self.ids.contains_key(&visible(cell).to_ascii_lowercase())
    }

    /// Whether the cell is a provider key that an operator has replaced, and so names an earlier call.
    pub(super) fn is_replaced_key(&self, call: Call<'_>, text: &str) -> bool {
        let text = visible(text).to_ascii_lowercase();
        let keys = self.case(call).map_or_default(|case| case.record.replaced_keys(call.effect));
        keys.iter().any(|key| key.hex() == text || key.uuid() == text)
    }

    /// Whether the cell is a reference without its leading zeros.
    pub(super) fn has_with_zeros(&self, cell: &str) -> bool {
        let is_number = !cell.is_empty() && cell.bytes().all(|it| it.is_ascii_digit());
        is_number && (cell.len()..=20).any(|width| self.references.contains_key(&format!("{cell:0>width$}")))
    }

    pub(super) fn named_by(&self, cell: &str) -> Vec<Call<'_>> {
        let cell = visible(cell);
        let calls = self.ids.get(&cell.to_ascii_lowercase()).or_else(|| self.references.get(&cell));
        let calls = calls.into_iter().flatten().map(|(case, effect)| Call { case: *case, effect });
        calls.filter(|call| self.is_chosen(call.effect)).collect()
    }
}

/// The current and the replaced provider keys of a call, in both forms.
fn provider_keys(case: &CaseFile, effect: &str) -> Vec<String> {
    let keys = case.record.replaced_keys(effect).into_iter().chain([case.record.provider_key(effect)]);
    keys.flat_map(|key| [key.hex(), key.uuid()]).collect()
}

/// The calls in doubt, as a file to fill in and read back.
pub(crate) fn export(cases: &[CaseFile]) -> Result<Vec<u8>, csv::Error> {
    // Without the mark, Excel does not read UTF-8.
    let mut file = csv::Writer::from_writer(Vec::from("\u{feff}"));
    file.write_record([
        "key",
        "key as UUID",
        "reference",
        "route",
        "effect",
        "began",
        VERSION,
        STATUS,
        "result",
    ])?;
    // A spreadsheet would run text that looks like a formula, also after a semicolon if it splits there.
    let text = |it: &str| {
        let is_formula = |part: &str| part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']);
        let guard = |part: &str| format!("{}{part}", if is_formula(part) { "'" } else { "" });
        let it = escape_directions(it).replace(|it: char| it.is_control() || it.is_whitespace(), " ");
        it.split(';').map(guard).collect::<Vec<_>>().join(";")
    };
    for case in cases {
        let version = match case.choice() {
            Choice::Handler | Choice::Effects(_) => case.version(),
            Choice::TooEarly(_) => TOO_EARLY.to_owned(),
            Choice::Nothing | Choice::Answer => continue,
        };
        let (record, notes) = (&case.record, Notes::of(&case.record));
        for effect in case.open() {
            // A whole handler is given no provider key.
            let (key, uuid) = match record.provider_key(&effect) {
                _ if effect == HANDLER => (record.operation.to_string(), String::new()),
                key => (key.hex(), key.uuid()),
            };
            let (reference, route) =
                (notes.reference(&effect).unwrap_or_default(), record.route().unwrap_or_default());
            let texts = [reference, &route, &label(&effect)].map(text);
            let rest = [utc(&record.created_at), version.clone(), String::new(), String::new()];
            file.write_record([key, uuid].iter().chain(&texts).chain(&rest))?;
        }
    }
    file.into_inner().map_err(|error| error.into_error().into())
}
