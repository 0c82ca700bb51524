//! Sends requests with reqwest.

use std::{
    mem::DropGuard,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use reqwest::{Client, ClientBuilder, redirect, retry};
use tokio::time::Instant;

use super::{FreshConnection, LARGEST_ANSWER, SendError, Sender};
use crate::retry::Failed;

/// Sends requests with reqwest.
///
/// It takes a function that makes builders, and not a client, because redirects and retries of a finished client cannot be
/// switched off. You can set everything else: TLS, proxies, time limits, default headers. Leave TLS early data off, because an
/// attacker can repeat it.
///
/// A response of more than 16 MiB cannot be stored, and counts as a broken connection.
///
/// ```
/// use std::time::Duration;
/// use idem_client::Reqwest;
///
/// let sender = Reqwest::new(|| reqwest::Client::builder().connect_timeout(Duration::from_secs(3)))?;
/// # Ok::<_, reqwest::Error>(())
/// ```
pub struct Reqwest {
    pool: Mutex<Arc<Pool>>,
    build: Box<dyn Fn() -> ClientBuilder + Send + Sync>,
    /// Keeps no connections, so that each request gets a new one. It is made when it is first needed.
    fresh: OnceLock<Client>,
}

/// A client with its open connections.
struct Pool {
    client: Client,
    kept_until: Instant,
    is_retired: AtomicBool,
}

/// A new client may read all certificates again, so callers that leave early must not cause many of them.
const KEPT_FOR: Duration = Duration::from_secs(5);

impl Reqwest {
    /// A sender that makes its reqwest clients with `build`. After a request has timed out or its future was
    /// dropped, the sender calls `build` again for a new client, at most every 5 seconds. So create shared
    /// state, such as a cookie jar, outside `build`.
    ///
    /// # Errors
    /// The errors of [`ClientBuilder::build`].
    pub fn new(build: impl Fn() -> ClientBuilder + Send + Sync + 'static) -> Result<Self, reqwest::Error> {
        let client = plain(build()).build()?;
        let pool = Pool { client, kept_until: Instant::now(), is_retired: false.into() };
        Ok(Self { pool: Mutex::new(pool.into()), build: Box::new(build), fresh: OnceLock::new() })
    }

    fn pool(&self) -> Arc<Pool> {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        if pool.is_retired.load(Relaxed) && pool.kept_until <= Instant::now() {
            let client = pool.successor((self.build)());
            *pool = Pool { client, kept_until: Instant::now() + KEPT_FOR, is_retired: false.into() }.into();
        }
        Arc::clone(&pool)
    }
}

impl Pool {
    fn successor(&self, builder: ClientBuilder) -> Client {
        // The same function has worked before. If it fails now, an old connection is better than none.
        plain(builder).build().unwrap_or_else(|_| self.client.clone())
    }
}

fn plain(builder: ClientBuilder) -> ClientBuilder {
    builder.redirect(redirect::Policy::none()).retry(retry::never())
}

#[async_trait]
impl Sender for Reqwest {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
        let is_fresh = request.extensions().get::<FreshConnection>().is_some();
        let request = request.try_into().map_err(failed)?;
        let pool = self.pool();
        if is_fresh {
            let fresh = self.fresh.get_or_init(|| pool.successor((self.build)().pool_max_idle_per_host(0)));
            return whole(fresh.execute(request).await.map_err(failed)?).await;
        }
        // Retires the pool of a request that timed out. HTTP/2 would go on using the silent connection, and reqwest
        // cannot close a single one.
        let unanswered = DropGuard::new(&pool, |pool| pool.is_retired.store(true, Relaxed));
        let answer = pool.client.execute(request).await;
        if !answer.as_ref().is_err_and(|error| error.is_timeout() && !error.is_connect()) {
            DropGuard::dismiss(unanswered);
        }
        whole(answer.map_err(failed)?).await
    }
}

/// Reads the whole answer.
async fn whole(mut answer: reqwest::Response) -> Result<Response<Bytes>, SendError> {
    let mut body = BytesMut::new();
    while let Some(part) = answer.chunk().await.map_err(failed)? {
        if body.len() + part.len() > LARGEST_ANSWER {
            return Err(SendError::new(Failed::Broken, "the response is larger than 16 MiB"));
        }
        body.extend_from_slice(&part);
    }
    let (parts, _) = Response::<reqwest::Body>::from(answer).into_parts();
    Ok(Response::from_parts(parts, body.freeze()))
}

/// The line that adds TLS to reqwest.
const ADD_TLS: &str =
    r#"an https address needs TLS; add to Cargo.toml: reqwest = { version = "0.13", features = ["rustls"] }"#;

/// Removes the address from an error, because it may hold secrets.
fn failed(error: reqwest::Error) -> SendError {
    let error = error.without_url();
    let failed = if error.is_builder() {
        Failed::Unsendable
    } else if error.is_connect() {
        Failed::NotSent
    } else {
        Failed::Broken
    };
    let failure = SendError::new(failed, error);
    // Without TLS, the connector of reqwest accepts no other scheme.
    if failed == Failed::NotSent && failure.cause().contains("scheme is not http") {
        return SendError::new(Failed::Unsendable, ADD_TLS);
    }
    failure
}

impl std::fmt::Debug for Reqwest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The client's own Debug shows its default headers.
        f.debug_struct("Reqwest").finish_non_exhaustive()
    }
}
