//! Tests for stores that list and count their records. Implement [`SearchHarness`], and name it in
//! [`listing!`](crate::listing!). The store also has to import rows, as for [`lifecycle!`](crate::lifecycle!).

use std::time::{Duration, SystemTime};

use idem_core::{
    Fingerprint, KeyId, Scope, StoredResponse,
    admin::{
        Filter,
        copy::{Row, StoredMessage},
    },
    store::{ClaimRequest, OperationId, Record, RecoveryPoint, State, StoredRequest, state},
};

use crate::{
    bench::{LEASE, RETENTION, key},
    search::SearchHarness,
    suite::group,
};

group! { ($) listing, SearchHarness, H::start;
    listing_pages_have_each_record_once "pages have each record once, the newest first, also if many began at one time"
    listing_follows_each_filter "each filter leaves exactly the records that match it"
    listing_shows_the_new_operation_of_a_key "a key that is used again is listed with its new operation, and no tombstone is"
    listing_counts_times_and_states "a span includes its start and not its end, and only the newest records are counted"
    listing_finds_the_messages_of_an_operation "waiting, dead and published messages are found without their content"
}

type Change<'a> = &'a (dyn Fn(&mut Filter) + Sync);

/// The store's time, in whole seconds.
async fn now(harness: &impl SearchHarness) -> SystemTime {
    let (_, now) = harness.search_store().place().await.expect("a read");
    let since_1970 = now.duration_since(SystemTime::UNIX_EPOCH).expect("a later time");
    SystemTime::UNIX_EPOCH + Duration::from_secs(since_1970.as_secs())
}

fn request(id: KeyId) -> ClaimRequest {
    ClaimRequest::new(id, Fingerprint::of("x").finish(), LEASE, RETENTION).expect("valid")
}

fn running(id: KeyId, began: SystemTime) -> Record {
    state::claim(None, &request(id), began, OperationId::random()).write.expect("the key is new")
}

fn completed(id: KeyId, began: SystemTime) -> Record {
    let response = StoredResponse::new(201, "").expect("valid");
    Record { state: State::Completed { response, ended_at: began }, ..running(id, began) }
}

async fn add(harness: &impl SearchHarness, records: &[Record]) {
    let rows: Vec<_> = records.iter().map(|record| Row::Record(record.clone().into())).collect();
    harness.search_store().import_rows(&rows).await.expect("an import");
}

async fn listed(harness: &impl SearchHarness, mut filter: Filter) -> Vec<OperationId> {
    let mut all = Vec::new();
    loop {
        let page = harness.search_store().list_records(&filter).await.expect("a list");
        assert!(page.records.len() <= filter.limit as usize, "{} records", page.records.len());
        all.extend(page.records.iter().map(|record| record.operation));
        let Some(next) = page.next else { return all };
        assert_ne!(next, filter.before, "the cursor moves");
        filter.before = next;
    }
}

fn expected(records: &[Record], filter: &Filter) -> Vec<OperationId> {
    let mut records: Vec<_> = records.iter().filter(|record| filter.matches(record)).collect();
    records.sort_by_key(|record| (record.created_at, record.operation.to_bytes()));
    records.iter().rev().map(|record| record.operation).collect()
}

async fn listing_pages_have_each_record_once(harness: &impl SearchHarness) {
    let now = now(harness).await;
    let record = |n: u64| completed(key("a", &n.to_string()), now - Duration::from_secs(n % 3));
    let records: Vec<_> = (0..20).map(record).collect();
    add(harness, &records).await;
    for limit in [1, 3, 20, 50] {
        let mut filter = Filter::default();
        filter.limit = limit;
        assert_eq!(listed(harness, filter.clone()).await, expected(&records, &filter), "pages of {limit}");
    }
}

