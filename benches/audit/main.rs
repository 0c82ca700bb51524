//! How the time of an audit grows with the records: `cargo bench -p idem-benches --bench audit`.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

#[path = "../console/shop.rs"]
#[expect(dead_code, reason = "only its records are used")]
mod shop;

use std::{fmt::Write as _, time::Duration};

use figures::{Spread, take_turns};
use idem::{
    PostgresStore, admin::Search, conformance::SqliteHarness, outbox::OutboxStore, postgres::Settings,
};
use idem_console::{__command::AuditFiles, Desk};
use idem_test_support::Postgres;
use shop::Shop;
use tokio::time::Instant;
use uuid::Uuid;

const ROUNDS: usize = 3;

fn main() {
    figures::run("audit", [30_000, 300_000], [1_000, 2_000], async |[few, many]| {
        let small = SqliteHarness::new().await.expect("a file");
        let large = SqliteHarness::new().await.expect("a file");
        compare("SQLite", [fill(small.sqlite(), few).await, fill(large.sqlite(), many).await]).await;

        let server = Postgres::builder().start().await;
        let small = server.database().await;
        let large = server.database().await;
        let on_postgres = async |database: &idem_test_support::Database, records| {
            let settings = Settings::new().call_timeout(Duration::from_mins(2)).expect("valid");
            let store = PostgresStore::with(database.pool(2).await, settings).await.expect("a store");
            store.migrate().await.expect("tables");
            let audited = fill(store.clone(), records).await;
            sqlx::raw_sql("VACUUM ANALYZE").execute(store.pool()).await.expect("maintenance");
            audited
        };
        compare("Postgres", [on_postgres(&small, few).await, on_postgres(&large, many).await]).await;
    });
}

/// The export has a row for each record, and the books lack the first.
async fn fill(store: impl Search + OutboxStore, records: u32) -> (Desk, AuditFiles, u32) {
    Shop::fill(&store, records).await;
    let mut export = "id,key\n".to_owned();
    let mut booked = String::new();
    for number in 0..records {
        writeln!(export, "ch_{number},{}", Uuid::new_v4().simple()).expect("a row");
        writeln!(booked, "ch_{}", number + 1).expect("a line");
    }
    let files = AuditFiles {
        export: export.into(),
        booked: booked.into(),
        id_column: "id".to_owned(),
        key_column: Some("key".to_owned()),
        effects: vec!["charge".to_owned()],
        ..AuditFiles::default()
    };
    (Desk::new(store), files, records)
}

async fn compare(name: &str, sizes: [(Desk, AuditFiles, u32); 2]) {
    let [small, large] = take_turns(ROUNDS, &sizes, async |(desk, files, _)| {
        let began = Instant::now();
        let audit = desk.audit(files, "idem", |_| {}).await.expect("an audit");
        assert_eq!(audit.findings.iter().map(|it| it.cause).collect::<Vec<_>>(), ["succeeded"]);
        began.elapsed().as_secs_f64()
    })
    .await;
    println!("\n{name}: seconds for an audit, as the median and the range of {ROUNDS} rounds");
    let [(.., few), (.., many)] = sizes;
    let ratio = Spread::of_ratios(&large, &small);
    for (what, Spread { low, median, high }) in [
        (format!("{few} records and rows"), Spread::of(small)),
        (format!("{many} records and rows"), Spread::of(large)),
        ("  large / small".to_owned(), ratio),
    ] {
        println!("  {what:<28} {median:>6.2}   ({low:.2} to {high:.2})");
    }
}
