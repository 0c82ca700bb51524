//! Random write sets that depend on each other, compared with a plain database that runs each of them alone.
//!
//! `IDEM_SEEDS` sets the number of seeds.

use std::env;

use fastrand::Rng;
use idem_core::error::ErrorKind;
use sqlx::{AssertSqlSafe, Connection as _, SqliteConnection};

use super::{Member, SOUND, assert_whole, together};
use crate::rig::Rig;

/// The last table is completed by each seed.
const TABLES: &str = "
CREATE TABLE accounts (id INTEGER PRIMARY KEY, cents CHECK (cents >= 0));
INSERT INTO accounts VALUES (0, 20), (1, 20), (2, 20);
CREATE TRIGGER ceiling AFTER UPDATE ON accounts WHEN new.cents > 150 BEGIN SELECT RAISE(ROLLBACK, 'no'); END;
CREATE TABLE seats (number INTEGER PRIMARY KEY);
CREATE TABLE tickets (seat REFERENCES seats";

const CONTENT: &str = "
SELECT concat('account ', id, ' ', cents) FROM accounts UNION ALL SELECT concat('seat ', number) FROM seats
UNION ALL SELECT concat('ticket ', rowid, ' ', seat) FROM tickets ORDER BY 1";

#[derive(Debug)]
struct Statement {
    sql: String,
    needs_one_row: bool,
}

fn draw(random: &mut Rng) -> Statement {
    let account = random.u8(0..3);
    let seat = random.u8(0..6);
    let conflict = random.choice(["ABORT", "FAIL", "ROLLBACK", "IGNORE"]).unwrap();
    let sql = match random.u8(0..24) {
        0..6 => format!("UPDATE OR {conflict} accounts SET cents = cents - 11 WHERE id <= {account}"),
        6..12 => format!("UPDATE accounts SET cents = cents * 2 + 1 WHERE id = {account}"),
        12..15 => format!("INSERT OR {conflict} INTO seats VALUES ({seat}), ({seat} + 1)"),
        15..18 => format!("DELETE FROM seats WHERE number = {seat}"),
        18..22 => format!("INSERT INTO tickets VALUES ({seat})"),
        22 => format!("DELETE FROM tickets; DELETE FROM seats WHERE number > {seat}"),
        _ => "COMMIT".to_owned(),
    };
    Statement { sql, needs_one_row: random.u8(0..8) == 0 }
}

/// Returns whether the statements could be committed now, and ends their transaction with `end`.
async fn run_alone(model: &mut SqliteConnection, statements: &[Statement], end: &'static str) -> bool {
    sqlx::query("BEGIN").execute(&mut *model).await.unwrap();
    let mut is_sound = statements.iter().all(|statement| statement.sql != "COMMIT");
    for Statement { sql, needs_one_row } in statements {
        if is_sound {
            let done = sqlx::query(AssertSqlSafe(sql.as_str())).execute(&mut *model).await;
            is_sound = done.is_ok_and(|done| !needs_one_row || done.rows_affected() == 1);
        }
    }
    let orphans = sqlx::query("SELECT * FROM pragma_foreign_key_check").fetch_all(&mut *model).await.unwrap();
    // SQLite may have rolled back by itself.
    let has_ended = sqlx::query(end).execute(model).await.is_ok();
    is_sound && orphans.is_empty() && has_ended
}

/// Commits some write sets together, and returns whether all of them have succeeded.
async fn round(rig: &Rig, model: &mut SqliteConnection, random: &mut Rng, seed: u64) -> bool {
    let mut members = Vec::new();
    let mut sets = Vec::new();
    for _ in 0..random.u8(2..=6) {
        let statements: Vec<_> = (0..random.u8(1..=2)).map(|_| draw(random)).collect();
        let mut member = Member::new(&rig.store, SOUND).await;
        for Statement { sql, needs_one_row } in &statements {
            let query = sqlx::query(AssertSqlSafe(sql.as_str()));
            member.writes =
                if *needs_one_row { member.writes.execute_one(query) } else { member.writes.execute(query) };
        }
        sets.push((member.key.clone(), statements));
        members.push(member);
    }
    let before = rig.count("orders").await;
    let ends = together(members).await;
    let story = format!("seed {seed}: {sets:#?} ended with {ends:?}");
    let committed = sqlx::query_scalar("SELECT item FROM orders WHERE id > $1 ORDER BY id");
    let committed: Vec<String> =
        committed.bind(before.cast_signed()).fetch_all(rig.store.pool()).await.unwrap();
    for ((key, _), end) in sets.iter().zip(&ends) {
        assert_eq!(
            *end,
            if committed.contains(key) { Ok(()) } else { Err(ErrorKind::RolledBack) },
            "{story}"
        );
    }

    // A failure leaves no trace of its place in the order, so it has to fail alone at one of the places.
    let mut unexplained: Vec<_> = sets.iter().filter(|(key, _)| !committed.contains(key)).collect();
    for place in 0..=committed.len() {
        for set in std::mem::take(&mut unexplained) {
            if run_alone(model, &set.1, "ROLLBACK").await {
                unexplained.push(set);
            }
        }
        if let Some((_, statements)) = sets.iter().find(|(key, _)| Some(key) == committed.get(place)) {
            assert!(run_alone(model, statements, "COMMIT").await, "{story}");
        }
    }
    assert!(unexplained.is_empty(), "{story}");

    let content = || sqlx::query_scalar::<_, String>(CONTENT);
    let expected = content().fetch_all(model).await.unwrap();
    assert_eq!(content().fetch_all(rig.store.pool()).await.unwrap(), expected, "{story}");
    assert_whole(rig, before + committed.len() as u64).await;
    committed.len() == sets.len()
}

#[tokio::test]
async fn write_sets_end_as_if_each_had_run_alone_in_the_order_of_their_commits() {
    let mut rounds = Vec::new();
    for seed in 0..env::var("IDEM_SEEDS").map_or(24, |seeds| seeds.parse().unwrap()) {
        let tables =
            format!("{TABLES} {})", if seed % 3 == 2 { "DEFERRABLE INITIALLY DEFERRED" } else { "" });
        let rig = Rig::new().await;
        rig.sql(&tables).await;
        let mut model = SqliteConnection::connect("sqlite::memory:").await.unwrap();
        sqlx::raw_sql(AssertSqlSafe(tables)).execute(&mut model).await.unwrap();
        let mut random = Rng::with_seed(seed);
        for _ in 0..6 {
            rounds.push(round(&rig, &mut model, &mut random, seed).await);
        }
    }
    assert!(rounds.contains(&true) && rounds.contains(&false), "groups with and without a failure");
}
