//! The statements for the searches of operators. Each returns the newest records that match.
//!
//! The beginning of a long journal is stored in pieces, called *parts*, in a table of their own.

use idem_core::admin::Wanted;

use super::{Form, rules::RECORD};

fn records(from: &str, limit: u32) -> String {
    format!("SELECT {RECORD} FROM {from} ORDER BY k.created_at DESC LIMIT {limit}")
}

/// The records that have one of the names `$1`, operations `$2` or keys `$3`. `f` reads only the index of the
/// primary key. `OFFSET 0` fixes the order of the parts.
pub(super) fn any(table: &str, form: Form) -> String {
    let from = match form {
        Form::Local => format!(
            "(SELECT scope, key FROM {table} WHERE name = ANY ($1) OR operation = ANY ($2) OR key = ANY ($3) OFFSET 0) f
  CROSS JOIN LATERAL (SELECT * FROM {table} WHERE scope = f.scope AND key = f.key OFFSET 0) k"
        ),
        Form::Citus => format!(
            "{table} f JOIN {table} k ON k.scope = f.scope AND k.key = f.key
  WHERE f.name = ANY ($1) OR f.operation = ANY ($2) OR f.key = ANY ($3)"
        ),
    };
    records(&from, 100)
}

/// The records of the scope `$1` with the fingerprint `$2`, within a day of the time `$3`.
pub(super) fn same_request(table: &str) -> String {
    let from = format!(
        "{table} k WHERE k.scope = $1 AND k.fingerprint = $2 AND k.created_at
  BETWEEN 'epoch'::timestamptz + $3 * interval '1 microsecond' - interval '1 day'
  AND 'epoch'::timestamptz + $3 * interval '1 microsecond' + interval '1 day'"
    );
    records(&from, 100)
}

/// The records that have the text `$1` in their recovery point or their response.
pub(super) fn content(table: &str, part: Option<&str>, form: Form) -> String {
    let (newest, recorded) = (newest(table, form), has_recorded("$1", part));
    records(
        &format!("{newest} k WHERE {recorded} OR position(convert_to($1, 'UTF8') IN k.response_body) > 0"),
        100,
    )
}

/// The records whose recovery point contains the result `$1`, and one of the texts `$2` and `$3`, which name
/// a route.
pub(super) fn effect(table: &str, part: Option<&str>, form: Form) -> String {
    let [result, one, two] = ["$1", "$2", "$3"].map(|text| has_recorded(text, part));
    records(&format!("{} k WHERE {result} AND ({one} OR {two})", newest(table, form)), 5)
}

/// The newest records, to which a search of contents is limited.
fn newest(table: &str, form: Form) -> String {
    let window = format!("FROM {table} ORDER BY created_at DESC LIMIT {}", Wanted::WINDOW);
    match form {
        Form::Local => format!("(SELECT * {window})"),
        // The records stay on their shards, and only their times travel.
        Form::Citus => format!(
            "(SELECT * FROM {table} WHERE created_at < 'infinity' AND created_at >= (
  SELECT min(created_at) FROM (SELECT created_at {window}) w))"
        ),
    }
}

/// The condition that the recovery point of the record `k` contains a text.
fn has_recorded(text: &str, part: Option<&str>) -> String {
    let [in_record, in_part] = ["k.recovery_data", "p.data"]
        .map(|data| format!("position(convert_to({text}, 'UTF8') IN {data}) > 0"));
    let Some(part) = part else { return in_record };
    // No entry of a journal spans two parts, so each part is searched alone. The data of a record with parts
    // begins with a zero byte.
    format!(
        "({in_record} OR substr(k.recovery_data, 1, 1) = decode('00', 'hex') AND EXISTS (
  SELECT FROM {part} p WHERE p.scope = k.scope AND p.key = k.key AND p.operation = k.operation AND {in_part}))"
    )
}

sql! {
    latest_decisions(decision) "SELECT scope, key, operation, decision, decided_by, reason,
  (extract(epoch FROM decided_at) * 1000000)::bigint AS decided_at
FROM {decision} d ORDER BY d.decided_at DESC, token DESC LIMIT 100"
}

/// Reads the name and the time of the database.
pub(super) const PLACE: &str = "SELECT current_database()::text AS database, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint AS now";
