//! Messages arrive unchanged. A message that cannot arrive unchanged is refused.

use async_nats::HeaderValue;
use idem_core::{error::Invalid, outbox::Publisher as _};
use idem_nats::JetStream;
use idem_test_support::nats;

use super::rig::{Rig, id_of, message, outgoing};

const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const HEADERS: [(&str, &[u8]); 4] = [
    ("traceparent", TRACE.as_bytes()),
    ("Twice", b"first: one"),
    ("Twice", "ä, zweitens".as_bytes()),
    ("Empty", b""),
];

#[tokio::test]
async fn ids_headers_and_bytes_arrive_as_they_were_published() {
    let rig = Rig::new(nats()).await;
    let every_byte: Vec<u8> = (0..=255).collect();
    let payloads =
        [Vec::new(), b"{\"a\":1}".to_vec(), every_byte, vec![0; 200_000], b"\r\nPUB x 0\r\n".to_vec()];
    let sent: Vec<_> = payloads
        .into_iter()
        .map(|payload| outgoing("order.charged", "application/octet-stream; x=\"y\"", payload, &HEADERS))
        .collect();
    for message in &sent {
        rig.publisher.publish(message).await.expect("it is acknowledged");
    }
    let taken = rig.take(sent.len()).await;
    for (taken, sent) in taken.iter().zip(&sent) {
        assert_eq!(taken.subject.as_str(), format!("{}.order.charged", rig.name));
        assert!(
            taken.payload == *sent.payload(),
            "{} bytes became {}",
            sent.payload().len(),
            taken.payload.len()
        );
        assert_eq!(id_of(taken), sent.id().to_string());
        let headers = taken.headers.as_ref().unwrap();
        let all = |name: &str| headers.get_all(name).map(HeaderValue::as_str).collect::<Vec<_>>();
        assert_eq!(all("Content-Type"), ["application/octet-stream; x=\"y\""]);
        assert_eq!(all("traceparent"), [TRACE]);
        assert_eq!(all("Twice"), ["first: one", "ä, zweitens"]);
        assert_eq!(all("Empty"), [""]);
        assert_eq!(headers.len(), 5, "there are no other headers: {headers:?}");
    }
}

#[tokio::test]
async fn nothing_counts_as_published_that_no_stream_keeps() {
    let rig = Rig::new(nats()).await;
    let nowhere = JetStream::new(rig.context.clone()).prefix("nowhere").unwrap();
    let refused = nowhere.publish(&message("order.charged")).await.expect_err("there is no stream for it");
    assert!(refused.to_string().contains("no stream found"), "{refused}");
    let large = outgoing("order.charged", "text/plain", vec![b'x'; 1024 * 1024], &[]);
    let refused = rig.publisher.publish(&large).await.expect_err("the server takes 1 MiB with the headers");
    let is_final = refused.is::<Invalid>();
    assert!(is_final && refused.to_string().contains("max_payload"), "{refused}");
    assert_eq!(rig.kept().await, 0);
}

#[tokio::test]
async fn invalid_message_fields_are_refused_by_name() {
    let rig = Rig::new(nats()).await;
    let bare = JetStream::new(rig.context.clone());
    let with = |name, value| outgoing("a", "text/plain", "", &[(name, value)]);
    let cases = [
        (message("order charged"), "topic"),
        (message("order.*"), "topic"),
        (message("order..charged"), "topic"),
        (message(".charged"), "topic"),
        (message(">"), "topic"),
        (with("Nats-Msg-Id", b"another"), "header name"),
        (with("content-type", b"another"), "header name"),
        (with("a:b", b"c"), "header name"),
        (with("a", b"\xff"), "header value"),
        (with("a", b"b\r\nc: d"), "header value"),
        (outgoing("a", " text/plain", "", &[]), "content type"),
    ];
    for (message, field) in cases {
        let refused = rig.publisher.publish(&message).await.expect_err(field);
        let invalid = refused.downcast_ref::<Invalid>().map(Invalid::field);
        assert_eq!(invalid, Some(field), "{refused}");
    }
    let deep = JetStream::new(rig.context.clone()).prefix(&"x".repeat(900)).unwrap();
    let refused = deep.publish(&message(&"y".repeat(200))).await.expect_err("the prefix makes it too long");
    assert_eq!(refused.downcast_ref::<Invalid>().map(Invalid::field), Some("topic with its prefix"));
    // A message to a subject of the server is a command for it.
    let delete = message(&format!("$JS.API.STREAM.DELETE.{}", rig.name));
    let refused = bare.publish(&delete).await.expect_err("no topic");
    assert_eq!(refused.downcast_ref::<Invalid>().map(Invalid::field), Some("topic"));
    assert_eq!(rig.kept().await, 0, "the stream still exists and is empty");
    for prefix in ["", "$JS", "a b", "a.", ">"] {
        let refused = JetStream::new(rig.context.clone()).prefix(prefix).expect_err(prefix);
        assert_eq!(refused.field(), "prefix");
    }
    assert_eq!(format!("{:?}", bare.prefix("shop").unwrap()), r#"JetStream { prefix: Some("shop"), .. }"#);
}

#[tokio::test]
async fn a_refusal_that_would_come_again_is_final() {
    let rig = Rig::new(nats()).await;
    let mut config = rig.stream.cached_info().config.clone();
    config.max_message_size = 1000;
    rig.context.update_stream(config).await.unwrap();
    let expecting = |last| outgoing("a", "text/plain", "", &[("nats-expected-last-subject-sequence", last)]);
    let large = outgoing("a", "text/plain", vec![0; 2000], &[]);
    for (message, cause) in [(large, "max_msg_size"), (expecting(b"999"), "Nats-Expected")] {
        let refused = rig.publisher.publish(&message).await.expect_err(cause);
        assert!(refused.is::<Invalid>() && refused.to_string().contains(cause), "{refused}");
    }
    let first = expecting(b"0");
    for _ in 0..2 {
        rig.publisher.publish(&first).await.expect("also after a lost acknowledgement");
    }
    assert_eq!(rig.kept().await, 1);
}

/// A cluster of NATS 2.10 gives this reply to the repeat of a message that a full stream has refused.
#[tokio::test]
async fn a_duplicate_without_a_sequence_is_not_published() {
    let client = async_nats::connect(nats().url()).await.unwrap();
    let subject = format!("full{}", uuid::Uuid::new_v4().simple());
    let mut requests = client.subscribe(subject.clone()).await.unwrap();
    let publisher = JetStream::new(async_nats::jetstream::new(client.clone()));
    let message = outgoing(&subject, "text/plain", b"paid".to_vec(), &[]);
    for (sequence, is_published) in [(0, false), (7, true)] {
        let acknowledge = async {
            let request = futures_util::StreamExt::next(&mut requests).await.unwrap();
            let reply = format!(r#"{{"stream":"s","seq":{sequence},"duplicate":true}}"#);
            client.publish(request.reply.unwrap(), reply.into()).await.unwrap();
        };
        let (result, ()) = tokio::join!(publisher.publish(&message), acknowledge);
        assert_eq!(result.is_ok(), is_published, "{result:?}");
        assert!(result.err().is_none_or(|error| !error.is::<Invalid>()), "it is tried again");
    }
}
