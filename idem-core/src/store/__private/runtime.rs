//! Chooses the Tokio runtime on which a store's sockets and shared tasks live.
//!
//! A socket belongs to the runtime that opened it. Each worker of actix-web has a single-threaded runtime,
//! which may block, and which may end before the others. Sockets and tasks that all callers share must not
//! live in such a runtime, so they go to a background runtime of the process.

use std::{
    cell::Cell,
    future::{pending, poll_fn},
    mem::DropGuard,
    pin::pin,
    sync::{OnceLock, mpsc},
    thread::{self, ThreadId},
};

use tokio::runtime::{Builder, Handle, RuntimeFlavor};

thread_local! {
    /// Whether this thread is the shared runtime's own, or has entered that runtime.
    static IN_SHARED_RUNTIME: Cell<bool> = const { Cell::new(false) };
}

/// The thread that has created a store, by which the store chooses a runtime for each caller.
#[derive(Clone, Copy, Debug)]
pub struct CreatingThread(ThreadId);

impl CreatingThread {
    /// Remembers the current thread.
    pub fn here() -> Self {
        Self(thread::current().id())
    }

    /// Returns whether the caller is in a single-threaded runtime other than the shared one, and the store
    /// was created on another thread.
    pub fn needs_shared_runtime(self) -> bool {
        !IN_SHARED_RUNTIME.get()
            && Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::CurrentThread)
            && thread::current().id() != self.0
    }

    /// Returns the shared runtime if [`needs_shared_runtime`](Self::needs_shared_runtime) holds, and otherwise the caller's runtime.
    pub fn runtime(self) -> Handle {
        self.needs_shared_runtime().then(shared_runtime).flatten().unwrap_or_else(Handle::current)
    }

    /// Runs `work` in the caller's task, with its sockets in [that runtime](Self::runtime).
    pub async fn open<T>(self, work: impl Future<Output = T> + Send) -> T {
        let (runtime, mut work) = (self.needs_shared_runtime().then(shared_runtime).flatten(), pin!(work));
        poll_fn(|context| {
            let restore = |before| IN_SHARED_RUNTIME.set(before);
            let _entered = runtime
                .as_ref()
                .map(|runtime| (runtime.enter(), DropGuard::new(IN_SHARED_RUNTIME.replace(true), restore)));
            work.as_mut().poll(context)
        })
        .await
    }
}

/// Returns the process's shared runtime, and starts its one thread on first use. The runtime that created the
/// store cannot serve, because it may have ended or may be idle.
fn shared_runtime() -> Option<Handle> {
    static RUNTIME: OnceLock<Option<Handle>> = OnceLock::new();
    let start = || {
        let (sender, receiver) = mpsc::channel();
        let serve = move || {
            IN_SHARED_RUNTIME.set(true);
            let runtime = Builder::new_current_thread().enable_all().build().ok()?;
            sender.send(runtime.handle().clone()).ok()?;
            runtime.block_on(pending::<Option<()>>())
        };
        thread::Builder::new().name("idem-shared".to_owned()).spawn(serve).ok()?;
        receiver.recv().ok()
    };
    RUNTIME.get_or_init(start).clone()
}
