//! The notifications that shorten the pause of a relay.

use std::future::pending;

use sqlx::postgres::PgListener;
use tracing::debug;

use crate::PostgresStore;

/// Returns after a notification. A lost listener is replaced in the next pause.
pub(super) async fn notified(store: &PostgresStore, kept: &mut Option<PgListener>) {
    // A listener keeps one connection, and the store another one. The application needs the third.
    if kept.is_none() && store.pool.options().get_max_connections() > 2 {
        match listener(store).await {
            Ok(listener) => *kept = Some(listener),
            Err(error) => debug!(%error, "listening failed; the relay still looks after each pause"),
        }
    }
    let Some(listener) = kept else { return pending().await };
    // A lost listener ends the pause, since notifications may have been lost.
    if !matches!(listener.try_recv().await, Ok(Some(_))) {
        *kept = None;
    }
}

async fn listener(store: &PostgresStore) -> Result<PgListener, sqlx::Error> {
    let mut listener = PgListener::connect_with(&store.pool).await?;
    listener.listen(&format!("{}_outbox", store.settings.table)).await?;
    Ok(listener)
}
