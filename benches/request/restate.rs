//! The charge as a service of Restate, beside the other contestants, all over real HTTP.
//!
//! `IDEM_BENCH_RESTATE` names the program `restate-server`.

use std::{env, net::TcpListener, process::Stdio, thread, time::Duration};

use axum::{body::Body, extract::Request};
use idem_test_support::Postgres;
use restate_sdk::prelude::{
    Context, ContextSideEffects as _, Endpoint, HandlerError, HttpServer, RunFuture as _, service,
};
use sqlx::{
    PgPool,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tempfile::TempDir;
use tokio::{
    net::TcpSocket,
    process::{Child, Command},
    time::{sleep, timeout},
};

use crate::{CHARGE, Job, ORDER, Plan, compare, heading, http, ours, peer, pools, recipe, shop};

/// The argument that the process in the network namespace gets.
const ISOLATED: &str = "isolated";

/// It keeps syncing its log, and does nothing that the charge does not need.
const SETTINGS: [(&str, &str); 10] = [
    ("RESTATE_BIND_IP", "127.0.0.1"),
    ("RESTATE_ADVERTISED_HOST", "127.0.0.1"),
    ("RESTATE_LISTEN_MODE", "tcp"),
    ("RESTATE_DISABLE_TELEMETRY", "true"),
    ("RESTATE_DISABLE_PROMETHEUS", "true"),
    ("RESTATE_LOG_FILTER", "error"),
    ("RESTATE_ROCKSDB_PERF_LEVEL", "disable"),
    ("RESTATE_WORKER__STORAGE__ROCKSDB_DISABLE_STATISTICS", "true"),
    ("RESTATE_LOG_SERVER__ROCKSDB_DISABLE_STATISTICS", "true"),
    ("RESTATE_DEFAULT_JOURNAL_RETENTION", "0s"),
];

struct Shop(PgPool);

#[service]
impl Shop {
    #[handler]
    async fn charge(&self, context: Context<'_>, item: String) -> Result<String, HandlerError> {
        let charge: String = context.run(|| async { Ok(CHARGE.to_owned()) }).name("charge").await?;
        let order = || sqlx::query(ORDER).bind(&item).bind(&charge).execute(&self.0);
        context.run(|| async { Ok(order().await?.rows_affected()) }).name("order").await?;
        Ok(charge)
    }
}

pub(crate) async fn measure(plan: &Plan) {
    let program =
        env::var("IDEM_BENCH_RESTATE").expect("IDEM_BENCH_RESTATE names the program restate-server");
    if !env::args().any(|argument| argument == ISOLATED) && run_isolated().await {
        return;
    }
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    let (database, pool) = shop(&server).await;
    let direct = database.options();
    let restate = Restate::start(&program, &serve(&direct)).await;
    let theirs = http::sending_to(&format!("http://127.0.0.1:{}/Shop/charge", restate.ingress));
    let [recipe, _] = recipe::on_postgres(&direct);
    let [usual, _] = ours::apps(direct.clone()).await;
    let ways = [
        ("recipe", &http::serve(recipe).await),
        ("idem", &http::serve(usual).await),
        ("set", &http::serve(ours::with_write_set(ours::store(direct.clone()).await)).await),
        ("durare", &http::serve(peer::app(&direct).await).await),
        ("restate", &theirs),
    ];
    heading(plan, "Postgres on loopback, over HTTP");
    // Restate finishes some work after its response, which a short round would charge to the next contestant.
    compare(&Plan { each: plan.each * 2, ..*plan }, Job::Charge, ways, Some(&pool), None).await;
    pools::close_all().await;
}

/// Runs this bench again in a network namespace that has only loopback, because the server asks for updates when
/// it starts. Returns `false` if this user cannot have one.
async fn run_isolated() -> bool {
    for options in [&["--net"][..], &["--net", "--map-current-user", "--keep-caps"]] {
        let unshare = || {
            let mut command = Command::new("unshare");
            command.args(options).args(["sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"]);
            command
        };
        if unshare().arg("true").stderr(Stdio::null()).status().await.is_ok_and(|status| status.success()) {
            let measured = unshare().args(env::args_os()).arg(ISOLATED).status().await;
            assert!(measured.expect("a second process").success());
            return true;
        }
    }
    println!("`unshare` gives no network namespace here, so Restate's server can ask for updates.");
    false
}

/// Starts the service that Restate's server calls, and returns its URL.
fn serve(server: &PgConnectOptions) -> String {
    let shop = Shop(pools::open(PgPoolOptions::new().test_before_acquire(false), server));
    // Connections inherit this option. Without it, each lone request waits 40 ms for an acknowledgement.
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_nodelay(true).expect("an option");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let url = format!("http://{}", socket.local_addr().expect("an address"));
    let service = HttpServer::new(Endpoint::builder().bind(shop).build());
    tokio::spawn(
        service.serve_with_cancel(socket.listen(1024).expect("a listener"), std::future::pending::<()>()),
    );
    url
}

struct Restate {
    ingress: u16,
    _process: Child,
    _folder: TempDir,
}

impl Restate {
    async fn start(program: &str, service: &str) -> Self {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [fabric, ingress, admin] = listeners.map(|it| it.local_addr().expect("an address").port());
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new(program);
        command.arg("--no-logo").arg("--base-dir").arg(folder.path()).envs(SETTINGS);
        // Its default of 24 partitions is much slower on few cores.
        let cores = thread::available_parallelism().expect("the cores");
        command.env("RESTATE_DEFAULT_NUM_PARTITIONS", cores.to_string());
        for (part, port) in [("", fabric), ("INGRESS__", ingress), ("ADMIN__", admin)] {
            command.env(format!("RESTATE_{part}BIND_PORT"), port.to_string());
        }
        let process = command.kill_on_drop(true).spawn().expect("Restate's server");
        let registered = timeout(Duration::from_mins(1), async {
            while !register(admin, service).await {
                sleep(Duration::from_millis(100)).await;
            }
        });
        registered.await.expect("Restate accepts the service");
        Self { ingress, _process: process, _folder: folder }
    }
}

async fn register(admin: u16, service: &str) -> bool {
    let request = Request::post(format!("http://127.0.0.1:{admin}/deployments"))
        .header("content-type", "application/json")
        .body(Body::from(serde_json::json!({ "uri": service }).to_string()));
    http::client().request(request.expect("a request")).await.is_ok_and(|it| it.status().is_success())
}
