//! A server process with a slow handler. It is this program, started again.

use std::{
    env,
    io::{self, BufRead as _, BufReader},
    process::{self, Child, Command, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};

use axum::{
    Router,
    http::StatusCode,
    routing::{get, post},
};
use idem::{
    Engine, Idempotency, PostgresStore, Scope,
    conformance::{Call, Faulty},
    redis_cache::{Hints, NegativeCache},
};
use tokio::{net::TcpListener, runtime};

pub(crate) struct Server {
    pub(crate) url: String,
    child: Child,
}

impl Server {
    /// Without Redis, its URL is empty.
    pub(crate) fn start(postgres: &str, redis: &str) -> Self {
        let mut command = Command::new(env::current_exe().expect("this program"));
        command.args(["--serve", postgres, redis]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("a server");
        let url = BufReader::new(child.stdout.take().expect("a pipe")).lines().next();
        Self { url: url.and_then(Result::ok).expect("its address"), child }
    }
}

impl Drop for Server {
    /// `wait` closes its input, which ends it.
    fn drop(&mut self) {
        drop(self.child.wait());
    }
}

/// Does not return in a server process.
pub(crate) fn serve_if_asked() {
    if let [_, flag, postgres, redis] = env::args().collect::<Vec<_>>().as_slice()
        && flag == "--serve"
    {
        thread::spawn(|| process::exit(io::stdin().lines().next().is_some().into()));
        runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime")
            .block_on(serve(postgres, redis));
    }
}

#[expect(clippy::disallowed_methods, reason = "the handler waits for its provider")]
async fn serve(postgres: &str, redis: &str) {
    let counted = Faulty::new(Arc::new(PostgresStore::connect(postgres).await.expect("a store")));
    let engine = if redis.is_empty() {
        Engine::new(counted.clone())
    } else {
        let hints = Hints::open(redis).expect("a URL");
        hints.connect().await.expect("a Redis");
        Engine::new(NegativeCache::new(counted.clone(), hints))
    };
    let idem = Idempotency::new(engine, |_| Scope::new(1).ok());
    let work = async |millis: String| {
        tokio::time::sleep(Duration::from_millis(millis.parse().expect("a number"))).await;
        StatusCode::CREATED
    };
    let app = Router::new()
        .route("/waiting", post(idem.at_most_once(work)))
        .route("/retrying", post(idem.wait(Duration::ZERO).at_most_once(work)))
        .route("/claims", get(move || async move { counted.seen(Call::Claim).to_string() }));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    println!("http://{}", listener.local_addr().expect("an address"));
    axum::serve(listener, app).await.expect("a server");
}
