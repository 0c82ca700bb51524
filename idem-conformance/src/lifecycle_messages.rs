//! Tests of erasing and copying for stores with an inbox and an outbox. Name an [`OutboxHarness`] in
//! [`lifecycle_messages!`](crate::lifecycle_messages!).

use std::time::{Duration, SystemTime};

use idem_core::{
    admin::{
        Admin,
        copy::{Row, StoredMessage, Table},
    },
    outbox::{BatchRequest, ClaimedMessage, Cursor, OutboxStore as _},
    store::OperationId,
};

use crate::{
    bench::{LEASE, answer, key},
    lifecycle::Scene,
    outbox::OutboxHarness,
    suite::group,
};

group! { ($) lifecycle_messages, OutboxHarness, H::start;
    erase_takes_published_messages "an erase takes the published messages of its scope, and counts the others"
    copy_keeps_messages_and_events "messages and inbox markers are added as they are, once, and read in their order"
    copy_keeps_the_order_of_a_queue "a relay gets copied messages of one order key in the order of the source"
}

fn at(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000 + seconds) + Duration::from_micros(7)
}

fn message(id: u8, change: impl FnOnce(&mut StoredMessage)) -> Row {
    let mut it = StoredMessage::default();
    it.id = format!("{id:02x}{:030}", 0).parse().expect("an id");
    (it.topic, it.content_type) = ("topic".to_owned(), "text/plain".to_owned());
    (it.headers, it.payload) = (answer("").encode_headers(), vec![0, id].into());
    (it.position, it.created_at, it.due_at) = (1, at(1), at(2));
    change(&mut it);
    Row::Message(it.into())
}

fn publish(it: &mut StoredMessage) {
    (it.published_at, it.expires_at) = (Some(at(3)), Some(at(1_000_000_000)));
}

/// Reads a table, each row by a call of its own, and checks that whole pages have the same.
async fn rows(store: &dyn Admin, table: Table) -> Vec<Row> {
    let mut rows = Vec::new();
    while let Some(next) = store.export_rows(table, rows.last()).await.expect("a page").into_iter().next() {
        assert!(!rows.contains(&next), "{next:?} comes twice");
        rows.push(next);
    }
    assert_eq!(store.export_rows(table, None).await.expect("a page"), rows);
    for row in &mut rows {
        if let Row::Message(message) = row {
            message.position = 1;
        }
    }
    rows
}

async fn erase_takes_published_messages(harness: &impl OutboxHarness) {
    let store = harness.store();
    let mut operations = Vec::new();
    for scope in ["a", "b"] {
        operations
            .push(Scene::of(harness, scope).await.find(&key(scope, "done")).await.map(|it| it.operation));
    }
    let [own, other] = operations.try_into().expect("two");
    let published = |id, operation| message(id, |it| (it.operation, ()) = (operation, publish(it)));
    let left = [
        message(1, |it| it.operation = own),
        message(2, |it| (it.operation, it.dead_at) = (own, Some(at(3)))),
        published(3, other),
        published(4, None),
    ];
    store.import_rows(&[&left[..], &[published(5, own)]].concat()).await.expect("an import");
    for (dry_run, messages) in [(true, 1), (false, 1), (false, 0)] {
        let erased = store.erase_scope(key("a", "any").scope(), dry_run).await.expect("an erase");
        assert_eq!((erased.messages, erased.unpublished), (messages, 2));
    }
    assert_eq!(rows(&*store, Table::Outbox).await, left);
}

async fn copy_keeps_messages_and_events(harness: &impl OutboxHarness) {
    let store = harness.store();
    let operation = OperationId::random();
    let messages = [
        message(0, |it| (it.operation, it.order_key) = (Some(operation), Some("\u{e4}".to_owned()))),
        message(0x0a, |it| (it.token, it.tries) = (operation.to_string().parse().ok(), 3)),
        message(0x90, |it| (it.dead_at, it.error) = (Some(at(4)), Some("refused".to_owned()))),
        message(0xff, publish),
    ];
    let event = |consumer: &str, event: &str, seconds| Row::Event {
        consumer: consumer.to_owned(),
        event: event.to_owned(),
        received_at: at(seconds),
        expires_at: at(1_000_000_000),
    };
    let events = [event("B", "z", 1), event("a", "Z", 2), event("a", "a", 3), event("a", "\u{e4}", 4)];
    for (table, rows_of_table, other) in
        [(Table::Outbox, messages, message(0, publish)), (Table::Inbox, events, event("B", "z", 9))]
    {
        store.import_rows(&rows_of_table.iter().rev().cloned().collect::<Vec<_>>()).await.expect("an import");
        store.import_rows(&[other]).await.expect("another one");
        assert_eq!(rows(&*store, table).await, rows_of_table);
    }
}

async fn copy_keeps_the_order_of_a_queue(harness: &impl OutboxHarness) {
    let store = harness.store();
    // The ids are in another order. Postgres gives transactions at the same time the same position.
    let queued = [(9, "B", 5), (7, "a", 5), (2, "a", 6), (8, "a", 6), (1, "a", 7)];
    let queue = |(id, key, position): (u8, &str, i64)| {
        message(id, |it| (it.order_key, it.position) = (Some(key.to_owned()), position))
    };
    store.import_rows(&queued.map(queue)).await.expect("an import");
    let published = message(3, |it| (it.order_key, ()) = (Some("a".to_owned()), publish(it)));
    store.import_rows(&[published, message(4, |_| ())]).await.expect("an import");
    assert_eq!(rows(&*store, Table::Queues).await, queued.map(|(id, key, _)| queue((id, key, 1))));
    let (outbox, request) = (harness.outbox_store(), BatchRequest::new(100, LEASE));
    let claimed = outbox.claim_messages(&request, &mut Cursor::default()).await.expect("a claim");
    let messages =
        claimed.iter().flatten().map(ClaimedMessage::message).filter(|it| it.order_key() == Some("a"));
    assert_eq!(messages.filter_map(|it| it.payload().last().copied()).collect::<Vec<_>>(), [7, 2, 8, 1]);
}
