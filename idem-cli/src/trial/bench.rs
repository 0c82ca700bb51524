//! `idem bench`: compares stores in one run.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    path::Path,
    sync::Arc,
};

use idem_conformance::{Harness, MemoryHarness, SqliteHarness, benchmark::Benchmark};
use idem_core::{BoxError, error::Invalid};
use idem_redis_cache::{Hints, NegativeCache};
use uuid::Uuid;

use super::{Scratch, in_scratch, postgres::Trial};
use crate::{
    Output,
    arguments::{Bench, Database},
    exit,
};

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
        for scratch in scratches {
            for hints in caches.clone() {
                benchmark = match scratch {
                    Scratch::Memory => add(benchmark, "memory", MemoryHarness::start().await, hints),
                    Scratch::Sqlite(folder) => {
                        add(benchmark, "sqlite", SqliteHarness::in_folder(folder).await?, hints)
                    }
                    Scratch::Postgres(schema) => {
                        let name = if schema.by.is_some() { "citus" } else { "postgres" };
                        add(benchmark, name, Trial::create(schema).await?, hints)
                    }
                };
            }
        }
        let report = benchmark.run().await?;
        let text = if json { report.json() + "\n" } else { report.to_string() };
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
    stores.into_iter().map(|url| Ok(Database { url: Some(named(url)?), ..database.clone() })).collect()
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

fn add(benchmark: Benchmark, name: &str, harness: impl Harness, hints: Option<Hints>) -> Benchmark {
    let Some(hints) = hints else { return benchmark.store(name, harness) };
    let cache = move |store| Arc::new(NegativeCache::new(store, hints.clone())) as _;
    benchmark.wrapped(&format!("{name}+redis"), harness, cache)
}
