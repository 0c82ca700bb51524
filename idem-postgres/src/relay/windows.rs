//! Connects a [walk](super::walk) to the store: reads its windows, and keeps its state between two calls.

use idem_core::{
    error::{StoreError, StoreErrorKind},
    outbox::BatchRequest,
    store::__private::Watermarks,
};
use tokio::time::Instant;

use super::{
    RELAY,
    due_times::StoreDueTimes,
    walk::{Next, Position, Walk, Window},
};
use crate::{
    PostgresStore,
    connection::{Bound, Columns, Kind},
    sql::Statement,
    store::window_size::MAX_WINDOW,
};

pub(super) fn new_walk(store: &PostgresStore, watermark: Option<i64>) -> Walk {
    Walk::new(watermark, store.window_size.get().unwrap_or(MAX_WINDOW), Instant::now())
}

/// Returns the window of the walk's next claim.
pub(super) async fn next_window(store: &PostgresStore, walk: &mut Walk) -> Result<Window, StoreError> {
    if let Some(window) = walk.known_window() {
        return Ok(window);
    }
    let now = StoreDueTimes(store).now().await?;
    walk.note_store_time(now);
    let after = walk.after;
    let size = i64::from(walk.size);
    let bind =
        |query: Bound<'static>| query.bind(after.due_at).bind(after.seq).bind(after.id).bind(now).bind(size);
    let rows = store.call(Kind::OutboxDepth).fetch(Statement::OutboxWindowEnd, bind).await?;
    let Some(row) = rows.first().map(|row| Columns::of(row, RELAY)) else {
        return Ok(Window::up_to_now(after, now));
    };
    let last = Position { due_at: row.value("micros")?, seq: row.value("seq")?, id: row.value("id")? };
    Ok(Window::up_to_message(after, last))
}

/// Keeps the walk for the next call with these topics, or ends it.
pub(super) fn apply(store: &PostgresStore, request: &BatchRequest, watermarks: &Watermarks, next: Next) {
    match next {
        Next::Continue(walk) => watermarks.keep_walk(request, walk),
        Next::End(walked) => watermarks.end_walk(request, walked),
        Next::EndWithoutBacklog(walked) => {
            store.window_size.clear();
            watermarks.end_walk(request, walked);
        }
    }
}

/// Makes the next search with these topics read less.
///
/// # Errors
/// Returns the error if the search cannot read less, or if its claim may have happened.
pub(super) fn after_timeout(
    store: &PostgresStore,
    request: &BatchRequest,
    watermarks: &Watermarks,
    error: StoreError,
) -> Result<(), StoreError> {
    let timed_out = watermarks.walk::<Walk>(request);
    let walk = timed_out.map_or_else(|| new_walk(store, None), Walk::with_smaller_window);
    watermarks.keep_walk(request, walk);
    store.window_size.set_after_timeout(walk.size, store.connections.call_timeout());
    if error.kind() != StoreErrorKind::Unavailable {
        return Err(error);
    }
    if timed_out.is_some_and(|walk| walk.has_smallest_window()) {
        return Err(error.because(format!(
            "a claim took longer than call_timeout even for {} messages of the backlog, or was cancelled \
             (SQLSTATE 57014); a lock on the outbox, as of a migration, can be the cause",
            walk.size
        )));
    }
    Ok(())
}
