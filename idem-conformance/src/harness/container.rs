//! A server in a Docker container, shared by the harnesses that are alive at the same time.

#[cfg(feature = "postgres")]
pub(crate) mod postgres;
#[cfg(feature = "redis-cache")]
pub(crate) mod redis;

use std::{
    collections::BTreeMap,
    env, fmt,
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use idem_core::{BoxError, store::OperationId};
use testcontainers::{ContainerAsync, ContainerRequest, GenericImage, runners::AsyncRunner as _};
use tokio::{
    runtime,
    sync::Mutex,
    time::{interval, timeout},
};

const READY_WITHIN: Duration = Duration::from_mins(1);

/// By port and image.
static RUNNING: Mutex<BTreeMap<(u16, String), Weak<Container>>> = Mutex::const_new(BTreeMap::new());

/// A kind of server.
trait Server {
    const VARIABLE: &str;
    const IMAGE: &str;
    const PORT: u16;

    fn configure(image: GenericImage, password: &str) -> ContainerRequest<GenericImage>;
    fn url(address: &str, password: &str) -> String;
    /// Shows that the server is ready. Log lines differ by image, and Docker accepts connections too early.
    fn log_in(url: &str) -> impl Future<Output = Result<(), BoxError>> + Send;

    fn image() -> String {
        env::var(Self::VARIABLE).ok().filter(|it| !it.is_empty()).unwrap_or_else(|| Self::IMAGE.to_owned())
    }
}

struct Container {
    url: String,
    running: Option<ContainerAsync<GenericImage>>,
}

impl Container {
    async fn shared<S: Server>(image: &str) -> Result<Arc<Self>, BoxError> {
        let mut running = RUNNING.lock().await;
        let known = running.entry((S::PORT, image.to_owned())).or_default();
        if let Some(container) = known.upgrade() {
            return Ok(container);
        }
        let started = Box::pin(Self::start::<S>(image)).await;
        let container =
            Arc::new(started.map_err(|error| format!("cannot start {image} in Docker: {error}"))?);
        *known = Arc::downgrade(&container);
        Ok(container)
    }

    async fn start<S: Server>(image: &str) -> Result<Self, BoxError> {
        // A colon before a slash belongs to the port of a registry.
        let (name, tag) =
            image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((image, "latest"));
        // Docker publishes the port on every interface.
        let password = OperationId::random().to_string();
        let request = S::configure(GenericImage::new(name, tag).with_exposed_port(S::PORT.into()), &password);
        let running = request.start().await?;
        let mut last: BoxError = "no answer".into();
        let ready = async {
            let mut often = interval(Duration::from_millis(100));
            while running.is_running().await? {
                let (host, port) = (running.get_host().await?, running.get_host_port_ipv4(S::PORT).await?);
                let url = S::url(&format!("{host}:{port}"), &password);
                match S::log_in(&url).await {
                    Ok(()) => return Ok(url),
                    Err(error) => last = error,
                }
                often.tick().await;
            }
            Err::<_, BoxError>("the container has stopped".into())
        };
        let ready = timeout(READY_WITHIN, ready).await;
        match ready.unwrap_or_else(|_| Err(format!("no login within a minute: {last}").into())) {
            Ok(url) => Ok(Self { url, running: Some(running) }),
            Err(error) => {
                let log = [running.stdout_to_vec().await, running.stderr_to_vec().await];
                let log = log.map(Result::unwrap_or_default).concat();
                Err(format!("{error}; its log:\n{}", String::from_utf8_lossy(&log)).into())
            }
        }
    }
}

impl Drop for Container {
    /// testcontainers removes a container only inside a runtime, and a harness may outlive its own.
    fn drop(&mut self) {
        let running = self.running.take();
        let remove =
            || runtime::Builder::new_current_thread().build().map(|it| it.block_on(async { drop(running) }));
        drop(thread::spawn(remove).join());
    }
}

/// Leaves out the password.
impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container")
            .field("id", &self.running.as_ref().map(|it| it.id()))
            .finish_non_exhaustive()
    }
}
