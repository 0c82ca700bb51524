//! The two programs, with the requests of the tutorial.

use std::process::Stdio;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

async fn start(command: &mut Command) -> (Child, Lines<BufReader<ChildStdout>>, String) {
    let mut child =
        command.env("LISTEN", "127.0.0.1:0").stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    loop {
        if let Some(address) = lines.next_line().await.unwrap().unwrap().strip_prefix("listening on ") {
            return (child, lines, format!("http://{address}"));
        }
    }
}

#[tokio::test]
async fn the_service_pays_refunds_receives_publishes_and_stops() {
    let folder = tempfile::tempdir().unwrap();
    let database = format!("sqlite://{}/payments.db", folder.path().display());
    let (_mock, mut ledger, provider) =
        start(Command::new(env!("CARGO_BIN_EXE_mock-provider")).env_remove("WEBHOOK_SECRET")).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_payments-server"));
    command.env("DATABASE_URL", &database).env("PROVIDER_URL", provider).env("API_TOKEN", "demo");
    let refused = command.env("WEBHOOK_SECRET", "").output().await.unwrap();
    assert!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("set WEBHOOK_SECRET")
    );
    let (mut server, _log, url) = start(command.env("WEBHOOK_SECRET", "demo")).await;
    let http = reqwest::Client::new();
    let post = async |path: &str, key: &str, body: Value| {
        let request = http.post(format!("{url}{path}")).bearer_auth("demo").header("idempotency-key", key);
        let response = request.json(&body).send().await.unwrap();
        (response.status().as_u16(), response.json::<Value>().await.unwrap())
    };
    let pay =
        |key, card, cents| post("/v1/payments", key, json!({ "order": key, "card": card, "cents": cents }));

    assert_eq!(pay("p1", "visa", -1).await.0, 400);
    let paid = pay("p1", "visa", 500).await;
    assert_eq!((paid.0, &paid), (201, &pay("p1", "visa", 500).await));
    let id = paid.1["id"].as_str().unwrap();
    assert_eq!(ledger.next_line().await.unwrap().unwrap(), format!("{id}: 500 cents"));
    // The receipt and the event come in either order.
    let mut sent = [ledger.next_line().await.unwrap().unwrap(), ledger.next_line().await.unwrap().unwrap()];
    sent.sort();
    let mail = json!({ "to": ["root@localhost"], "subject": format!("Your receipt for {id}") });
    assert_eq!(sent, [format!("mail: {mail}"), format!("payment.paid: {}", paid.1)]);
    assert_eq!(pay("p2", "declined", 500).await.0, 402);
    assert_eq!([pay("p3", "visa", 13).await.0, pay("p3", "visa", 13).await.0], [503, 201]);

    let path = format!("/v1/payments/{id}/refunds");
    for (key, cents, status) in
        [("r1", 300, 201), ("r1", 300, 201), ("r2", 300, 422), ("r3", 13, 503), ("r3", 13, 409)]
    {
        assert_eq!(post(&path, key, json!(cents)).await.0, status, "{key}");
    }
    assert_eq!(http.post(format!("{url}/v1/payments")).send().await.unwrap().status(), 401);

    let event = json!({ "id": "evt_1", "type": "charge.succeeded", "charge": id }).to_string();
    for (secret, status) in [("wrong", 401), ("demo", 204), ("demo", 204)] {
        let mac = Hmac::<sha2::Sha256>::new_from_slice(secret.as_bytes()).unwrap().chain_update(&event);
        let request = http.post(format!("{url}/webhook")).body(event.clone());
        let signature = BASE64_STANDARD.encode(mac.finalize().into_bytes());
        assert_eq!(request.header("signature", signature).send().await.unwrap().status(), status);
    }

    assert!(
        Command::new("sh")
            .arg("-c")
            .arg(format!("kill {}", server.id().unwrap()))
            .status()
            .await
            .unwrap()
            .success()
    );
    assert!(server.wait().await.unwrap().success());
    let store = payments::Store::connect(&database).await.unwrap();
    let counts = "SELECT (SELECT count(*) FROM payments), count(*) FROM refunds";
    assert_eq!(sqlx::query_as::<_, (u8, u8)>(counts).fetch_one(store.pool()).await.unwrap(), (2, 1));
}

#[tokio::test]
async fn the_export_of_the_mock_has_the_current_status_of_each_charge() {
    let webhook = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mock-provider"));
    command
        .env("WEBHOOK_SECRET", "demo")
        .env("WEBHOOK_URL", format!("http://{}", webhook.local_addr().unwrap()));
    let (_mock, _ledger, url) = start(&mut command).await;
    let post = async |path: &str, key: &str, body: Value| {
        let request = reqwest::Client::new().post(format!("{url}{path}")).header("idempotency-key", key);
        request.json(&body).send().await.unwrap().json::<Value>().await.unwrap()["status"].clone()
    };
    for (card, status) in [("visa", "succeeded"), ("pending", "pending"), ("late", "failed")] {
        assert_eq!(post("/charges", card, json!({ "card": card, "cents": 5 })).await, status);
    }
    post("/charges", "left", json!({ "card": "abandoned", "cents": 5 })).await;
    post("/charges/ch_left/cancel", "", json!({})).await;
    let client = payments::provider::Provider {
        http: reqwest::Client::new(),
        url: url.clone(),
        webhook_secret: String::new(),
    };
    assert_eq!(
        [client.cancel("ch_left").await.unwrap(), client.cancel("ch_pending").await.unwrap()],
        [true, false]
    );
    post("/refunds", "back", json!({ "charge": "ch_visa", "cents": 2 })).await;
    let export =
        async |what| reqwest::get(format!("{url}/export/{what}")).await.unwrap().text().await.unwrap();
    assert_eq!(
        export("charges").await,
        "id,status,cents,key\nch_visa,refunded,5,visa\nch_pending,succeeded,5,pending\n\
         ch_late,succeeded,5,late\nch_left,canceled,5,left\n"
    );
    assert_eq!(export("refunds").await, "id,status,cents,key\nre_back,succeeded,2,back\n");
}

#[tokio::test]
async fn a_refused_request_is_logged_with_its_status_and_code() {
    let folder = tempfile::tempdir().unwrap();
    let (_mock, mut ledger, provider) = start(&mut Command::new(env!("CARGO_BIN_EXE_mock-provider"))).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_payments-server"));
    command.env("DATABASE_URL", format!("sqlite://{}/payments.db", folder.path().display()));
    command.env("PROVIDER_URL", provider).env("API_TOKEN", "demo").env("WEBHOOK_SECRET", "demo");
    let (mut server, mut log, url) = start(command.env("NO_COLOR", "1")).await;
    let request = reqwest::Client::new().post(format!("{url}/v1/payments")).bearer_auth("demo");
    let request =
        request.header("idempotency-key", "k").json(&json!({ "order": "o", "card": "", "cents": 5 }));
    assert_eq!(request.send().await.unwrap().status(), 402);
    assert_eq!(ledger.next_line().await.unwrap().unwrap(), "refused with 400: missing_card");

    server.kill().await.unwrap();
    let mut lines = String::new();
    while let Some(line) = log.next_line().await.unwrap() {
        lines += &line;
    }
    assert!(lines.contains(r#"refused a request status=400 code="missing_card""#), "{lines}");
}
