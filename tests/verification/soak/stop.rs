//! Stops the server at SIGTERM, and then its service.

use std::{io, pin::pin, time::Duration};

use idem::service::Running;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, timeout_at},
};

/// The server and the service share this time.
const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) fn terminated() -> io::Result<impl Future<Output = ()>> {
    let mut signal = signal(SignalKind::terminate())?;
    Ok(async move { signal.recv().await.unwrap_or_default() })
}

/// Runs a server that begins its graceful shutdown at [`terminated`].
pub(crate) async fn run(
    server: impl Future<Output = io::Result<()>> + Send,
    running: Running,
) -> io::Result<()> {
    let mut server = pin!(server);
    let ended = tokio::select! { ended = &mut server => Some(ended), () = terminated()? => None };
    let until = Instant::now() + PATIENCE;
    let ended = match ended {
        Some(ended) => ended,
        None => timeout_at(until, server).await.unwrap_or(Ok(())),
    };
    running.stop(until - Instant::now()).await;
    ended
}
