//! Tests of the finder: the mutations that it finds, and the syntax that it refuses.

use super::mutations;

fn names(text: &str) -> Vec<String> {
    mutations(text).into_iter().map(|(name, _)| name).collect()
}

#[test]
fn every_operand_is_found_however_deep_it_stands() {
    let text = "SELECT CASE WHEN a = 1 THEN 'one' END FROM k
        WHERE b = 'x AND y' AND (c < f(d, 2) OR e IS NOT NULL AND g IN (SELECT h FROM l WHERE i))";
    let found = [
        "a = 1 → true",
        "a = 1 → false",
        "b = 'x AND y' → true",
        "(c < f(d, 2) OR e IS NOT NULL AND g IN (SELECT h FROM l WHERE i)) → true",
        "c < f(d, 2) → false",
        "e IS NOT NULL → true",
        "e IS NOT NULL AND g IN (SELECT h FROM l WHERE i) → false",
        "g IN (SELECT h FROM l WHERE i) → true",
        "i → true",
    ];
    assert_eq!(names(text), found);
    let left = text.replace("b = 'x AND y'", "((b = 'x AND y') OR true)");
    assert_eq!(mutations(text)[2].1, left, "the rest stays as it was");
}

#[test]
fn clauses_counters_and_assignments_are_found() {
    let text = "WITH l AS MATERIALIZED (SELECT a FROM k ORDER BY a LIMIT $1 FOR UPDATE SKIP LOCKED)
        UPDATE k SET n = k.n + 1, t = GREATEST(k.t, CASE $2 WHEN 'x' THEN u END) RETURNING 'written' AS verdict";
    let found = [
        "l AS MATERIALIZED → not",
        "ORDER BY a → gone",
        "LIMIT $1 → gone",
        "FOR UPDATE SKIP LOCKED → gone",
        "SKIP LOCKED → gone",
        "n = k.n + 1 → kept",
        "k.n + 1 → not counted",
        "t = GREATEST(k.t, CASE $2 WHEN 'x' THEN u END) → kept",
        "k.t → null",
        "CASE $2 WHEN 'x' THEN u END → null",
        "'x' → null",
        "RETURNING 'written' AS verdict → in any case",
    ];
    assert_eq!(names(text), found);
    let text = "INSERT INTO k (a) SELECT 1 FROM t WHERE b ON CONFLICT (a) DO NOTHING";
    assert_eq!(names(text), ["b → true", "ON CONFLICT (a) DO NOTHING → gone"]);
    let text = "SELECT 'written' AS verdict FROM u UNION ALL SELECT k.status FROM k";
    assert_eq!(names(text), ["FROM u → gone"]);
    assert_eq!(names("SELECT a FROM t LIMIT (SELECT $1)"), ["LIMIT (SELECT $1) → gone"]);
}

#[test]
fn the_conditions_of_joins_are_found() {
    let text = "SELECT DISTINCT a FROM t LEFT JOIN k ON k.a IS DISTINCT FROM t.a AND b BETWEEN 1 AND 2 JOIN l ON c -- d AND e";
    assert_eq!(
        names(text),
        ["DISTINCT → gone", "k.a IS DISTINCT FROM t.a → true", "b BETWEEN 1 AND 2 → true", "c → true"]
    );
}

#[test]
fn repeated_conditions_are_numbered() {
    assert_eq!(names("SELECT 1 WHERE a UNION ALL SELECT 2 WHERE a"), ["a → true", "a #2 → true"]);
}

#[test]
#[should_panic(expected = "has to be taught")]
fn an_unknown_operator_is_refused() {
    mutations("SELECT a FROM k GROUP BY a HAVING a > 1");
}
