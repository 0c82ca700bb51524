//! A runtime on its own thread for servers in this process. It works while the test's runtime is blocked or its clock is stopped.

use std::{io, net::SocketAddr};

use tokio::{
    net::TcpListener,
    runtime::{Builder, Handle, Runtime},
};

/// When it is dropped, all its tasks end.
#[derive(Debug)]
pub(crate) struct Background {
    /// `Some` until it is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
}

impl Background {
    /// Starts a runtime, and listens there on a free loopback port.
    ///
    /// # Panics
    ///
    /// Panics if the runtime does not start or no port is free.
    pub(crate) async fn listen() -> (Self, TcpListener, SocketAddr) {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.unwrap_or_else(|error| panic!("no runtime in the background: {error}"));
        let background = Self { handle: runtime.handle().clone(), runtime: Some(runtime) };
        let listening = background.handle.spawn(async {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let addr = listener.local_addr()?;
            io::Result::Ok((listener, addr))
        });
        let listening = listening.await.unwrap_or_else(|panic| panic!("{panic}"));
        let (listener, addr) = listening.unwrap_or_else(|error| panic!("cannot listen on a port: {error}"));
        (background, listener, addr)
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
