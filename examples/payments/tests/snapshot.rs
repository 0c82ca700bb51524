//! Pins what a deploy must not change, by comparing idem's records with a text.
//!
//! Take the snapshot in an ordinary test, and not in `crash_test`, because after some crashes a record has no route.
//! Use fixed ids and a fixed clock in the test, run its queued jobs before you take the snapshot, and keep a snapshot
//! for each branch of the handler.
//!
//! If the snapshot changes, check that the change is safe for open operations before you accept it. An appended
//! effect, a new optional field and reordered fields of a result change the snapshot too, although they are safe.
//!
//! The snapshot misses a renamed variant that no test reaches, a changed `input` of an effect, a change in what a call
//! sends, and a request field that has become required.

use std::{collections::BTreeSet, time::Duration};

use axum::{Json, Router, routing::post};
use idem::admin::{Filter, Recorded, Search as _};
use idem::testing::{Harness as _, SqliteHarness};
use idem::{BoxError, Effect, Engine, Job, Operation};
use payments::{App, Store, TABLES, provider::Provider, receipt::Mailer, wire};
use serde_json::{Value, json};

/// Prints the route, scope, key, fingerprint and results of each record. `Filter::default()` lists at most 50 records.
async fn snapshot(store: &Store) -> Result<String, BoxError> {
    let mut lines = BTreeSet::new();
    for it in store.list_records(&Filter::default()).await?.records {
        let results: Vec<_> = Recorded::of(&it)?.into_iter().map(|it| (it.name, it.result)).collect();
        let id = [it.id.scope().as_str(), it.id.key().as_str()];
        lines.insert(format!("{:?} {id:?} {:x?} {results:?}\n", it.route(), &it.fingerprint.to_bytes()[..5]));
    }
    Ok(lines.into_iter().collect())
}

/// Returns the server's address.
async fn serve(router: Router) -> Result<String, BoxError> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(url)
}

/// A change of this text has to be safe for operations that are open during the deploy.
const PENDING_PAYMENT: &str = r#"
Some("POST /v1/payments") ["acct_1", "k1"] [1, fc, c5, 87, 81] [("take order", Some("null")), ("charge", Some("{\"Pending\":{\"id\":\"ch_1\"}}"))]
Some("idem:job cancel payment") ["idem:job cancel payment", "ch_1"] [1, b, 6c, c, a] [("cancel", Some("\"Cancelled\""))]
"#;

#[tokio::test]
async fn a_pending_payment_and_its_deadline_keep_their_records() -> Result<(), BoxError> {
    // The provider's id is fixed, and no key or result has a time.
    let answer =
        |status: &'static str| post(async move |_: String| Json(json!({ "id": "ch_1", "status": status })));
    let provider =
        Router::new().route("/charges", answer("pending")).route("/charges/ch_1/cancel", answer("canceled"));
    let url = serve(provider).await?;
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    for sql in [TABLES, "INSERT INTO users VALUES ('root@localhost', 'admin', 'acct_1', 't')"] {
        sqlx::raw_sql(sql).execute(store.pool()).await?;
    }
    let mailer = Mailer { http: reqwest::Client::new(), url: url.clone() };
    let provider = Provider { http: reqwest::Client::new(), url, webhook_secret: String::new() };
    let (router, service) = wire(Engine::new(store.clone()), App { store: store.clone(), provider, mailer });
    let running = service.on_demand();
    let request = reqwest::Client::new().post(serve(router).await? + "/v1/payments").bearer_auth("t");
    let order = json!({ "order": "o1", "card": "visa", "cents": 200 });
    request.header("idempotency-key", "k1").json(&order).send().await?.error_for_status()?;
    harness.elapse(Duration::from_hours(2)).await;
    running.pass(Duration::from_hours(1)).await?;
    assert_eq!(snapshot(&store).await?, PENDING_PAYMENT.trim_start());
    Ok(())
}

#[tokio::test]
async fn a_snapshot_shows_a_changed_scope_a_changed_key_and_a_renamed_effect() -> Result<(), BoxError> {
    let of = async |name: &'static str, key: Value, effect: &'static str| {
        let harness = SqliteHarness::start().await;
        let job = Job::new(&Engine::new(harness.sqlite()), name, async move |mut op: Operation, (): ()| {
            Ok(op.effect(effect, Effect::at_most_once(), async |_| Ok(())).await?)
        });
        job.run(key, ()).await?;
        snapshot(&harness.sqlite()).await
    };
    let pinned = of("renewal", json!([7, 1]), "charge").await?;
    assert_eq!(of("renewal", json!([7, 1]), "charge").await?, pinned);
    assert_ne!(of("renew", json!([7, 1]), "charge").await?, pinned);
    assert_ne!(of("renewal", json!([1, 7]), "charge").await?, pinned);
    assert_ne!(of("renewal", json!([7, 1]), "pay").await?, pinned);
    Ok(())
}
