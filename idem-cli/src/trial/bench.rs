//! `idem bench`: compares stores in one run.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::Path,
    sync::Arc,
};

use idem_conformance::{
    Harness, MemoryHarness, SqliteHarness,
    benchmark::{Benchmark, BenchmarkReport},
};
use idem_core::{BoxError, Engine, admin::Admin, error::Invalid};
use idem_redis_cache::{Hints, NegativeCache};
use serde_json::{Map, Value};
use uuid::Uuid;

use super::{
    Scratch,
    charge::{Shop, Store},
    conditions::Conditions,
    in_scratch,
    postgres::Trial,
};
use crate::{
    Output,
    arguments::{Bench, Database},
    exit,
};

const RULE: &str = "\
Keep the keys in the database that has your own tables. Choose SQLite while your service runs on one machine, and
Postgres when it runs on several or has to survive the loss of one. Speed decides only if a store books fewer charges
than you need at your peak, even with a write set.
";

const CACHE_QUESTION: &str = "
Does Redis help? Each ratio below is the rate with the cache, divided by the rate of the same store without it. Above 1,
the cache was faster. Here, noise means that the ranges of these two overlap. The line `spared` is the share of the
claims of `contended` that Redis has kept from the database.
";

const LOST_REDIS: &str = "
Redis has failed during the run, so the rows with `+redis` do not measure the cache. Run it again.
";

const CACHE_PURPOSE: &str = "
Redis answers only duplicates of a request that is still running, as in the workload `contended`. Its benefit is that
their claims do not reach the database. It adds round trips for new keys, and speeds up neither replays nor charges.
Use it only if your handlers take seconds, and duplicates that reach different processes are a large part of your
database's load.
";

pub(crate) async fn bench(database: &Database, arguments: Bench, json: bool) -> Output {
    let Bench { stores, redis, in_flight, each, svg, distribute } = arguments;
    let show = |line: &str| drop(writeln!(io::stderr(), "{line}"));
    let mut benchmark = Benchmark::new().in_flight(in_flight)?.each(each.into())?.progress(show);
    let databases = databases(database, stores)?;
    if let Some(path) = &svg {
        check_writable(path).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    let mut caches = vec![None];
    if let Some(url) = redis {
        caches.push(Some(hints(&url).await?));
    }
    in_scratch(&databases, distribute, async |scratches| {
        let mut conditions = Vec::new();
        // The stores of SQLite's charges, whose files have to stay until the end.
        let mut files = Vec::new();
        for scratch in scratches {
            for hints in caches.clone() {
                let is_bare = hints.is_none();
                let found;
                (benchmark, found) = add_scratch(benchmark, scratch, hints, &mut files).await?;
                conditions.push(is_bare.then_some(found));
            }
        }
        let report = benchmark.run().await?;
        // A cache without its Redis passes each call on, so its rows would look like real ones.
        let has_lost_redis = match caches.last() {
            Some(Some(hints)) => hints.connect().await.is_err(),
            Some(None) | None => false,
        };
        let text = describe(&report, &conditions, has_lost_redis, json)?;
        if has_lost_redis {
            return Ok((text, exit::FAILED));
        }
        if let Some(path) = &svg
            && let Err(error) = fs::write(path, report.svg())
        {
            show(&format!("idem: cannot write the chart: {error}"));
            return Ok((text, exit::FAILED));
        }
        Ok((text, exit::DONE))
    })
    .await
}

fn databases(database: &Database, stores: Vec<String>) -> Result<Vec<Database>, Invalid> {
    if stores.is_empty() {
        return Ok(vec![database.clone()]);
    }
    let named = |url: String| match url.split_once(':') {
        Some(("sqlite" | "postgres" | "postgresql", _)) => Ok(url),
        None if url == "memory" => Ok(url),
        // The text may have a password.
        _ => Err(Invalid::new("a store", "memory, sqlite://… or postgres://…; a Redis goes after --redis")),
    };
    let of_url = |url| Ok(Database { url: Some(named(url)?), is_from_argument: true, ..database.clone() });
    stores.into_iter().map(of_url).collect()
}

/// Fails before the long run and not after it, and leaves an earlier chart as it is.
fn check_writable(path: &Path) -> io::Result<()> {
    match OpenOptions::new().write(true).create_new(true).open(path) {
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            OpenOptions::new().append(true).open(path).map(drop)
        }
        Err(error) => Err(error),
    }
}

