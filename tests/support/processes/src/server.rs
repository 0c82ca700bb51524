//! Common code for all servers: where a server comes from, and whether a test may stop it.

use std::{
    env, io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use crate::daemon::{Daemon, Program};

/// A server for tests. If it was started here, it ends when this is dropped, and its data is deleted.
///
/// Only a server that was started here can be stopped, and only its log can be read. These methods panic for a server that was
/// given by URL.
#[derive(Debug)]
pub struct Server<P: Program> {
    url: String,
    /// `None` if the server was given by URL.
    own: Option<Arc<Mutex<Daemon<P>>>>,
}

impl<P: Program> Server<P> {
    /// The server in the environment variable, or else a new one.
    ///
    /// # Errors
    ///
    /// Neither exists. The error names the command that installs one.
    pub fn find() -> io::Result<Self> {
        env::var(P::VARIABLE).map_or_else(|_| Self::run(P::find()?), |url| Ok(Self { url, own: None }))
    }

    /// Starts a new server, never the one in the environment variable. The server accepts clients when this returns.
    ///
    /// # Panics
    ///
    /// Panics if the server does not start, with the reason and the package to install.
    pub async fn own() -> Self {
        Self::start_by(P::find()).await
    }

    pub(crate) async fn start_by(program: io::Result<P>) -> Self {
        off_runtime("start a server", move || Self::run(program?)).await
    }

    pub(crate) fn run(program: P) -> io::Result<Self> {
        let daemon = Daemon::launch(program)?;
        Ok(Self { url: P::url(daemon.port()), own: Some(Arc::new(Mutex::new(daemon))) })
    }

    /// The URL of the server. It stays the same after a restart.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// The log of the server since its first start.
    pub fn log(&self) -> String {
        lock(self.ours("read the log of")).log()
    }

    /// Shuts the server down in order: it disconnects its clients and writes its data. Returns when this is done.
    pub async fn stop(&self) {
        self.act("stop", |own| own.end("INT")).await;
    }

    /// Sends `SIGKILL` to every process of the server. For clients this looks like a crash of the operating system. Returns when
    /// all processes have ended.
    pub async fn kill(&self) {
        self.act("kill", Daemon::kill).await;
    }

    /// Starts a stopped or killed server again, with the same port and data. The server accepts clients when this returns.
    ///
    /// # Panics
    ///
    /// Panics if the server does not start, with its log.
    pub async fn start(&self) {
        let started = self.act("start", Daemon::start_again).await;
        started.unwrap_or_else(|error| panic!("cannot start {} again: {error}", P::NAME));
    }

    /// [`stop`](Self::stop), then [`start`](Self::start).
    pub async fn restart(&self) {
        self.stop().await;
        self.start().await;
    }

    /// Suspends the server. Connections stay open and the system accepts new ones, but no request is answered.
    pub async fn pause(&self) {
        self.act("pause", |own| own.signal("STOP")).await;
    }

    /// Lets a paused server continue. It then answers the requests that arrived meanwhile.
    pub async fn resume(&self) {
        self.act("resume", |own| own.signal("CONT")).await;
    }

    pub(crate) fn folder(&self) -> Option<PathBuf> {
        self.own.as_ref().map(|own| lock(own).folder().to_owned())
    }

    async fn act<T: Send + 'static>(
        &self,
        action: &str,
        act: impl FnOnce(&mut Daemon<P>) -> T + Send + 'static,
    ) -> T {
        let own = Arc::clone(self.ours(action));
        off_runtime(action, move || Ok(act(&mut lock(&own)))).await
    }

    fn ours(&self, action: &str) -> &Arc<Mutex<Daemon<P>>> {
        let given =
            || panic!("a test may not {action} the server behind {}; start one by `own()`", P::VARIABLE);
        self.own.as_ref().unwrap_or_else(given)
    }
}

/// Runs blocking code where the runtime allows it.
///
/// # Panics
///
/// Panics if the code fails.
pub(crate) async fn off_runtime<T: Send + 'static>(
    what: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(done)) => done,
        Ok(Err(error)) => panic!("cannot {what}: {error}"),
        Err(panic) => panic!("cannot {what}: {panic}"),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
