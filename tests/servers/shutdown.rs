//! `Running::serve` under real signals during a charge, on axum and on actix-web.

#![cfg(unix)]
#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

#[cfg(target_os = "linux")]
#[path = "shutdown/production.rs"]
mod production;

use std::{env, process::Stdio, time::Duration};

use actix_web::{HttpServer, web};
use axum::extract::State;
use idem::{
    prelude::*,
    testing::{Harness as _, SqliteHarness},
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    time::sleep,
};

/// So long that no test ends by this limit.
const WITHIN: Duration = Duration::from_hours(1);
const LATE: JobName<()> = JobName::new("late");
const LISTENING: &str = "listening on ";
const FRAMEWORKS: [&str; 2] = ["axum", "actix-web"];
const REQUEST: &[u8] =
    b"POST /charges HTTP/1.1\r\nhost: shop\r\nidempotency-key: k1\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

type Result<T = ()> = std::result::Result<T, BoxError>;

/// The call lasts until the test's provider sends a byte.
async fn charge(mut op: Operation, store: &SqliteStore) -> std::result::Result<Reply, Problem> {
    let call = async |_| Ok(TcpStream::connect(env::var("PROVIDER")?).await?.read_u8().await?);
    let charge = op.effect("charge", Effect::at_most_once(), call).await?;
    let mut tx = store.begin(op).await?;
    sqlx::query("INSERT INTO orders VALUES ($1)").bind(charge).execute(&mut *tx).await?;
    Ok(tx.complete(StoredResponse::json(201, &charge)?).await?.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the process that gets the signals"]
async fn server() -> Result {
    let store = SqliteStore::connect(&env::var("DATABASE_URL")?).await?;
    let engine = Engine::new(store.clone());
    let mut service = Service::new(&engine, &store, store.clone());
    service.job(LATE, async |_, store: SqliteStore, ()| {
        Ok(sqlx::query("INSERT INTO orders VALUES (0)").execute(store.pool()).await.map(drop)?)
    });
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{LISTENING}{}", listener.local_addr()?);
    if env::var("FRAMEWORK")? == "axum" {
        let handler = async |op, State(store): State<SqliteStore>| charge(op, &store).await;
        let idem = Idempotency::new(engine, |_| Scope::new(42).ok());
        let router = service.route("POST /charges", idem.resumable(handler)).with_state(store);
        let running = service.start();
        running.serve(WITHIN, |stop| axum::serve(listener, router).with_graceful_shutdown(stop)).await?;
    } else {
        let handler = async |op, store: web::Data<SqliteStore>| charge(op, &store).await;
        let idem = idem::actix::Idempotency::new(engine, |_| Scope::new(42).ok());
        let route = service.route("POST /charges", idem.resumable(handler));
        let server = HttpServer::new(move || actix_web::App::new().service(route.clone()));
        let server = server.workers(1).listen(listener.into_std()?)?;
        service.start().serve(WITHIN, |stop| server.shutdown_signal(stop).run()).await?;
    }
    Ok(())
}

/// Returns the command that runs this ignored test as a process.
fn process_of(test: &str) -> Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.args(["--ignored", "--nocapture", "--exact", test]);
    Ok(command)
}

/// A server whose only request is inside its call.
struct Charging {
    harness: SqliteHarness,
    process: Child,
    address: String,
    call: TcpStream,
}

impl Charging {
    /// Also returns the connection of the client.
    async fn start(framework: &str) -> Result<(Self, TcpStream)> {
        let mut command = process_of("server")?;
        command.env("FRAMEWORK", framework);
        Self::with(command).await
    }

    async fn with(mut command: Command) -> Result<(Self, TcpStream)> {
        let (harness, provider) = (SqliteHarness::start().await, TcpListener::bind("127.0.0.1:0").await?);
        let pool = harness.sqlite().pool().clone();
        sqlx::query("CREATE TABLE orders (charge integer)").execute(&pool).await?;
        command.env("DATABASE_URL", format!("sqlite://{}", pool.connect_options().get_filename().display()));
        command.env("PROVIDER", provider.local_addr()?.to_string());
        let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(process.stdout.as_mut().ok_or("no output")?).lines();
        let address = loop {
            let line = lines.next_line().await?.ok_or("the server has not started")?;
            if let Some((_, address)) = line.split_once(LISTENING) {
                break address.to_owned();
            }
        };
        let mut client = TcpStream::connect(&address).await?;
        client.write_all(REQUEST).await?;
        let call = provider.accept().await?.0;
        Ok((Self { harness, process, address, call }, client))
    }

    /// Sends a signal, and waits until the server takes no new requests.
    async fn signal(&self, name: &str) -> Result {
        let id = self.process.id().ok_or("the server has ended")?.to_string();
        assert!(Command::new("kill").args(["-s", name, &id]).status().await?.success());
        // Until then, the key of the charge is refused for this other body.
        let other = || reqwest::Client::new().post(format!("http://{}/charges", self.address)).body("other");
        while other().header("idempotency-key", "k1").send().await.is_ok_and(|it| it.status() == 422) {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Waits for the end of the process, and returns the number of orders.
    async fn orders_at_exit(mut self) -> Result<usize> {
        assert!(self.process.wait().await?.success());
        Ok(sqlx::query("SELECT 1 FROM orders").fetch_all(self.harness.sqlite().pool()).await?.len())
    }
}

#[tokio::test]
async fn a_charge_in_progress_is_booked_and_answered_before_the_process_ends() -> Result {
    for (framework, signal) in FRAMEWORKS.into_iter().flat_map(|it| [(it, "TERM"), (it, "INT")]) {
        let (mut server, mut client) = Charging::start(framework).await?;
        server.signal(signal).await?;
        server.call.write_u8(7).await?;
        let mut response = String::new();
        client.read_to_string(&mut response).await?;
        assert!(response.starts_with("HTTP/1.1 201"), "{framework}: {response}");
        assert_eq!(server.orders_at_exit().await?, 1, "{framework}");
    }
    Ok(())
}

#[tokio::test]
async fn the_charge_of_a_client_that_has_hung_up_is_booked_too() -> Result {
    for framework in FRAMEWORKS {
        let (mut server, client) = Charging::start(framework).await?;
        // A reset, since actix-web keeps serving a connection that is only half closed.
        client.set_zero_linger()?;
        drop(client);
        server.signal("TERM").await?;
        // A server that did not wait for this handler would end meanwhile.
        sleep(Duration::from_secs(2)).await;
        server.call.write_u8(7).await?;
        assert_eq!(server.orders_at_exit().await?, 1, "{framework}");
    }
    Ok(())
}

#[tokio::test]
async fn no_job_begins_after_the_signal() -> Result {
    let (mut server, _client) = Charging::start("axum").await?;
    server.signal("TERM").await?;
    let store = server.harness.sqlite();
    let mut tx = store.pool().begin().await?;
    store.outbox().add(&mut tx, LATE.message(1, ())?).await?;
    store.commit(tx).await?;
    // A relay that still ran would find the job meanwhile, and add an order.
    sleep(Duration::from_secs(3)).await;
    server.call.write_u8(7).await?;
    assert_eq!(server.orders_at_exit().await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_repeated_sigterm_abandons_no_charge() -> Result {
    for framework in FRAMEWORKS {
        let (mut server, _client) = Charging::start(framework).await?;
        for _ in 0..3 {
            server.signal("TERM").await?;
            // A server that took this signal for a second wish would end meanwhile.
            sleep(Duration::from_millis(300)).await;
        }
        server.call.write_u8(7).await?;
        assert_eq!(server.orders_at_exit().await?, 1, "{framework}");
    }
    Ok(())
}

#[tokio::test]
async fn a_further_ctrl_c_ends_the_wait() -> Result {
    for framework in FRAMEWORKS {
        let (mut server, _client) = Charging::start(framework).await?;
        // A signal that follows at once counts as a copy.
        while server.process.try_wait()?.is_none() {
            server.signal("INT").await?;
            sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(server.orders_at_exit().await?, 0, "{framework}");
    }
    Ok(())
}
