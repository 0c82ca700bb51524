//! The CPU that one charge costs each part of a Citus cluster, beside a single server. It reads `/proc`.
//!
//! `IDEM_PG_BIN` names the programs of a Postgres that has Citus.

use std::fs;

use axum::{Json, Router, extract::State, routing::post};
use figures::{Spread, take_turns};
use idem::{Operation, PostgresStore, Problem, Reply, StoredResponse, postgres::Distribution};
use idem_test_support::Postgres;
use sqlx::{AssertSqlSafe, PgPool};
use uuid::Uuid;

use crate::{
    Plan,
    load::{Job, send},
    ours, pools,
};

const IN_FLIGHT: usize = 32;
const CHARGES: u32 = 1600;
/// `/proc` counts hundredths of a second.
const MICROS_PER_TICK: f64 = 10_000.0;

const TABLES: &str = r#"
CREATE TABLE beside (account text COLLATE "C", item text, charge text);
CREATE TABLE apart (account text, item text, charge text)"#;
const DISTRIBUTE: &str = "
SELECT create_distributed_table('beside', 'account', colocate_with => 'idempotency_key');
SELECT create_distributed_table('apart', 'charge', colocate_with => 'none')";
/// An order on the shard of its key, and one on any shard, which needs a two-phase commit on another worker.
const ORDERS: [(&str, &str); 2] = [
    ("beside", "INSERT INTO beside VALUES ($1, $2, $3)"),
    ("apart", "INSERT INTO apart VALUES ($1, $2, $3)"),
];

pub(crate) async fn measure(plan: &Plan) {
    println!("\nµs of CPU for a charge, at {IN_FLIGHT} in flight; medians of {} rounds", plan.rounds);
    println!("workers  order   service  coordinator  all workers  charges/s");
    for workers in [0, 1, 2, 4] {
        let mut nodes = Vec::new();
        for _ in 0..=workers {
            nodes.push(Node::start(plan, workers > 0).await);
        }
        let (coordinator, others) = nodes.split_first().expect("a coordinator");
        let store = coordinator.lead(others).await;
        let apps = ORDERS.map(|(_, order)| app(&store, order));
        let rounds = take_turns(plan.rounds, &apps, async |app| round(app, coordinator, others).await).await;
        for ((name, _), rounds) in ORDERS.iter().zip(rounds) {
            let [service, coordinator, others, rate] = [0, 1, 2, 3]
                .map(|at| Spread::of(rounds.iter().filter_map(|it| it.get(at).copied()).collect()).median);
            println!(
                "{workers:>7}  {name:<6} {service:>8.0} {coordinator:>12.0} {others:>12.0} {rate:>10.0}"
            );
        }
        pools::close_all().await;
    }
}

/// The README's handler, whose order also has the account.
fn app(store: &PostgresStore, order: &'static str) -> Router {
    let charge = async move |mut op: Operation,
                             State(store): State<PostgresStore>,
                             Json(item): Json<String>| {
        let charge: String = op.effect("charge", ours::KEYED, async |key| Ok(format!("ch_{key}"))).await?;
        let account = op.id().scope().as_str().to_owned();
        let mut tx = store.begin(op).await?;
        sqlx::query(order).bind(account).bind(&item).bind(&charge).execute(&mut *tx).await?;
        Ok::<Reply, Problem>(tx.complete(StoredResponse::json(201, &charge)?).await?.into())
    };
    Router::new()
        .route("/charges", post(ours::layer(store.clone()).resumable(charge)))
        .with_state(store.clone())
}

/// Returns the µs of CPU for a charge in this process, the coordinator and the workers, and the rate.
async fn round(app: &Router, coordinator: &Node, workers: &[Node]) -> [f64; 4] {
    let used = || {
        let own = Process::of("self").expect("this process").ticks;
        [own, coordinator.ticks(), workers.iter().map(Node::ticks).sum()]
            .map(|ticks| ticks * MICROS_PER_TICK / f64::from(CHARGES))
    };
    let app = app.clone();
    let charge = move || {
        let app = app.clone();
        async move {
            send(&app, Job::Charge, Uuid::new_v4()).await;
        }
    };
    let before = used();
    let rate = figures::rate(CHARGES as usize, IN_FLIGHT, charge).await;
    let after = used();
    [after[0] - before[0], after[1] - before[1], after[2] - before[2], rate]
}

struct Node {
    server: Postgres,
    pool: PgPool,
    postmaster: String,
}

impl Node {
    async fn start(plan: &Plan, has_citus: bool) -> Self {
        let mut server = Postgres::builder().setting("fsync", plan.fsync);
        if has_citus {
            server = server
                .setting("shared_preload_libraries", "citus")
                .setting("citus.enable_statistics_collection", "off")
                .setting("citus.node_conninfo", "sslmode=disable");
        }
        let server = server.start().await;
        let pool = pools::open(sqlx::postgres::PgPoolOptions::new(), &server.options());
        if has_citus {
            sqlx::raw_sql("CREATE EXTENSION citus").execute(&pool).await.expect("Citus");
        }
        let backend = sqlx::query_scalar::<_, String>("SELECT pg_backend_pid()::text").fetch_one(&pool).await;
        let postmaster = Process::of(&backend.expect("a backend")).expect("its process").parent;
        Self { server, pool, postmaster }
    }

    /// Makes this node the coordinator of these workers, or leaves it a single server, and creates the tables.
    async fn lead(&self, workers: &[Self]) -> PostgresStore {
        let send =
            async |sql: &str| sqlx::raw_sql(AssertSqlSafe(sql)).execute(&self.pool).await.expect("a setup");
        send(TABLES).await;
        let pool = pools::open(PostgresStore::pool_options(), &self.server.options());
        let store = PostgresStore::new(pool).await.expect("a store");
        if workers.is_empty() {
            store.migrate().await.expect("tables");
            return store;
        }
        send(&format!("SELECT citus_set_coordinator_host('127.0.0.1', {})", self.port())).await;
        for worker in workers {
            send(&format!("SELECT citus_add_node('127.0.0.1', {})", worker.port())).await;
        }
        store.distribute(Distribution::Scope).await.expect("distributed tables");
        send(DISTRIBUTE).await;
        store
    }

    fn port(&self) -> u16 {
        self.server.options().get_port()
    }

    /// The CPU of all processes of this server so far, also of those that have ended.
    fn ticks(&self) -> f64 {
        let names = fs::read_dir("/proc").expect("/proc").flatten().map(|it| it.file_name());
        let processes = names.filter_map(|name| Process::of(name.to_str()?));
        let own = processes.filter(|it| it.id == self.postmaster || it.parent == self.postmaster);
        own.map(|it| it.ticks + it.ticks_of_ended_children).sum()
    }
}

struct Process {
    id: String,
    parent: String,
    ticks: f64,
    ticks_of_ended_children: f64,
}

impl Process {
    fn of(name: &str) -> Option<Self> {
        let stat = fs::read_to_string(format!("/proc/{name}/stat")).ok()?;
        // The program's name, the second field, may have spaces.
        let fields: Vec<_> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let number = |field: usize| fields.get(field - 3)?.parse::<f64>().ok();
        Some(Self {
            id: name.to_owned(),
            parent: (*fields.get(1)?).to_owned(),
            ticks: number(14)? + number(15)?,
            ticks_of_ended_children: number(16)? + number(17)?,
        })
    }
}
