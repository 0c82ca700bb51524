//! The statements that read whole tables page by page, and add rows as they are.

use super::{
    rules::{RECORD, micros, time},
    session::DURABLE,
};

/// Selects the first `limit` rows in this order, and ends with the row at which the sum of the column `size`
/// reaches `bytes`.
fn page(rows: &str, order: &str, [limit, bytes]: [&str; 2]) -> String {
    format!(
        "
SELECT * FROM (
  SELECT *, sum(size) OVER (ORDER BY {order} ROWS UNBOUNDED PRECEDING) - size AS before
  FROM ({rows}
    ORDER BY {order} LIMIT {limit}) p) p
WHERE before < {bytes}::bigint ORDER BY {order}"
    )
}

pub(super) fn records(table: &str) -> String {
    let rows = format!(
        "SELECT {RECORD},
    coalesce(length(k.recovery_data), 0) + coalesce(length(k.request_data), 0) + coalesce(length(k.response_body), 0)
      + coalesce(length(k.response_headers), 0) AS size
    FROM {table} k WHERE (k.scope, k.key) > ($1, $2)"
    );
    page(&rows, "scope, key", ["$3", "$4"])
}

sql! {
    /// Lists the keys that have decisions.
    decided(decision) "SELECT DISTINCT scope, key FROM {decision} WHERE (scope, key) > ($1, $2) ORDER BY scope, key LIMIT $3"
}

pub(super) fn events(inbox: &str) -> String {
    let times = ["received_at", "expires_at"].map(micros).join(", ");
    format!(
        "SELECT consumer, event, {times}
FROM {inbox} WHERE (consumer, event) > ($1, $2) ORDER BY consumer, event LIMIT $3"
    )
}

fn messages_where(outbox: &str, condition: &str) -> String {
    let times = ["created_at", "due_at", "published_at", "expires_at", "dead_at"].map(micros).join(",\n    ");
    format!(
        "SELECT id, seq, operation, topic, order_key, content_type, headers, payload, token, tries, error,
    {times}, length(headers) + length(payload) AS size
    FROM {outbox} WHERE {condition}"
    )
}

/// Reads a page of the unpublished messages that have an order key, in the order of each key.
pub(super) fn queues(outbox: &str) -> String {
    let after = "published_at IS NULL AND order_key IS NOT NULL AND (order_key, seq, id) > ($1, $2, $3)";
    page(&messages_where(outbox, after), "order_key, seq, id", ["$4", "$5"])
}

pub(super) fn these_messages(outbox: &str) -> String {
    messages_where(outbox, "id = ANY ($1::uuid[])")
}

/// Reads a page of all messages, from the id `$1` on.
pub(super) fn messages(outbox: &str) -> String {
    page(&messages_where(outbox, "id >= $1"), "id", ["$2", "$3"])
}

/// Adds records, each with the first part `part` of a long point if it has one.
///
/// `point` and `journal` are the name and the data of the recovery point. An operation in progress gets the
/// flag `is_late`, by which stuck operations are found, since the sweep that sets this flag may have passed
/// the time of its creation.
pub(super) fn add_records(table: &str, part: &str) -> String {
    let [claimed_at, lease_until, repeat_until, created_at, ended_at, expires_at] =
        ["claimed_at", "lease_until", "repeat_until", "created_at", "ended_at", "expires_at"].map(time);
    format!("
WITH r AS (
  SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::uuid[], $5::uuid[], $6::bigint[], $7::bytea[], $8::text[],
    $9::bigint[], $10::bigint[], $11::bigint[], $12::bigint[], $13::bigint[], $14::bool[], $15::bigint[], $16::bigint[],
    $17::bigint[], $18::text[], $19::bytea[], $20::bytea[], $21::text[], $22::bytea[], $23::smallint[], $24::bytea[], $25::bytea[])
  AS r (scope, key, name, operation, attempt, token, fingerprint, status, version, checkpoint, claimed_at, lease_until,
    repeat_until, repeat_always, created_at, ended_at, expires_at, point, journal, part, route, request, code, headers, body)),
ins AS (
  INSERT INTO {table} (scope, key, name, operation, attempt, token, fingerprint, status, version, checkpoint, claimed_at,
    lease_until, repeat_until, created_at, ended_at, expires_at, is_late, recovery_point, recovery_data, request_route,
    request_data, response_code, response_headers, response_body)
  SELECT scope, key, name, operation, attempt, token, fingerprint, status, version, checkpoint,
    {claimed_at}, {lease_until},
    CASE WHEN repeat_always THEN 'infinity' ELSE coalesce({repeat_until}, '-infinity') END,
    {created_at}, {ended_at},
    {expires_at}, ended_at IS NULL, point, journal, route, request, code, headers, body
  FROM r
  ON CONFLICT (scope, key) DO NOTHING
  RETURNING operation),
parts AS (
  INSERT INTO {part} (scope, key, operation, checkpoint, is_first, data, expires_at)
  SELECT scope, key, operation, checkpoint, true, part, {expires_at}
  FROM r WHERE part IS NOT NULL AND operation = ANY (ARRAY(SELECT operation FROM ins))
  ON CONFLICT (scope, key, operation, checkpoint) DO NOTHING)
SELECT count(*) AS added, {DURABLE} FROM ins")
}

/// Adds the decisions about one key. Their fencing tokens are made up, and only order the entries. They are
/// below 1, so no later decision has the same token.
pub(super) fn add_decisions(decision: &str) -> String {
    let decided_at = time("at");
    format!("
WITH ins AS (
  INSERT INTO {decision} (scope, key, operation, token, decision, decided_by, reason, decided_at)
  SELECT $1::text, $2::text, operation, n - cardinality($3::uuid[]), decision, by, reason, {decided_at}
  FROM unnest($3::uuid[], $4::text[], $5::text[], $6::text[], $7::bigint[]) WITH ORDINALITY AS r (operation, decision, by, reason, at, n)
  ON CONFLICT (scope, key, operation, token) DO NOTHING)
SELECT {DURABLE}")
}

pub(super) fn add_events(inbox: &str) -> String {
    let times = ["received_at", "expires_at"].map(time).join(", ");
    format!("
WITH ins AS (
  INSERT INTO {inbox} (consumer, event, received_at, expires_at)
  SELECT consumer, event, {times}
  FROM unnest($1::text[], $2::text[], $3::bigint[], $4::bigint[]) AS r (consumer, event, received_at, expires_at)
  ON CONFLICT (consumer, event) DO NOTHING)
SELECT {DURABLE}")
}

pub(super) fn add_messages(outbox: &str) -> String {
    let times = ["created_at", "due_at", "published_at", "expires_at", "dead_at"];
    let (names, times) = (times.join(", "), times.map(time).join(",\n  "));
    let others = "id, seq, operation, topic, order_key, content_type, headers, payload, token, tries, error";
    format!("
WITH ins AS (
  INSERT INTO {outbox} ({others}, {names})
  SELECT {others},
    {times}
  FROM unnest($1::uuid[], $2::bigint[], $3::uuid[], $4::text[], $5::text[], $6::text[], $7::bytea[], $8::bytea[], $9::uuid[],
    $10::int[], $11::text[], $12::bigint[], $13::bigint[], $14::bigint[], $15::bigint[], $16::bigint[])
    AS r ({others}, {names})
  ON CONFLICT (id) DO NOTHING)
SELECT {DURABLE}")
}