/// Connects first, because a cache without its Redis would silently measure the bare store.
async fn hints(url: &str) -> Result<Hints, BoxError> {
    let hints = Hints::open(url).map_err(|_| {
        Invalid::new("--redis", "redis://[user:password@]host[:port][/database], without TLS")
    })?;
    let hints = hints.prefix(&format!("idem:bench:{}", Uuid::new_v4().simple()))?;
    hints.connect().await.map_err(|error| format!("cannot use the server of --redis: {error}"))?;
    Ok(hints)
}

/// Adds the store of a scratch place, and its charges if it can book them.
async fn add_scratch(
    benchmark: Benchmark,
    scratch: &Scratch,
    hints: Option<Hints>,
    files: &mut Vec<SqliteHarness>,
) -> Result<(Benchmark, Conditions), BoxError> {
    match scratch {
        Scratch::Memory => {
            Ok((add(benchmark, "memory", MemoryHarness::start().await, hints), Conditions::of_memory()))
        }
        Scratch::Sqlite(folder) => {
            // The other harness replaces its file after each round.
            let file = SqliteHarness::in_folder(folder).await?;
            let store = file.sqlite();
            let engine = Engine::new(cached(file.store(), hints.clone()));
            files.push(file);
            let conditions = Conditions::of_sqlite(&store, folder).await?;
            let charges = Shop::open(Store::Sqlite(store), "orders", true).await?.charges(engine);
            let benchmark = add(benchmark, "sqlite", SqliteHarness::in_folder(folder).await?, hints);
            Ok((benchmark.__with_charges(charges), conditions))
        }
        Scratch::Postgres(schema) => {
            let trial = Trial::create(schema).await?;
            let conditions = Conditions::of_postgres(&trial.store).await?;
            // The cost of a charge on Citus depends on how the application distributes its own tables.
            if schema.by.is_some() {
                return Ok((add(benchmark, "citus", trial, hints), conditions));
            }
            let engine = Engine::new(cached(trial.store(), hints.clone()));
            let orders = format!("{}_orders", trial.table);
            let shop =
                Shop::open(Store::Postgres(trial.store.clone()), &orders, conditions.is_direct).await?;
            Ok((add(benchmark, "postgres", trial, hints).__with_charges(shop.charges(engine)), conditions))
        }
    }
}

fn add(benchmark: Benchmark, name: &str, harness: impl Harness, hints: Option<Hints>) -> Benchmark {
    let name = if hints.is_some() { format!("{name}+redis") } else { name.to_owned() };
    benchmark.wrapped(&name, harness, move |store| cached(store, hints.clone()))
}

fn cached(store: Arc<dyn Admin>, hints: Option<Hints>) -> Arc<dyn Admin> {
    let Some(hints) = hints else { return store };
    Arc::new(NegativeCache::new(store, hints))
}

/// There are `conditions` for each store in the order of the report, but none for a store behind Redis.
fn describe(
    report: &BenchmarkReport,
    conditions: &[Option<Conditions>],
    has_lost_redis: bool,
    json: bool,
) -> Result<String, BoxError> {
    let names = report.measurements.iter().map(|it| &it.store);
    let stores = names.zip(conditions).filter_map(|(name, conditions)| Some((name, conditions.as_ref()?)));
    if json {
        let mut object: Map<String, Value> = serde_json::from_str(&report.json())?;
        object.insert("stores".to_owned(), stores.map(|(name, it)| it.json(name)).collect());
        object.insert("has_lost_redis".to_owned(), has_lost_redis.into());
        return Ok(format!("{}\n", Value::Object(object)));
    }
    let stores: Vec<_> = stores.map(|(name, conditions)| format!("{name}: {conditions}")).collect();
    let has_cache = conditions.iter().any(Option::is_none);
    let advice = if has_lost_redis {
        LOST_REDIS.to_owned()
    } else if has_cache {
        format!("{CACHE_QUESTION}{}{CACHE_PURPOSE}", report.__pairs())
    } else {
        String::new()
    };
    Ok(format!("{report}\n{}\n\n{RULE}{advice}", stores.join("\n")))
}
