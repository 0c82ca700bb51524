//! Publishes committed messages.

use std::{net::SocketAddr, time::Duration};

use idem::{BoxError, Engine, PostgresStore, nats::JetStream, service::Service};

use super::broker::{self, NOWHERE};

/// Runs until it is killed.
///
/// # Errors
/// The database is not available.
pub(crate) async fn run(database: &str, broker: &str, ready: fn(SocketAddr)) -> Result<(), BoxError> {
    let store = PostgresStore::connect(database).await?;
    store.check().await?;
    let mut service = Service::new(&Engine::new(store.clone()), &store, ());
    service.publisher(JetStream::new(broker::connect(broker).await?));
    service.relay(|relay| {
        relay.batch(20).concurrency(4).every(Duration::from_millis(20)).lease(Duration::from_secs(2))
    });
    ready(NOWHERE);
    // The API has the worker, since that needs its routes.
    service.without_worker().start();
    std::future::pending().await
}
