//! The pools of the current table's contestants. A dropped router may leave its pool open, and the
//! connections of all tables together are more than the server allows.

use std::{mem, pin::Pin, sync::Mutex};

use sqlx::{
    PgPool,
    postgres::{PgConnectOptions, PgPoolOptions},
};

use crate::CONNECTIONS;

type Closing = Pin<Box<dyn Future<Output = ()> + Send>>;

static CLOSINGS: Mutex<Vec<Closing>> = Mutex::new(Vec::new());

/// Returns a pool of the usual size, which lives until [`close_all`].
pub(crate) fn open(options: PgPoolOptions, server: &PgConnectOptions) -> PgPool {
    let pool = options.max_connections(CONNECTIONS).connect_lazy_with(server.clone());
    let same = pool.clone();
    close_later(async move { same.close().await });
    pool
}

pub(crate) fn close_later(closing: impl Future<Output = ()> + Send + 'static) {
    CLOSINGS.lock().expect("no panic").push(Box::pin(closing));
}

pub(crate) async fn close_all() {
    let closings = mem::take(&mut *CLOSINGS.lock().expect("no panic"));
    for closing in closings {
        closing.await;
    }
}
