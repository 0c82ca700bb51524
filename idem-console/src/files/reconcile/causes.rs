//! Says why a reference or an id proves nothing: which call is in the way, and what else a person can do.

use super::{
    calls::{Call, Calls},
    columns::Columns,
    others::Other,
};
use crate::text::escape::label;
use crate::text::flag::{Audience, Flag};

/// How many calls a sentence names.
const NAMED: usize = 3;

pub(super) const FILLED_DOWN: &str =
    "one id is given for several calls, as after filling a column down; correct the cells";
pub(super) const TWO_IDS: &str = "one reference has several ids; if the file has rows of other calls, such as \
    payments beside refunds, keep those of one kind with a filter";

/// A way out. Each is added to a cause only where it helps.
pub(super) fn filter(audience: Audience) -> String {
    Flag::Where.after(", or keep the rows of one kind with a filter", audience)
}

pub(super) fn choose_an_effect(audience: Audience) -> String {
    Flag::Effect.after(". If all kept rows are about one of these effects, say so", audience)
}

pub(super) fn choose_the_effect(effect: &str, audience: Audience) -> String {
    format!(". If all kept rows are about {}, say so{}", label(effect), Flag::Effect.named_for(audience))
}

/// Asks for what a person has not said yet about the kind of the rows.
pub(super) fn unknown_kind(is_effect_named: bool, keeps_one_kind: bool, audience: Audience) -> String {
    let effect = Flag::Effect.after("say which effect the rows are about", audience);
    let rows = format!(
        "either keep only the rows of that effect with a filter on another column than the status{}, or say that \
         all kept rows are about it{}",
        Flag::Where.named_for(audience),
        Flag::AllRows.named_for(audience)
    );
    let missing = match (is_effect_named, keeps_one_kind) {
        (true, _) => rows,
        (false, true) => effect,
        (false, false) => format!("{effect}, and {rows}"),
    };
    format!("it matches only by its reference, which a payment shares with its refund; {missing}")
}

/// A row names several calls in doubt.
pub(super) fn several_in_doubt(matched: &[Call<'_>], calls: &Calls<'_>, columns: &Columns<'_>) -> String {
    let name = |call: &Call<'_>| calls.case(*call).map(|case| call_of(call.effect, &case.name()));
    let names = listed(matched.iter().filter_map(name).collect());
    format!("the key fits several calls in doubt: {names}; {}", use_keys(columns))
}

/// A row names one call in doubt, and other calls have that reference too.
pub(super) fn shared_reference(sharing: &[&Other], columns: &Columns<'_>) -> String {
    format!(
        "the key fits several calls, since it is also the reference of {}; {}",
        calls(sharing),
        use_keys(columns)
    )
}

pub(super) fn without_id(columns: &Columns<'_>) -> String {
    format!(
        "it matches only by its reference and has no id, so it may be about another call or an earlier try; for a \
         decline or a call that was not done, {}",
        use_keys(columns)
    )
}

pub(super) fn other_result(owner: &Other, is_same_operation: bool) -> String {
    if is_same_operation {
        format!("its id is a result of {} in the same operation", label(&owner.effect))
    } else {
        format!("its id is a result of another operation: {}", calls(&[owner]))
    }
}

/// The id of a row is its own reference, which other calls have too.
pub(super) fn other_result_and_reference(cause: &str, sharing: &[&Other]) -> String {
    by_key_only(&format!("{cause}, and also the reference of {}", calls(sharing)))
}

pub(super) fn by_key_only(cause: &str) -> String {
    format!("{cause}; if this call returns that id too, match it by its provider key")
}

/// Another row, of this number, has turned out to be about this call.
pub(super) fn mixed_file(row: usize, owner: &Other, columns: &Columns<'_>) -> String {
    format!(
        "the file seems to have rows of other calls with these references, since row {row} has the id of {}; {}{}",
        calls(&[owner]),
        use_keys(columns),
        filter(columns.audience)
    )
}

fn use_keys(columns: &Columns<'_>) -> &'static str {
    // Only our own list has a version.
    if columns.version.is_some() {
        "use the column with provider keys"
    } else {
        "use a column with provider keys or the console's list"
    }
}

fn calls(others: &[&Other]) -> String {
    listed(others.iter().map(|other| call_of(&other.effect, &other.name)).collect())
}

fn call_of(effect: &str, operation: &str) -> String {
    format!("{} of {operation}", label(effect))
}

pub(super) fn listed(mut names: Vec<String>) -> String {
    let more = names.len().saturating_sub(NAMED);
    names.truncate(NAMED);
    if more > 0 { format!("{} and {more} more", names.join(", ")) } else { names.join(", ") }
}
