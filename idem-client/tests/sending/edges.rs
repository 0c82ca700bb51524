//! Other servers, other headers, large bodies, silent connections, and what is printed.

use std::{
    assert_matches,
    future::pending,
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use axum::{Router, extract::ConnectInfo};
use bytes::Bytes;
use http::{Request, Response};
use idem_client::{
    Budget, Doubt, Draft, ErrorKind, Reqwest, Sender as _,
    retry::{Failed, Seen},
};
use tokio::{net::TcpListener, sync::Notify, time::timeout};

use crate::{
    Rig, SECOND, draft,
    wire::Reply::{After, Answer, Fails},
};

#[tokio::test(start_paused = true)]
async fn a_dead_server_uses_up_only_its_own_budget() {
    let rig = Rig::new().await.with(|client| client.budget(Budget::new(3)));
    rig.wire.will(vec![Fails(Failed::Broken); 5]);
    assert_eq!(rig.unknown().await.doubt(), Some(Doubt::Budget));
    let other = Request::post("https://healthy.example/").body("").expect("a request");
    let sent = rig.client.send(rig.client.record("other", other).await.expect("recorded")).await;
    assert_matches!(sent, Ok(idem_client::Sent::Answered(_)));
}

#[tokio::test(start_paused = true)]
async fn a_tracer_makes_no_other_request_and_any_other_header_is_named() {
    let rig = Rig::new().await;
    let first = rig.charge().await;
    let with = async |name: &'static str| {
        let mut draft = draft();
        draft.headers.insert(name, "hidden".parse().expect("a value"));
        rig.client.record(first.name(), draft).await
    };
    for name in ["baggage", "sentry-trace", "b3", "x-b3-spanid", "x-datadog-trace-id", "x-amzn-trace-id"] {
        assert_eq!(with(name).await.expect(name).key(), first.key());
    }
    let error = with("stripe-account").await.expect_err("another account").to_string();
    assert!(error.contains("header stripe-account") && !error.contains("hidden"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_large_body_is_refused_unless_it_is_recorded_already() {
    let rig = Rig::new().await;
    let large = Request::post("https://shop.example/").body(vec![0; (16 << 20) + 1]).expect("a request");
    let error = rig.client.record("large", large).await.expect_err("too large");
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("16777216 bytes (Client::max_request); seen=16777217"), "{error}");
    assert!(rig.unfinished().await.is_empty());

    let first = rig.charge().await;
    let rig = rig.with(|client| client.max_request(1));
    assert_eq!(rig.charge().await.key(), first.key());
    assert!(rig.client.record("another", draft()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_attempt_after_a_timeout_asks_for_a_new_connection() {
    let rig = Rig::new().await;
    rig.wire.will([After(60 * SECOND, 201)]);
    assert_eq!(rig.answer().await, 201);
    assert!(rig.wire.calls()[1].is_fresh);
}

#[tokio::test]
async fn a_silent_http2_connection_gets_no_later_request() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = format!("http://{}", listener.local_addr().expect("an address"));
    let (silent, arrived) = (Arc::new(OnceLock::new()), Arc::new(Notify::new()));
    let tell = Arc::clone(&arrived);
    let app = Router::new().fallback(move |ConnectInfo(peer): ConnectInfo<SocketAddr>| async move {
        if *silent.get_or_init(|| peer) == peer {
            tell.notify_one();
            pending::<()>().await;
        }
        peer.to_string()
    });
    tokio::spawn(async {
        axum::serve(listener, app.into_make_service_with_connect_info::<SocketAddr>()).await
    });
    let sender = Reqwest::new(|| reqwest::Client::builder().http2_prior_knowledge()).expect("a client");
    let send = || sender.send(Request::post(&address).body(Bytes::new()).expect("a request"));
    tokio::select! {
        _ = send() => panic!("it is silent"),
        () = arrived.notified() => {}
    }
    let peer = async || timeout(20 * SECOND, send()).await.expect("in time").expect("an answer").into_body();
    assert_eq!(peer().await, peer().await, "the new connection is kept");
}

#[tokio::test(start_paused = true)]
async fn nothing_prints_a_key_or_a_body() {
    const ECHO: &[(&str, &str)] = &[("idempotency-key", "hidden"), ("idempotent-replayed", "true")];
    let rig = Rig::new().await;
    let draft = |body| {
        let request = Request::post("https://shop.example/hidden").body(body).expect("a request");
        Draft::new(request).key("hidden".parse().expect("a key"))
    };
    rig.wire.will([
        Answer(201, ECHO, "hidden"),
        Answer(500, ECHO, "hidden"),
        Answer(422, &[], r#"{"type":"urn:idem:problem:mismatch","detail":"hidden"}"#),
    ]);
    let mut shown = vec![format!("{:?}", Seen::Answer(&Response::new("hidden".into())))];
    for name in ["paid", "unknown", "reused"] {
        let intent = rig.client.record(name, draft("hidden")).await.expect("recorded");
        shown.push(format!("{intent:?} {:?}", intent.key()));
        shown.push(format!("{:?}", rig.client.send(intent).await));
        shown.push(format!("{:?}", rig.client.record(name, draft("hidden too")).await));
    }
    assert!(!shown.concat().contains("hidden"), "{shown:#?}");
}

#[tokio::test]
async fn resume_needs_only_one_connection_for_more_intents_than_it_sends_at_once() {
    let database = idem_test_support::postgres().database().await;
    let journal = idem_client::PostgresJournal::open(database.pool(1).await).await.expect("it opens");
    let client = idem_client::Client::new(journal, crate::Wire::default());
    for order in 0..70 {
        drop(client.record(&order.to_string(), draft()).await.expect("recorded"));
    }
    let mut answered = 0;
    let count = |_: &str, sent| answered += u32::from(matches!(sent, Ok(idem_client::Sent::Answered(_))));
    client.resume(count).await.expect("listed");
    assert_eq!(answered, 70);
}
