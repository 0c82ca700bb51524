async fn engine(url: &str, redis_url: Option<&str>) -> Result<Engine, BoxError> {
    let store = SqliteStore::connect(url).await?; // such as `sqlite://jobs.db`
    store.migrate().await?;
    store.check().await?; // fails if the database's settings could lose a commit
    let Some(redis_url) = redis_url else { return Ok(Engine::new(store)) };
    let hints = idem::redis_cache::Hints::open(redis_url)?; // such as `redis://localhost`
    if let Err(error) = hints.connect().await {
        eprintln!("continuing without Redis: {error}");
    }
    let store = idem::redis_cache::NegativeCache::new(store, hints);
    Ok(Engine::new(store))
}

async fn only_the_first_start_pays(url: &str) -> Checked {
    let redis = Redis::own().await;
    let redis_url = redis.url();
    let cached = Some(redis_url.as_str());
    for (key, redis_url) in [("plain", None), ("cached", cached), ("down", cached)] {
        if key == "down" {
            redis.pause().await;
        }
        for start in 1..=2 {
            let payout = Job::new(&engine(url, redis_url).await?, "payout", async move |_, _: u64| Ok(start));
            assert_eq!(payout.run(key, 500).await?, 1, "{key}");
        }
    }
    Ok(())
}
