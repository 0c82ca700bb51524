//! The SQL statements of the outbox, each with the reason why it is atomic.

use super::{BACKEND, Form, session::DURABLE, text::Parameters};

/// A column that, together with a `LIMIT (SELECT …)`, makes the planner prefer the plan that returns its
/// first row soonest. That plan reads the index which has the wanted order.
///
/// After a vacuum of a drained outbox, the planner expects one waiting message. It may then read all of them
/// through another index, and sort them. It cannot see the values of the two subqueries, so it assumes that
/// this column makes ten rows of each, and that the limit takes a tenth of them. In fact the column adds no
/// row, and the estimate for the rest of the statement stays the same.
pub(super) const FAST_START: &str = "unnest((SELECT ARRAY[0])) AS fast_start";

/// The limit for [`FAST_START`] in a query that needs none.
const NO_LIMIT: &str = "LIMIT (SELECT NULL::bigint)";

/// Adds messages in the order given.
///
/// `seq` is the time in microseconds, and always higher than that of earlier messages with the same order
/// key. A sequence could begin again after a migration to another server, or give each connection its own
/// numbers. The clock may go back after a failover, so the messages of the key that are ahead of it are
/// searched. Usually there are none. Messages of transactions that run at the same time may have the same
/// number.
///
/// A delayed job has its time in `due_at`, and also in `created_at`, which no other statement changes. So its
/// age counts from then, and a claim can tell that it comes too early.
///
/// It runs in the caller's transaction, so the messages are committed together with the caller's rows. If an
/// id exists already, a repeated transaction has sent the same message again, and the row stays as it is.
///
/// `m` is a new message, `place` is its position in the call, and `e` is an earlier message of its order key.
pub(super) fn add(outbox: &str, parameters: Parameters) -> String {
    let [ids, operation, topics, order_keys, content_types, headers, payloads, times] = parameters
        .from(1, ["uuid[]", "uuid", "text[]", "text[]", "text[]", "bytea[]", "bytea[]", "bigint[]"]);
    format!("
INSERT INTO {outbox} (id, operation, topic, order_key, content_type, headers, payload, seq, created_at, due_at)
SELECT m.id, {operation}, m.topic, m.order_key, m.content_type, m.headers, m.payload,
  m.place + coalesce((
    SELECT e.seq FROM {outbox} e WHERE e.order_key = m.order_key AND e.published_at IS NULL AND e.seq > t.seq
    ORDER BY e.seq DESC LIMIT 1), t.seq),
  d.due_at, d.due_at
FROM (SELECT now, (extract(epoch FROM now) * 1000000)::bigint AS seq FROM clock_timestamp() AS now) t,
  unnest({ids}::uuid[], {topics}::text[], {order_keys}::text[], {content_types}::text[], {headers}::bytea[], {payloads}::bytea[],
    {times}::bigint[])
  WITH ORDINALITY AS m (id, topic, order_key, content_type, headers, payload, not_before, place),
  greatest(t.now, 'epoch'::timestamptz + m.not_before * interval '1 microsecond') AS d (due_at)
ORDER BY m.place
ON CONFLICT (id) DO NOTHING")
}

/// The range of an ordinary [`claim`], which begins at the due time `$6`.
pub(super) const FROM_TIME: &str = "message.due_at >= 'epoch'::timestamptz + $6 * interval '1 microsecond'";
/// A window that begins after the position `$6`, `$12` and `$13`, and ends with the due time `$14`.
pub(super) const IN_WINDOW: &str =
    "(message.due_at, message.seq, message.id) > ('epoch'::timestamptz + $6 * interval '1 microsecond', $12, $13)
    AND message.due_at <= 'epoch'::timestamptz + $14 * interval '1 microsecond'";
/// A window within the due time `$6`, after `$12` and `$13`, and up to `$14` and `$15`. A comparison of all
/// three columns would read the whole due time, because only its first column ends an index scan.
pub(super) const IN_INSTANT: &str = "message.due_at = 'epoch'::timestamptz + $6 * interval '1 microsecond'
    AND (message.seq, message.id) > ($12, $13) AND (message.seq, message.id) <= ($14, $15)";

/// Claims a batch of the due messages in a range.
///
/// Atomic because the picked rows are locked and judged on their newest version, and locked rows are skipped.
/// `picked` is materialized, since it locks.
///
/// A message with an order key is picked only if the first one of its key is due no later, so the first one
/// is always picked before it. It is claimed only if it comes before the first one of its key that was not
/// picked: a row that another relay has locked, or claimed since the snapshot. Without a claim it is returned
/// without its content, and the caller leaves its key out, so that the key takes no room in the batch.
///
/// `first_of_key` and `first_unpicked` read the first row of an index, with `ORDER BY … LIMIT 1`. For an
/// `EXISTS` and a key that most rows have, the planner would search the whole table for each message.
/// `first_of_key` is joined, so that the server remembers it for each key.
///
/// The claim's commit waits for the disk, and so for the commits of its messages. The application may have made
/// those without waiting, and a crash would then undo an order whose event is published.
///
/// The result identifies the server, so that a standby can confirm the first claim after a restart behind a
/// pooler. On Citus it does not, since a Citus worker would identify itself.
pub(super) fn claim(outbox: &str, form: Form, is_in_range: &str) -> String {
    let token = "$1";
    let lease = "$2 * interval '1 microsecond'";
    let batch_size = "$3";
    // The subquery hides the value from the planner, which could otherwise read all waiting messages.
    let skips_dead_letters = "(SELECT $4::bool)";
    let left_out_keys = "$5::text[]";
    let paused_topics = "$7::text[]";
    // A floor is the sequence number at which the search within an order key begins; see `relay/backlog.rs`.
    let floor_of =
        |row: &str| format!("coalesce(($9::bigint[])[array_position($8::text[], {row}.order_key)], 0)");
    let first_try_topics = "$10::text[]";
    let only_topics = "$11::text[]";

    let has_wanted_topic = |row: &str| {
        format!(
        "({row}.topic <> ALL ({paused_topics}) OR {row}.error IS NULL AND {row}.topic = ANY ({first_try_topics}))
        AND ({only_topics} IS NULL OR {row}.topic = ANY ({only_topics}))")
    };
    let waits_in_key_of = |row: &str| {
        format!(
            "sibling.order_key = {row}.order_key AND sibling.published_at IS NULL
      AND (sibling.dead_at IS NULL OR NOT {skips_dead_letters})
      AND sibling.seq >= {}",
            floor_of(row)
        )
    };
    let message_is_wanted = has_wanted_topic("message");
    let sibling_is_wanted = has_wanted_topic("sibling");
    let waits_in_key_of_message = waits_in_key_of("message");
    let waits_in_picked_key = waits_in_key_of("picked_key");
    let backend = if form == Form::Local { format!(",\n  {BACKEND}") } else { String::new() };
    format!("
WITH clock AS MATERIALIZED (SELECT now, now + {lease} AS lease_until FROM clock_timestamp() AS now),
picked AS MATERIALIZED (SELECT *, {FAST_START} FROM (
  SELECT message.id, message.order_key, message.seq, message.due_at, message.token IS NOT NULL AS was_abandoned
  FROM {outbox} message LEFT JOIN LATERAL (
    SELECT CASE WHEN sibling.dead_at IS NULL AND {sibling_is_wanted}
      THEN sibling.due_at ELSE 'infinity' END AS due_at FROM {outbox} sibling
    WHERE {waits_in_key_of_message}
    ORDER BY sibling.seq, sibling.id LIMIT 1) first_of_key ON message.order_key IS NOT NULL
  WHERE message.published_at IS NULL AND message.dead_at IS NULL AND message.due_at <= (SELECT now FROM clock)
    AND {message_is_wanted}
    AND {is_in_range}
    AND (message.order_key IS NULL OR message.order_key <> ALL ({left_out_keys}) AND message.due_at >= first_of_key.due_at)
  ORDER BY message.due_at, message.seq, message.id LIMIT {batch_size} FOR UPDATE OF message SKIP LOCKED) due {NO_LIMIT}),
first_unpicked AS MATERIALIZED (
  SELECT picked_key.order_key, sibling.seq, sibling.id
  FROM (SELECT DISTINCT order_key FROM picked WHERE order_key IS NOT NULL) picked_key, LATERAL (
    SELECT sibling.seq, sibling.id FROM {outbox} sibling
    WHERE {waits_in_picked_key}
      AND sibling.id NOT IN (SELECT id FROM picked)
    ORDER BY sibling.seq, sibling.id LIMIT 1) sibling),
claimable AS MATERIALIZED (
  SELECT picked.id FROM picked LEFT JOIN first_unpicked ON first_unpicked.order_key = picked.order_key
  WHERE first_unpicked.id IS NULL OR (picked.seq, picked.id) < (first_unpicked.seq, first_unpicked.id)),
claimed AS (
  UPDATE {outbox} message
  SET token = {token}, tries = message.tries + 1, due_at = clock.lease_until
  FROM claimable, clock WHERE message.id = claimable.id
  RETURNING message.id, message.topic, message.content_type, message.headers, message.payload, message.tries,
    (extract(epoch FROM message.created_at - clock.now) * 1000000)::bigint AS delay)
SELECT picked.id, picked.order_key, picked.was_abandoned, (extract(epoch FROM picked.due_at) * 1000000)::bigint AS due_at,
  claimed.id IS NOT NULL AS claimed, claimed.topic, claimed.content_type, claimed.headers, claimed.payload, claimed.tries,
  claimed.delay, {DURABLE} AS durable{backend}
FROM picked LEFT JOIN claimed ON claimed.id = picked.id ORDER BY picked.seq, picked.id")
}

sql! {
    /// Marks the messages `$2` as published if the claim with the token `$1` still has them, and keeps them
    /// for the time `$3`. The column `settled` counts the changed messages.
    ///
    /// Atomic because the token is a condition of the one UPDATE. A relay whose messages another relay has
    /// claimed marks nothing.
    mark(outbox) "
WITH t AS MATERIALIZED (SELECT now, now + $3 * interval '1 microsecond' AS until FROM clock_timestamp() AS now),
u AS (
  UPDATE {outbox} m
  SET published_at = t.now, expires_at = t.until, token = NULL, error = NULL
  FROM t WHERE m.id = ANY ($2::uuid[]) AND m.token = $1
  RETURNING 1)
SELECT count(*) AS settled FROM u"

    /// Like [`mark`], but deletes the messages at once.
    remove(outbox) "
WITH d AS (DELETE FROM {outbox} WHERE id = ANY ($2::uuid[]) AND token = $1 RETURNING 1)
SELECT count(*) AS settled FROM d"

    /// Records for the messages `$2` their errors `$3`, tries `$4` and pauses `$5`, and with `$6` that they
    /// are dead letters. Fenced like [`mark`].
    fail(outbox) "
WITH f AS MATERIALIZED (
  SELECT f.id, f.error, f.tries, CASE WHEN f.is_dead THEN now END AS dead_at, now + f.pause * interval '1 microsecond' AS due_at
  FROM clock_timestamp() AS now,
    unnest($2::uuid[], $3::text[], $4::bigint[], $5::bigint[], $6::bool[]) AS f (id, error, tries, pause, is_dead)),
u AS (
  UPDATE {outbox} m SET token = NULL, error = f.error, dead_at = f.dead_at, due_at = f.due_at, tries = f.tries
  FROM f WHERE m.id = f.id AND m.token = $1
  RETURNING m.id)
SELECT id FROM u"

    /// Lists the first `$2` unpublished messages of the order key `$1`.
    backlog(outbox) "
SELECT seq, id FROM {outbox} WHERE order_key = $1 AND published_at IS NULL ORDER BY seq, id LIMIT $2"

    /// Reads the earliest due time of the first unpublished messages of the order keys `$1`, unless they are
    /// dead letters. If `$2` is true, dead letters are skipped, and the next message counts as the first.
    /// `$2` is hidden from the planner, as in [`claim`].
    first_due(outbox) "
SELECT (extract(epoch FROM min(h.due_at)) * 1000000)::bigint AS due_at FROM unnest($1::text[]) AS k (order_key), LATERAL (
  SELECT e.due_at, e.dead_at FROM {outbox} e
  WHERE e.order_key = k.order_key AND e.published_at IS NULL AND (e.dead_at IS NULL OR NOT (SELECT $2::bool))
  ORDER BY e.seq, e.id LIMIT 1) h
WHERE h.dead_at IS NULL"

    /// Returns the time `$1`, or the time `$2` ago if that is earlier, and counts up to `$3` messages that
    /// are due before it. The order makes the planner use the index.
    count_due(outbox) "
WITH t AS MATERIALIZED (SELECT least($1::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint - $2::bigint) AS until)
SELECT (SELECT until FROM t) AS until, count(*) AS messages FROM (SELECT {FAST_START} FROM (
  SELECT FROM {outbox} WHERE published_at IS NULL AND dead_at IS NULL
    AND due_at < 'epoch'::timestamptz + (SELECT until FROM t) * interval '1 microsecond'
  ORDER BY due_at LIMIT $3) due {NO_LIMIT}) m"

    /// Returns the message number `$5` after the position `$1` to `$3`, if it is due by `$4`. The inner limit
    /// bounds what each shard of Citus reads.
    window_end(outbox) "
SELECT (extract(epoch FROM due_at) * 1000000)::bigint AS micros, seq, id FROM (SELECT *, {FAST_START} FROM (
  SELECT due_at, seq, id FROM {outbox} WHERE published_at IS NULL AND dead_at IS NULL
    AND (due_at, seq, id) > ('epoch'::timestamptz + $1 * interval '1 microsecond', $2, $3)
    AND due_at <= 'epoch'::timestamptz + $4 * interval '1 microsecond'
  ORDER BY due_at, seq, id LIMIT $5) due {NO_LIMIT}) m
ORDER BY m.due_at, m.seq, m.id OFFSET $5 - 1"

    /// Releases the messages `$2`, which were claimed but not tried. Fenced like [`mark`]. All of them are
    /// due at the same time, so they keep their order.
    give_back(outbox) "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now),
u AS (
  UPDATE {outbox} m SET token = NULL, tries = m.tries - 1, due_at = t.now
  FROM t WHERE m.id = ANY ($2::uuid[]) AND m.token = $1
  RETURNING 1)
SELECT count(*) AS settled FROM u"

    /// Lists at most `$1` dead letters, the oldest first.
    dead(outbox) "
SELECT id, topic, operation, tries, coalesce(error, '') AS error,
  (extract(epoch FROM clock_timestamp() - dead_at) * 1000000)::bigint AS dead_for
FROM {outbox} WHERE dead_at IS NOT NULL ORDER BY dead_at LIMIT $1"

    /// Publishes the messages `$1` again that are dead letters, wait for their next try, or were published
    /// and are still stored. A message that a relay has claimed stays as it is.
    again(outbox) "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now),
u AS (
  UPDATE {outbox} m
  SET published_at = NULL, expires_at = NULL, dead_at = NULL, tries = 0, error = NULL, due_at = t.now
  FROM t WHERE m.id = ANY ($1::uuid[]) AND m.token IS NULL)
SELECT count(*) AS messages, {DURABLE} FROM {outbox} WHERE id = ANY ($1::uuid[])"

    /// Publishes those of the messages `$1` again that are dead letters.
    retry(outbox) "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now),
u AS (
  UPDATE {outbox} m SET dead_at = NULL, tries = 0, error = NULL, due_at = t.now
  FROM t WHERE m.id = ANY ($1::uuid[]) AND m.dead_at IS NOT NULL RETURNING 1)
SELECT count(*) AS messages, {DURABLE} FROM u"

    /// Deletes those of the messages `$1` that are dead letters.
    discard(outbox) "
WITH d AS (DELETE FROM {outbox} WHERE id = ANY ($1::uuid[]) AND dead_at IS NOT NULL RETURNING 1)
SELECT count(*) AS messages, {DURABLE} FROM d"

    /// Deletes those of the messages `$1` that are not published. A relay that holds one then marks nothing.
    delete(outbox) "
WITH d AS (DELETE FROM {outbox} WHERE id = ANY ($1::uuid[]) AND published_at IS NULL RETURNING 1)
SELECT count(*) AS messages, {DURABLE} FROM d"

    /// Counts the waiting messages and the dead letters, each up to `$1`, and reads the age of the oldest
    /// waiting message. A delayed job waits only from its time on. The `ORDER BY` makes the planner use the
    /// index, and the scan ends before the jobs whose time has not come.
    depth(outbox) "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now)
SELECT count(*) AS waiting,
  (SELECT count(*) FROM (SELECT FROM {outbox} WHERE dead_at IS NOT NULL LIMIT $1) p) AS dead,
  coalesce((extract(epoch FROM (SELECT now FROM t) - min(created_at)) * 1000000)::bigint, 0) AS oldest
FROM (
  SELECT created_at FROM {outbox} WHERE published_at IS NULL AND dead_at IS NULL AND created_at <= (SELECT now FROM t)
  ORDER BY created_at LIMIT $1) w"

    /// Deletes at most `$1` published messages whose retention is over, the oldest first. Other messages have
    /// no retention.
    ///
    /// Atomic like the sweep of the keys: picked rows are locked, locked rows are skipped, and the DELETE
    /// checks the condition again, since an operator may have emitted a message again.
    sweep(outbox) "
WITH t AS MATERIALIZED (SELECT clock_timestamp() AS now),
p AS MATERIALIZED (
  SELECT id FROM {outbox}
  WHERE published_at IS NOT NULL AND expires_at > '-infinity' AND expires_at <= (SELECT now FROM t)
  ORDER BY expires_at LIMIT $1 FOR UPDATE SKIP LOCKED),
d AS (
  DELETE FROM {outbox} m USING p, t
  WHERE m.id = p.id AND m.published_at IS NOT NULL AND m.expires_at <= t.now
  RETURNING 1)
SELECT count(*) AS swept FROM d"
}
