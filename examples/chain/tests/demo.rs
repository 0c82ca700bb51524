//! The short form of the demo, in which every part is killed, and a client that does not return.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail and wait like the test"
)]

use std::{process::Stdio, time::Duration};

use idem_test_support::{Postgres, elapse};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    process::{Child, Command},
};

/// If every part is killed many times, each message is published at least once, and the consumer's effect
/// happens once.
#[test]
fn every_part_is_killed_and_each_charge_and_each_mail_is_there_once() {
    let demo = std::process::Command::new(env!("CARGO_BIN_EXE_chain"))
        .args(["--demo", "--operations", "120", "--kills", "12"])
        .output()
        .unwrap();
    let (out, err) = (String::from_utf8_lossy(&demo.stdout), String::from_utf8_lossy(&demo.stderr));
    assert!(demo.status.success(), "{out}{err}");
}

async fn start(arguments: &[&str]) -> (Child, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_chain"));
    command.args(arguments).arg("--listen=127.0.0.1:0").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut part = command.kill_on_drop(true).spawn().unwrap();
    let line = BufReader::new(part.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    (part, line.replace("listening on ", ""))
}

#[tokio::test]
async fn the_api_books_a_charge_whose_client_has_left() {
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let database = server.database().await;
    let pool = database.pool(2).await;
    idem::PostgresStore::new(pool.clone()).await.unwrap().migrate().await.unwrap();
    // Without the table of orders, the request fails after its charge.
    sqlx::raw_sql("CREATE TABLE draft (id bigserial, reference text)").execute(&pool).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let ledger = folder.path().join("ledger");
    let (_gateway, gateway) = start(&["gateway", "--ledger", ledger.to_str().unwrap()]).await;
    let (_api, api) = start(&["api", "--database", &database.url(), "--gateway", &gateway]).await;

    let body = r#"{"reference":"o1","amount":5,"currency":"EUR"}"#;
    let head = "POST /charges HTTP/1.0\r\nIdempotency-Key: k1\r\nContent-Type: application/json";
    let mut client = TcpStream::connect(api).await.unwrap();
    client
        .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await
        .unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.0 50"), "{response}");

    let orders = "CREATE TABLE orders (draft bigint, reference text, charge text)";
    sqlx::raw_sql(orders).execute(&pool).await.unwrap();
    elapse(&pool, "idempotency_key", Duration::from_mins(5)).await;
    while sqlx::query("TABLE orders").fetch_all(&pool).await.unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(std::fs::read_to_string(ledger).unwrap().lines().count(), 1);
}
