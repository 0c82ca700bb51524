//! The runtime of a store's sockets and shared tasks.
//!
//! A socket belongs to the runtime that opened it. Each worker of actix-web has a runtime with one thread, which
//! may block, and which ends before the others. What all callers share must not live there.

use std::{
    cell::Cell,
    future::{pending, poll_fn},
    pin::pin,
    sync::{OnceLock, mpsc},
    thread::{self, ThreadId},
};

use tokio::runtime::{Builder, Handle, RuntimeFlavor};

thread_local! {
    static IS_SHARED: Cell<bool> = const { Cell::new(false) };
}

/// The thread that has created a store.
#[derive(Clone, Copy, Debug)]
pub struct Home(ThreadId);

impl Home {
    pub fn here() -> Self {
        Self(thread::current().id())
    }

    /// Returns whether the caller is in a runtime with one thread, and the store is from another thread.
    pub fn is_left(self) -> bool {
        !IS_SHARED.get()
            && Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::CurrentThread)
            && thread::current().id() != self.0
    }

    /// Returns the caller's runtime, or the shared one if the caller [has left](Self::is_left).
    pub fn runtime(self) -> Handle {
        self.is_left().then(shared).flatten().unwrap_or_else(Handle::current)
    }

    /// Runs `work` in the caller's task, with its sockets in [that runtime](Self::runtime).
    pub async fn open<T>(self, work: impl Future<Output = T> + Send) -> T {
        let (runtime, mut work) = (self.is_left().then(shared).flatten(), pin!(work));
        poll_fn(|context| {
            let _entered = runtime.as_ref().map(|runtime| (runtime.enter(), Shared(IS_SHARED.replace(true))));
            work.as_mut().poll(context)
        })
        .await
    }
}

/// Restores the flag, also after a panic.
struct Shared(bool);

impl Drop for Shared {
    fn drop(&mut self) {
        IS_SHARED.set(self.0);
    }
}

/// One thread for the process, from its first use on. The store's own runtime may have ended, or may be idle.
fn shared() -> Option<Handle> {
    static RUNTIME: OnceLock<Option<Handle>> = OnceLock::new();
    let start = || {
        let (tell, told) = mpsc::channel();
        let serve = move || {
            IS_SHARED.set(true);
            let runtime = Builder::new_current_thread().enable_all().build().ok()?;
            tell.send(runtime.handle().clone()).ok()?;
            runtime.block_on(pending::<Option<()>>())
        };
        thread::Builder::new().name("idem-shared".to_owned()).spawn(serve).ok()?;
        told.recv().ok()
    };
    RUNTIME.get_or_init(start).clone()
}
