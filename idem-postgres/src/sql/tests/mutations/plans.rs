//! Compares the server's plans for mutated statements.

use std::collections::HashMap;

use idem_test_support::postgres;
use sqlx::{AssertSqlSafe, PgConnection, Row as _};

use super::{lane::sections_of, mutant::Mutant};
use crate::{PostgresStore, Settings, sql::tests::texts::texts};

/// Leaves out mutants without a MATERIALIZED that have the same plan as the shipped statement: their WITH is
/// computed once in any case. Other mutants may behave differently with the same plan.
///
/// The server plans every mutant, since a mutant that the server refuses would prove nothing.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn planned_otherwise(mutants: &[Mutant]) -> Vec<&Mutant> {
    let database = postgres().database().await;
    let store = PostgresStore::with(database.pool(1).await, Settings::new()).await.expect("a store");
    store.migrate().await.expect("a table");
    let mut connection = store.pool().acquire().await.expect("a connection");
    ask(&mut connection, &store.citus_functions()).await;
    ask(&mut connection, "SET plan_cache_mode = force_generic_plan").await;
    let (texts, mut plans) = (texts(&Settings::new()), HashMap::new());
    let mut others = Vec::new();
    for mutant in mutants {
        let mut is_same = mutant.name.contains(" AS MATERIALIZED");
        // One statement is enough to plan a shared text.
        if let Some((name, shipped)) = texts.iter().find(|(_, text)| text.contains(&mutant.shipped)) {
            if !plans.contains_key(name) {
                let types = types(&mut connection, name, shipped).await;
                plans.insert(name, (plan(&mut connection, shipped, &types).await, types));
            }
            let (planned, types) = &plans[name];
            is_same &=
                plan(&mut connection, &mutant.of(shipped).expect("it changes"), types).await == *planned;
        }
        others.extend((!is_same).then_some(mutant));
    }
    others
}

/// The types of the statement's parameters in parentheses, as a script gives them or the server finds them.
async fn types(connection: &mut PgConnection, name: &str, text: &str) -> String {
    if let Some(section) = sections_of(name).next() {
        return section.types.trim().to_owned();
    }
    let types = "SELECT '(' || array_to_string(parameter_types::text[], ', ') || ')' FROM pg_prepared_statements WHERE name = 'one'";
    ask(connection, &format!("PREPARE one AS {text}\n; {types}; DEALLOCATE one")).await.concat()
}

async fn plan(connection: &mut PgConnection, text: &str, types: &str) -> Vec<String> {
    let nulls = vec!["NULL"; types.split(',').count()].join(", ");
    let explain = format!("EXPLAIN (VERBOSE, COSTS OFF) EXECUTE one ({nulls})");
    let types = if types.is_empty() { "(int)" } else { types };
    ask(connection, &format!("PREPARE one {types} AS {text}\n; {explain}; DEALLOCATE one")).await
}

async fn ask(connection: &mut PgConnection, sql: &str) -> Vec<String> {
    let rows = sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).fetch_all(connection).await;
    let rows = rows.unwrap_or_else(|error| panic!("{error}\n{sql}"));
    rows.iter().map(|row| row.get(0)).collect()
}

/// A statement may be planned while the table is empty, and keep this plan.
#[tokio::test]
async fn each_statement_finds_its_keys_through_an_index() {
    const SINGLE: &str = "claim look take wipe reissue renew checkpoint complete release resolve decisions sweep flag stuck find fence \
        fast_checkpoint fast_complete fast_fence key_status of_scope old_answers export_records \
        list_newest list_in_progress list_window count_begun count_states";
    const ROWS: &str = "
        INSERT INTO idempotency_key (scope, key, operation, attempt, token, fingerprint, status, version, checkpoint,
          claimed_at, lease_until, repeat_until, created_at, ended_at, expires_at, name)
        SELECT 's', n::text, gen_random_uuid(), gen_random_uuid(), 1, '\\x01' || decode(repeat('01', 32), 'hex'), 'failed', 1, 0,
          at, at, 'infinity', at, at, at, ''
        FROM generate_series(1, 20000) AS n, LATERAL (SELECT now() - n * interval '1 second') AS c (at);
        ANALYZE idempotency_key";
    // The second ones are those of the store's own connections.
    let settings = [
        "",
        "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_hashjoin = off;
        SET enable_mergejoin = off; SET jit = off",
    ];
    let database = postgres().database().await;
    let store = PostgresStore::with(database.pool(1).await, Settings::new()).await.expect("a store");
    store.migrate().await.expect("a table");
    let mut connection = store.pool().acquire().await.expect("a connection");
    for rows in ["RESET ALL", ROWS] {
        ask(&mut connection, rows).await;
        for settings in settings {
            ask(&mut connection, &format!("RESET ALL; SET plan_cache_mode = force_generic_plan; {settings}"))
                .await;
            // Only the second connections send batches, and keep the plans of other statements with arrays.
            let groups = [
                "batch_of_claims",
                "batch_of_checkpoints",
                "batch_of_completions",
                "entomb",
                "list_in_scope",
            ]
            .into_iter()
            .filter(|_| !settings.is_empty());
            let names: Vec<_> = SINGLE.split(' ').chain(groups).collect();
            for (name, text) in store.statements().into_iter().filter(|(name, _)| names.contains(name)) {
                let types = types(&mut connection, name, &text).await;
                let plan = plan(&mut connection, &text, &types).await;
                // The table with one row has nothing to search for.
                let scans = plan
                    .iter()
                    .filter(|line| line.contains("Seq Scan") && !line.contains("idempotency_key_late"));
                assert_eq!(scans.count(), 0, "{name} with {settings:?}: {plan:#?}");
            }
        }
    }
}
