//! Stops a server of axum or actix-web without refusing a request.

use std::{io, pin::pin, time::Duration};

use idem::service::Running;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, timeout_at},
};

/// Returns when Docker or Kubernetes asks the process to stop.
pub fn terminated() -> io::Result<impl Future<Output = ()>> {
    let mut signal = signal(SignalKind::terminate())?;
    Ok(async move { signal.recv().await.unwrap_or_default() })
}

/// Runs a server that begins its graceful shutdown at `terminated`, and then stops idem.
pub async fn run(server: impl IntoFuture<Output = io::Result<()>>, running: Running) -> io::Result<()> {
    let (mut server, patience) = (pin!(server.into_future()), Duration::from_secs(20));
    let ended = tokio::select! { ended = &mut server => Some(ended), () = terminated()? => None };
    let until = Instant::now() + patience;
    let ended = match ended {
        Some(ended) => ended,
        None => timeout_at(until, server).await.unwrap_or(Ok(())),
    };
    running.stop(until - Instant::now()).await;
    ended
}
