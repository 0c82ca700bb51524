//! One server process: a store, an engine, the routes, and a worker.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use idem::{BoxError, Engine, KeyStore, MemoryStore, SqliteStore, admin::Admin, worker::Worker};
use tokio::net::TcpListener;

use super::{api, gateway::Gateway};

/// The name of this program's connections in the database.
#[cfg(feature = "postgres")]
pub(crate) const APPLICATION: &str = "idem-example-charges";

/// The options of a server.
#[derive(Debug)]
pub(crate) struct Setup {
    /// A `sqlite://` or `postgres://` URL. Without one, keys are stored in this process's memory.
    pub(crate) store: Option<String>,
    pub(crate) gateway: SocketAddr,
    pub(crate) listen: SocketAddr,
    /// How long a key stays claimed after its process has died.
    pub(crate) lease: Duration,
}

/// Opens the store of the URL. The store is chosen at run time, because engines and workers hold a trait object.
///
/// # Errors
/// The database is not available, or its settings could lose committed data.
pub(crate) async fn open(url: Option<&str>) -> Result<Arc<dyn Admin>, BoxError> {
    match url {
        None => Ok(Arc::new(MemoryStore::new())),
        Some(url) if url.starts_with("sqlite:") => {
            let store = SqliteStore::connect(url).await?;
            store.migrate().await?;
            store.check().await?;
            Ok(Arc::new(store))
        }
        #[cfg(feature = "postgres")]
        Some(url) => {
            let options = url.parse::<sqlx::postgres::PgConnectOptions>()?.application_name(APPLICATION);
            let store = idem::PostgresStore::new(sqlx::PgPool::connect_with(options).await?).await?;
            store.migrate().await?;
            store.check().await?;
            Ok(Arc::new(store))
        }
        #[cfg(not(feature = "postgres"))]
        Some(_) => Err("Postgres needs `cargo run -p charges --features postgres`".into()),
    }
}

/// Serves until `stop`, then waits for the work in progress. `ready` gets the address.
///
/// # Errors
/// The store does not open, or the port is in use.
pub(crate) async fn serve(
    setup: Setup,
    ready: impl FnOnce(SocketAddr),
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), BoxError> {
    let store = open(setup.store.as_deref()).await?;
    let engine = Engine::new(Arc::clone(&store) as Arc<dyn KeyStore>);
    let gateway = Gateway { address: setup.gateway };
    let (worker, routes) = api::routes(Worker::new(&store), engine.clone(), gateway, setup.lease);
    let listener = TcpListener::bind(setup.listen).await?;
    ready(listener.local_addr()?);
    let worker = worker.spawn();
    axum::serve(listener, routes).with_graceful_shutdown(stop).await?;
    worker.stop(Duration::ZERO).await;
    let left = engine.drain(Duration::from_secs(10)).await;
    if left > 0 {
        return Err(format!("{left} operations did not finish").into());
    }
    Ok(())
}
