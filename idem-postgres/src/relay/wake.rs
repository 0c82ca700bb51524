//! The notifications that shorten the pause of a relay.

use std::future::pending;

use sqlx::postgres::PgListener;
use tracing::debug;

use crate::PostgresStore;

/// Returns after a notification. A lost listener is replaced in the next pause, and so is one of a former primary.
pub(super) async fn notified(store: &PostgresStore, kept: &mut Option<(i64, PgListener)>) {
    // A small pool means that connections are scarce.
    let may_listen = store.pool().options().get_max_connections() > 2;
    let primary = store.sessions.server().started();
    if kept.as_ref().is_none_or(|(its, _)| *its != primary) && may_listen {
        match listener(store).await {
            Ok(listener) => *kept = Some((primary, listener)),
            Err(error) => debug!(%error, "listening failed; the relay still looks after each pause"),
        }
    }
    let Some((_, listener)) = kept else { return pending().await };
    // A lost listener ends the pause, since notifications may have been lost.
    if !matches!(listener.try_recv().await, Ok(Some(_))) {
        *kept = None;
    }
}

async fn listener(store: &PostgresStore) -> Result<PgListener, sqlx::Error> {
    // A dropped listener waits for its server without a limit, so it gets no place of the application's pool.
    let pool = store.pool().options().clone().min_connections(0).max_connections(1);
    let pool = pool.connect_lazy_with(store.sessions.server().options());
    let mut listener = PgListener::connect_with(&pool).await?;
    listener.listen(&format!("{}_outbox", store.settings.table)).await?;
    Ok(listener)
}
