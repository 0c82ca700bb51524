//! `tokio::sync`: tokio's own channels and locks, each step preceded by a scheduling point.

use std::sync::Arc;

use tokio::sync as tokio_sync;
// This channel has no scheduling points. Only the outbox uses it, and no schedule has an outbox.
pub use tokio_sync::mpsc;
pub use tokio_sync::{
    AcquireError, MutexGuard, OwnedMutexGuard, OwnedSemaphorePermit, TryAcquireError, TryLockError,
};

use crate::point;

#[derive(Debug, Default)]
pub struct Mutex<T>(Arc<tokio_sync::Mutex<T>>);

impl<T> Mutex<T> {
    pub fn new(value: T) -> Self {
        Self(Arc::new(tokio_sync::Mutex::new(value)))
    }

    pub async fn lock(&self) -> MutexGuard<'_, T> {
        point();
        self.0.lock().await
    }

    pub async fn lock_owned(self: Arc<Self>) -> OwnedMutexGuard<T> {
        point();
        Arc::clone(&self.0).lock_owned().await
    }

    /// # Errors
    /// The lock is taken.
    pub fn try_lock_owned(self: Arc<Self>) -> Result<OwnedMutexGuard<T>, TryLockError> {
        point();
        Arc::clone(&self.0).try_lock_owned()
    }
}

#[derive(Debug, Default)]
pub struct Notify(tokio_sync::Notify);

impl Notify {
    pub fn new() -> Self {
        Self::default()
    }

    pub async fn notified(&self) {
        point();
        self.0.notified().await;
    }

    pub fn notify_one(&self) {
        point();
        self.0.notify_one();
    }

    pub fn notify_waiters(&self) {
        point();
        self.0.notify_waiters();
    }
}

#[derive(Debug)]
pub struct Semaphore(Arc<tokio_sync::Semaphore>);

impl Semaphore {
    pub const MAX_PERMITS: usize = tokio_sync::Semaphore::MAX_PERMITS;

    pub fn new(permits: usize) -> Self {
        Self(Arc::new(tokio_sync::Semaphore::new(permits)))
    }

    /// Only assertions read it, so it adds no point at which the schedule can switch.
    pub fn available_permits(&self) -> usize {
        self.0.available_permits()
    }

    /// # Errors
    /// The semaphore is closed.
    pub async fn acquire(&self) -> Result<tokio_sync::SemaphorePermit<'_>, AcquireError> {
        point();
        self.0.acquire().await
    }

    /// # Errors
    /// The channel is closed.
    pub async fn acquire_owned(self: Arc<Self>) -> Result<OwnedSemaphorePermit, AcquireError> {
        point();
        Arc::clone(&self.0).acquire_owned().await
    }

    /// # Errors
    /// The channel is empty or closed.
    pub fn try_acquire_owned(self: Arc<Self>) -> Result<OwnedSemaphorePermit, TryAcquireError> {
        point();
        Arc::clone(&self.0).try_acquire_owned()
    }

    pub fn close(&self) {
        point();
        self.0.close();
    }

    pub fn is_closed(&self) -> bool {
        point();
        self.0.is_closed()
    }
}

pub mod oneshot {
    use std::{
        pin::Pin,
        task::{Context, Poll},
    };

    use tokio::sync::oneshot as tokio_oneshot;
    pub use tokio_oneshot::error;

    use crate::point;

    pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = tokio_oneshot::channel();
        (Sender(sender), Receiver(receiver))
    }

    #[derive(Debug)]
    pub struct Sender<T>(tokio_oneshot::Sender<T>);

    impl<T> Sender<T> {
        /// # Errors
        /// The value, if the receiver was dropped.
        pub fn send(self, value: T) -> Result<(), T> {
            point();
            self.0.send(value)
        }

        pub fn is_closed(&self) -> bool {
            point();
            self.0.is_closed()
        }
    }

    #[derive(Debug)]
    pub struct Receiver<T>(tokio_oneshot::Receiver<T>);

    impl<T> Future for Receiver<T> {
        type Output = Result<T, error::RecvError>;

        fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
            point();
            Pin::new(&mut self.0).poll(context)
        }
    }
}

pub mod watch {
    use tokio::sync::watch as tokio_watch;
    pub use tokio_watch::{Ref, error};

    use crate::point;

    #[derive(Debug, Default)]
    pub struct Sender<T>(tokio_watch::Sender<T>);

    impl<T> Sender<T> {
        pub fn new(value: T) -> Self {
            Self(tokio_watch::Sender::new(value))
        }

        pub fn borrow(&self) -> Ref<'_, T> {
            point();
            self.0.borrow()
        }

        pub fn subscribe(&self) -> Receiver<T> {
            point();
            Receiver(self.0.subscribe())
        }

        pub fn send_modify(&self, modify: impl FnOnce(&mut T)) {
            point();
            self.0.send_modify(modify);
        }

        pub fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
            point();
            self.0.send_if_modified(modify)
        }

        pub fn send_replace(&self, value: T) -> T {
            point();
            self.0.send_replace(value)
        }
    }

    #[derive(Clone, Debug)]
    pub struct Receiver<T>(tokio_watch::Receiver<T>);

    impl<T> Receiver<T> {
        pub fn borrow(&self) -> Ref<'_, T> {
            point();
            self.0.borrow()
        }

        /// # Errors
        /// The sender was dropped.
        pub fn has_changed(&self) -> Result<bool, error::RecvError> {
            point();
            self.0.has_changed()
        }

        /// # Errors
        /// The sender was dropped.
        pub async fn changed(&mut self) -> Result<(), error::RecvError> {
            point();
            self.0.changed().await
        }

        /// # Errors
        /// The sender was dropped.
        pub async fn wait_for(
            &mut self,
            seen: impl FnMut(&T) -> bool,
        ) -> Result<Ref<'_, T>, error::RecvError> {
            point();
            self.0.wait_for(seen).await
        }
    }
}
