//! Wakes a waiting relay through `LISTEN` when the outbox is notified.

use std::future::pending;

use sqlx::postgres::PgListener;
use tracing::debug;

use crate::PostgresStore;

/// Returns after a notification. `listening` holds the listener, with the start time of the primary that it
/// is connected to. The next call replaces a listener that was lost, or whose server is not the primary any
/// more.
pub(super) async fn notified(store: &PostgresStore, listening: &mut Option<(i64, PgListener)>) {
    // A small pool means that connections are scarce.
    let may_listen = store.pool().options().get_max_connections() > 2;
    let primary = store.connections.server().started();
    if listening.as_ref().is_none_or(|(listened_to, _)| *listened_to != primary) && may_listen {
        match listener(store).await {
            Ok(listener) => *listening = Some((primary, listener)),
            Err(error) => debug!(%error, "listening failed; the relay still looks after each pause"),
        }
    }
    let Some((_, listener)) = listening else { return pending().await };
    // A lost listener ends the pause, since notifications may have been lost.
    if !matches!(listener.try_recv().await, Ok(Some(_))) {
        *listening = None;
    }
}

async fn listener(store: &PostgresStore) -> Result<PgListener, sqlx::Error> {
    // A dropped listener waits for its server without a limit, so it gets no slot of the application's pool.
    let pool = store.pool().options().clone().min_connections(0).max_connections(1);
    let pool = pool.connect_lazy_with(store.connections.server().options());
    let mut listener = PgListener::connect_with(&pool).await?;
    listener.listen(&format!("{}_outbox", store.settings.table)).await?;
    Ok(listener)
}
