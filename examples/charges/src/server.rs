//! One server process: a store, an engine, the routes, and a service.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use idem::{
    BoxError, Engine, MemoryStore, SqliteStore,
    service::{Backend, Service},
};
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

/// Opens the store of the URL. The store is chosen at run time, because engines and services hold a trait object.
///
/// # Errors
/// The database is not available, or its settings could lose committed data.
pub(crate) async fn open(url: &str) -> Result<Arc<dyn Backend>, BoxError> {
    match url {
        url if url.starts_with("sqlite:") => {
            let store = SqliteStore::connect(url).await?;
            store.migrate().await?;
            store.check().await?;
            Ok(Arc::new(store))
        }
        #[cfg(feature = "postgres")]
        url => {
            let options = url.parse::<sqlx::postgres::PgConnectOptions>()?.application_name(APPLICATION);
            let store = idem::PostgresStore::new(sqlx::PgPool::connect_with(options).await?).await?;
            store.migrate().await?;
            store.check().await?;
            Ok(Arc::new(store))
        }
        #[cfg(not(feature = "postgres"))]
        _ => Err("Postgres needs `cargo run -p charges --features postgres`".into()),
    }
}

async fn service_on(url: Option<&str>, gateway: Gateway) -> Result<(Engine, Service<Gateway>), BoxError> {
    let Some(url) = url else {
        let store = MemoryStore::new();
        let engine = Engine::new(store.clone());
        let service = Service::without_outbox(&engine, &store, gateway);
        return Ok((engine, service));
    };
    let store = open(url).await?;
    let engine = Engine::new(Arc::clone(&store));
    let service = Service::new(&engine, &store, gateway);
    Ok((engine, service))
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
    let gateway = Gateway { address: setup.gateway };
    let (engine, mut service) = service_on(setup.store.as_deref(), gateway.clone()).await?;
    let routes = api::routes(&mut service, engine, setup.lease).with_state(gateway);
    let listener = TcpListener::bind(setup.listen).await?;
    let running = service.start();
    ready(listener.local_addr()?);
    axum::serve(listener, routes).with_graceful_shutdown(stop).await?;
    let left = running.stop(Duration::from_secs(10)).await;
    if left > 0 {
        return Err(format!("{left} operations did not finish").into());
    }
    Ok(())
}
