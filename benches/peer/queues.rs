//! The same job in both queues, each in a database of its own.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use graphile_worker::{IntoTaskHandlerResult, LocalQueueConfig, TaskHandler, WorkerContext, WorkerOptions};
use idem::{
    Engine, Job, JobName, Operation, PostgresStore,
    outbox::Relay,
    worker::{RunningWorker, Worker},
};
use idem_test_support::{Database, Postgres};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, postgres::PgPoolOptions};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

const AT_ONCE: usize = 16;
const CONNECTIONS: u32 = 32;
/// Longer than any job.
const STOPS_WITHIN: Duration = Duration::from_secs(20);

/// `graphile_worker` runs a job at least once, so its row needs the primary key.
const PAYOUT: JobName<Payout> = JobName::new("payout");
const INSERT: &str = "INSERT INTO payouts VALUES ($1) ON CONFLICT DO NOTHING";
const ADD_JOBS: &str = "SELECT count(*) FROM graphile_worker.add_jobs(ARRAY(
    SELECT ('payout', job::json, NULL, clock_timestamp(), NULL, NULL, NULL, NULL)::graphile_worker.job_spec
    FROM unnest($1::text[]) job))";
/// Without its local queue, `graphile_worker` begins 16 jobs for each notification. In a service, each commit that
/// queues a job sends one. For a backlog that is there before its start, every eighth row does.
const NOTIFY: &str = "
    CREATE FUNCTION wake() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NOTIFY \"jobs:insert\"; RETURN NULL; END $$;
    CREATE TRIGGER wake AFTER INSERT ON payouts FOR EACH ROW WHEN (NEW.id % 8 = 1) EXECUTE FUNCTION wake()";

/// Only one queue exists at a time.
static DONE: AtomicI64 = AtomicI64::new(0);
static LAST_START: Mutex<Option<Instant>> = Mutex::new(None);

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Way {
    Idem,
    IdemWriteSet,
    Graphile,
    /// It claims a hundred jobs at once, and records those of 5 ms together.
    GraphileBatched,
}

impl Way {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Idem => "idem",
            Self::IdemWriteSet => "idem with a write set",
            Self::Graphile => "graphile_worker",
            Self::GraphileBatched => "graphile_worker, batched",
        }
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Payout {
    pub(crate) id: i64,
    pub(crate) millis: u64,
}

impl Payout {
    async fn call_provider(self) {
        *LAST_START.lock().expect("no panic") = Some(Instant::now());
        if self.millis > 0 {
            sleep(Duration::from_millis(self.millis)).await;
        }
    }
}

impl TaskHandler for Payout {
    const IDENTIFIER: &'static str = "payout";

    async fn run(self, context: WorkerContext) -> impl IntoTaskHandlerResult {
        self.call_provider().await;
        sqlx::query(INSERT).bind(self.id).execute(context.pg_pool()).await?;
        DONE.fetch_add(1, Ordering::Relaxed);
        Ok::<_, sqlx::Error>(())
    }
}

pub(crate) struct Queue {
    way: Way,
    pool: PgPool,
    runner: Runner,
    _database: Database,
}

enum Runner {
    Idem { store: PostgresStore, job: Job<Payout, ()>, running: Option<RunningWorker> },
    Graphile { worker: Arc<graphile_worker::Worker>, running: Option<JoinHandle<()>> },
}

impl Queue {
    pub(crate) async fn open(server: &Postgres, way: Way) -> Self {
        let database = server.database().await;
        let is_idem = matches!(way, Way::Idem | Way::IdemWriteSet);
        // Each has the options of its own `connect`.
        let options = if is_idem { PostgresStore::pool_options() } else { PgPoolOptions::new() };
        let pool = options.max_connections(CONNECTIONS).connect(&database.url()).await.expect("a pool");
        let runner = if is_idem { idem(pool.clone(), way).await } else { graphile(pool.clone(), way).await };
        sqlx::query("CREATE TABLE payouts (id bigint PRIMARY KEY)").execute(&pool).await.expect("a table");
        DONE.store(0, Ordering::Relaxed);
        Self { way, pool, runner, _database: database }
    }

