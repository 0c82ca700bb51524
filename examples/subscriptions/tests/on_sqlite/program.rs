//! The program, with the requests and commands of the README.

use std::{process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use crate::Database;

fn program(database: &Database) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_subscriptions-server"));
    command.env("DATABASE_URL", &database.url).env("LISTEN", "127.0.0.1:0").kill_on_drop(true);
    command
}

async fn wait_for_period(url: &str, period: i64) {
    for _ in 0..6000 {
        let shown: Value = reqwest::get(url).await.unwrap().json().await.unwrap();
        if shown["period"] == period {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("the subscription has not reached period {period}");
}

#[tokio::test]
async fn the_server_charges_a_new_customer_and_an_early_payment_and_stops() {
    let database = Database::create().await;
    let mut server = program(&database).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let greeting = lines.next_line().await.unwrap().unwrap();
    let url = format!("http://{}/subscription", greeting.strip_prefix("listening on ").unwrap());
    let http = reqwest::Client::new();

    let subscribe = http.post(&url).header("idempotency-key", "join-1");
    assert_eq!(subscribe.send().await.unwrap().status(), 201);
    wait_for_period(&url, 2).await;
    let pay_now = http.post(format!("{url}/changes")).header("idempotency-key", "pay-1");
    let pay_now = pay_now.json(&json!({ "period": 2, "version": 0, "action": "pay_now" }));
    assert_eq!(pay_now.send().await.unwrap().status(), 200);
    wait_for_period(&url, 3).await;

    Command::new("kill").arg(server.id().unwrap().to_string()).status().await.unwrap();
    assert!(server.wait().await.unwrap().success());
    for period in [1, 2] {
        let charge = format!("provider: 900 cents from acct_1 for period {period}");
        assert_eq!(lines.next_line().await.unwrap(), Some(charge));
    }
    assert_eq!(lines.next_line().await.unwrap(), None);
}

#[tokio::test]
async fn the_commands_fail_until_each_stuck_row_is_booked() {
    let database = Database::create().await;
    let expect = async |arguments: &str, code, printed: &str| {
        let output = program(&database).args(arguments.split(' ')).output().await.unwrap();
        assert_eq!((output.status.code(), &*output.stdout), (Some(code), printed.as_bytes()), "{output:?}");
    };
    expect("overdue", 0, "").await;
    let stuck = "INSERT INTO subscriptions (id, account, cents, due_at, charging)
        VALUES ('a', 'ann', 900, 1, true), ('b', 'bob', 900, 2, true)";
    sqlx::query(stuck).execute(database.store.pool()).await.unwrap();

    expect("overdue", 1, "a 1 0\nb 1 0\n").await;
    expect("repair", 1, "a 1 0\nb 1 0\n").await;
    expect("book a 1 0", 1, "").await;
    expect("book a 2 0 ch_1", 1, "").await;
    expect("book a 1 0 ch_1", 0, "Paid\n").await;
    expect("book b 1 0 ch_1", 1, "").await;
    expect("book b 1 0 unpaid", 0, "Declined\n").await;
    expect("repair", 0, "").await;
    expect("overdue", 0, "").await;
}