async fn listing_follows_each_filter(harness: &impl SearchHarness) {
    const ROUTE: &str = "POST /\"a%\"";
    let now = now(harness).await;
    let ago = |seconds| now - Duration::from_secs(seconds);
    let with_journal = |name, route: &str, result: &str| {
        let (route, result) = (route.replace('"', "\\\""), result.replace('"', "\\\""));
        let data = format!(r#"{{"v":2,"route":"{route}","effects":[{{"name":"a","result":"{result}"}}]}}"#);
        let point = RecoveryPoint::long(1, "a", data).expect("valid");
        Record { checkpoint: 1, point: Some(point), ..completed(key("b", name), ago(2)) }
    };
    let other = Fingerprint::of("y").finish().current();
    let records = [
        Record { request: StoredRequest::new(ROUTE, "").ok(), ..running(key("a", "running"), ago(1)) },
        running(key("b", "stuck"), now - 2 * LEASE),
        with_journal("short", ROUTE, ""),
        with_journal("long", ROUTE, &"x".repeat(RecoveryPoint::MAX_DATA)),
        with_journal("quotes the route", "POST /b", ROUTE),
        Record { state: State::Failed { ended_at: now }, ..running(key("a", "failed"), ago(3)) },
        Record { fingerprint: other, ..completed(key("a", "other"), ago(4)) },
    ];
    add(harness, &records).await;
    let changes: [(usize, Change<'_>); 9] = [
        (2, &|it| it.state = Some("in_progress")),
        (4, &|it| it.state = Some("completed")),
        (1, &|it| it.state = Some("failed")),
        (3, &|it| it.route = Some(ROUTE.to_owned())),
        (3, &|it| it.scope = Scope::new("a").ok()),
        (1, &|it| (it.scope, it.state) = (Scope::new("b").ok(), Some("in_progress"))),
        (1, &|it| it.fingerprint = Some(other)),
        (4, &|it| it.since = ago(2)),
        (3, &|it| it.before = Filter::at(ago(2))),
    ];
    for (count, change) in changes {
        let mut filter = Filter::default();
        filter.limit = 2;
        change(&mut filter);
        let found = listed(harness, filter.clone()).await;
        assert_eq!((found.len(), found), (count, expected(&records, &filter)), "{filter:?}");
    }
}

async fn listing_shows_the_new_operation_of_a_key(harness: &impl SearchHarness) {
    let (store, now) = (harness.search_store(), now(harness).await);
    let between = completed(key("a", "between"), now - LEASE);
    add(harness, &[completed(key("a", "again"), now - 3 * RETENTION), between.clone()]).await;
    drop(store.claim(&request(key("a", "again"))).await.expect("a claim"));
    drop(store.cancel_key(&key("a", "cancelled"), RETENTION).await.expect("a cancel"));
    let again = store.find(&key("a", "again")).await.expect("a read").expect("a record");
    assert_eq!(listed(harness, Filter::default()).await, [again.operation, between.operation]);
}

async fn listing_counts_times_and_states(harness: &impl SearchHarness) {
    let (store, now) = (harness.search_store(), now(harness).await);
    let ago = |seconds| now - Duration::from_secs(seconds);
    let records = [
        completed(key("a", "1"), ago(1)),
        Record { state: State::Failed { ended_at: now }, ..running(key("a", "2"), ago(2)) },
        completed(key("a", "3"), ago(3)),
        running(key("a", "4"), ago(4)),
        running(key("a", "stuck"), now - 2 * LEASE),
    ];
    add(harness, &records).await;
    drop(store.cancel_key(&key("a", "cancelled"), RETENTION).await.expect("a cancel"));
    assert_eq!(store.count_begun(ago(3)..ago(1)).await.expect("a count"), 2);
    for (newest, expected) in [(2, (1, 1, 1, 2)), (9, (1, 2, 1, 5))] {
        let it = store.count_states(newest).await.expect("counts");
        assert_eq!((it.running, it.completed, it.failed, it.newest), expected);
    }
}

async fn listing_finds_the_messages_of_an_operation(harness: &impl SearchHarness) {
    let (store, now, operation) = (harness.search_store(), now(harness).await, OperationId::random());
    let message = |number: u8| {
        let mut it = StoredMessage::default();
        (it.id, it.position) = (format!("{number:032}").parse().expect("an id"), number.into());
        it.operation = Some(if number == 4 { OperationId::random() } else { operation });
        (it.topic, it.content_type) = (format!("topic{number}"), "text/plain".to_owned());
        (it.payload, it.created_at, it.due_at) = ("secret".into(), now, now);
        (it.published_at, it.expires_at) = (number == 1).then_some((now, now + RETENTION)).unzip();
        (it.dead_at, it.error) = (number == 2).then_some((now, "refused".to_owned())).unzip();
        Row::Message(it.into())
    };
    store.import_rows(&[1, 2, 3, 4].map(message)).await.expect("an import");
    let found = store.messages_of(operation).await.expect("a read");
    let states: Vec<_> = found.iter().map(|it| (&*it.topic, it.published_at, it.error.as_deref())).collect();
    assert_eq!(
        states,
        [("topic1", Some(now), None), ("topic2", None, Some("refused")), ("topic3", None, None)]
    );
    assert!(found.iter().all(|it| it.payload.is_empty()), "no payload is read");
}