    /// Queues jobs in one transaction. Returns the moment before its commit.
    pub(crate) async fn add(&self, jobs: &[Payout]) -> Instant {
        let mut tx = self.pool.begin().await.expect("a transaction");
        let Runner::Idem { store, .. } = &self.runner else {
            let texts: Vec<_> = jobs.iter().map(|it| serde_json::to_string(it).expect("JSON")).collect();
            sqlx::query(ADD_JOBS).bind(texts).execute(&mut *tx).await.expect("queued");
            let committing = Instant::now();
            tx.commit().await.expect("committed");
            return committing;
        };
        let messages: Vec<_> = jobs.iter().map(|it| PAYOUT.message(it.id, *it).expect("a message")).collect();
        store.outbox().add_all(&mut tx, messages).await.expect("queued");
        let committing = Instant::now();
        store.commit(tx).await.expect("committed");
        committing
    }

    /// Queues a backlog, and opens the connections that its jobs need.
    pub(crate) async fn fill(&self, jobs: &[Payout]) {
        for some in jobs.chunks(500) {
            self.add(some).await;
        }
        if self.way == Way::Graphile {
            sqlx::raw_sql(NOTIFY).execute(&self.pool).await.expect("a trigger");
        }
        let analyze = match self.runner {
            Runner::Idem { .. } => "ANALYZE idempotency_key_outbox",
            Runner::Graphile { .. } => "ANALYZE graphile_worker._private_jobs",
        };
        sqlx::raw_sql(analyze).execute(&self.pool).await.expect("statistics");
        let mut connections = Vec::new();
        for _ in 0..AT_ONCE + 4 {
            connections.push(self.pool.acquire().await.expect("a connection"));
        }
    }

    pub(crate) fn start(&mut self) {
        match &mut self.runner {
            Runner::Idem { store, job, running } => {
                let relay = Relay::without_publisher(store.clone()).job(job).concurrency(AT_ONCE);
                *running = Some(Worker::new(store).job(job).with(relay).spawn());
            }
            Runner::Graphile { worker, running } => {
                let worker = Arc::clone(worker);
                *running = Some(tokio::spawn(async move { worker.run().await.expect("it runs") }));
            }
        }
    }

    /// Waits until so many jobs have committed their row.
    pub(crate) async fn wait_for(&self, jobs: i64) {
        while DONE.load(Ordering::Relaxed) < jobs {
            sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn last_start(&self) -> Instant {
        LAST_START.lock().expect("no panic").expect("a job has begun")
    }

    pub(crate) async fn unrecorded(&self) -> i64 {
        let count = match self.runner {
            Runner::Idem { .. } => "SELECT count(*) FROM idempotency_key_outbox WHERE published_at IS NULL",
            Runner::Graphile { .. } => "SELECT count(*) FROM graphile_worker._private_jobs",
        };
        sqlx::query_scalar(count).fetch_one(&self.pool).await.expect("a count")
    }

    /// Lets the running jobs end, and checks that each job has run once.
    pub(crate) async fn close(self) {
        match self.runner {
            Runner::Idem { running, .. } => running.expect("it has started").stop(STOPS_WITHIN).await,
            Runner::Graphile { worker, running } => {
                worker.request_shutdown();
                running.expect("it has started").await.expect("it stops");
            }
        }
        let rows = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM payouts").fetch_one(&self.pool).await;
        assert_eq!(rows.expect("a count"), DONE.load(Ordering::Relaxed));
        self.pool.close().await;
    }
}

async fn idem(pool: PgPool, way: Way) -> Runner {
    let store = PostgresStore::new(pool).await.expect("a store");
    store.migrate().await.expect("the tables");
    let job = PAYOUT.job(&Engine::new(store.clone()), store.clone(), async move |op: Operation, own, payout: Payout| {
        payout.call_provider().await;
        let insert = sqlx::query(INSERT).bind(payout.id);
        if way == Way::IdemWriteSet {
            own.write_set(op).execute(insert).finish(()).await?;
        } else {
            let mut tx = own.begin(op).await?;
            insert.execute(&mut *tx).await?;
            tx.finish(()).await?;
        }
        DONE.fetch_add(1, Ordering::Relaxed);
        Ok(())
    });
    Runner::Idem { store, job, running: None }
}

async fn graphile(pool: PgPool, way: Way) -> Runner {
    let options =
        WorkerOptions::default().pg_pool(pool).concurrency(AT_ONCE).listen_os_shutdown_signals(false);
    let mut options = options.define_job::<Payout>();
    if way == Way::GraphileBatched {
        options = options.local_queue(LocalQueueConfig::default().with_size(100));
        options = options.complete_job_batch_delay(Duration::from_millis(5));
    }
    Runner::Graphile { worker: Arc::new(options.init().await.expect("a worker")), running: None }
}
