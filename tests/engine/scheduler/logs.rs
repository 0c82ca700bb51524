//! The relay's log lines about a job have the job's name.

use std::fs;

use idem::{
    Job,
    outbox::{Message, OutboxStore as _, Relay},
};
use idem_test_kit::name_of;
use tempfile::NamedTempFile;
use tokio::time::sleep;
use tracing::{Dispatch, Level, subscriber::NoSubscriber};

use crate::fixture::{Broker, Fixture, MILLISECOND, SECOND};

#[tokio::test(start_paused = true)]
async fn each_line_about_a_job_has_its_name_and_neither_its_key_nor_its_input() {
    let file = NamedTempFile::new().unwrap();
    // With only one subscriber, tracing switches off a line that the thread of another test reaches first.
    let _second = Dispatch::new(NoSubscriber::new());
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_max_level(Level::DEBUG);
    let _guard = tracing::subscriber::set_default(subscriber.with_writer(file.reopen().unwrap()).finish());

    let fixture = Fixture::new();
    let outbox = &fixture.outbox;
    let failing: Job<String, ()> =
        Job::new(&fixture.engine, "send mail", async |_, _| Err("no route".into()));
    let slow = fixture.job("slow", SECOND);
    outbox.add(name_of(&failing).message("secret-key", "secret-input".to_owned()).unwrap()).unwrap();
    outbox.add(Message::new("event", "text/plain", "invalid").unwrap()).unwrap();
    fixture.queue(&fixture.job("unknown", SECOND), 1);
    let taken = fixture.queue(&slow, 1);
    let relay = Relay::new(outbox.clone(), Broker::default()).job(&failing).job(&slow).max_tries(1);
    let take_away = async {
        sleep(500 * MILLISECOND).await;
        outbox.discard_messages(&taken).await.unwrap();
    };
    tokio::join!(relay.pass(), take_away).0.unwrap();

    let log = fs::read_to_string(file.path()).unwrap();
    for (text, name) in [
        ("a queued job failed", Some("send mail")),
        ("became dead letters", Some("send mail")),
        ("relayed", Some("send mail")),
        ("wait for another relay", Some("unknown")),
        ("took messages over", Some("slow")),
        ("publishing a message failed", None),
        ("became dead letters", None),
    ] {
        let mut lines = log.lines().filter(|line| line.contains(text));
        assert!(lines.any(|line| job_field(line) == name), "{text}, {name:?}:\n{log}");
    }
    assert!(!log.contains("secret"), "{log}");
}

fn job_field(line: &str) -> Option<&str> {
    line.split_once(" job=\"")?.1.split('"').next()
}
