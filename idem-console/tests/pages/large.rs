//! The reads of pages and actions beside a million messages.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use axum::body::Bytes;
use idem_console::{
    __command::{JobAction, JobPlan},
    ConsoleStore,
};
use idem_core::{
    KeyId, StoredResponse,
    admin::{Admin, JobFilter, JobListing, LoggedDecision, Wanted, copy::StoredMessage},
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId},
    store::Record,
};
use idem_memory::MemoryStore;
use uuid::Uuid;

use super::*;

const MESSAGES: u32 = 1_000_000;
/// One in so many messages is a job, and the others are events.
const SPACING: u32 = 10;
const NOW: SystemTime = SystemTime::UNIX_EPOCH;

#[derive(Debug, Default)]
struct Reads {
    pages: usize,
    listed: usize,
    contents: usize,
    largest_read_of_contents: usize,
    /// The most messages that the reader has held at one time.
    most_held: usize,
}

/// A store that makes up its messages. All jobs are scheduled reminders, but the last is a capture with the
/// key of the first.
#[derive(Clone, Debug)]
struct Million {
    records: MemoryStore,
    reads: Arc<Mutex<Reads>>,
    /// Each message has a clone as its headers, so the count of references tells how many are in memory.
    headers: Arc<[u8]>,
}

impl Million {
    fn new() -> Self {
        let headers = StoredResponse::new(200, "").expect("a response").encode_headers();
        Self { records: MemoryStore::new(), reads: Arc::default(), headers: Arc::from(&*headers) }
    }

    fn console(&self) -> Router {
        let console = Console::new(Desk::new(self.clone()), |_| Some(Person::new("anna").decides(true)));
        Router::new().nest("/admin/idem", console.router())
    }

    fn reads(&self) -> MutexGuard<'_, Reads> {
        let mut reads = self.reads.lock().expect("no panic");
        reads.most_held = reads.most_held.max(Arc::strong_count(&self.headers));
        reads
    }

    fn message(&self, position: u32) -> StoredMessage {
        let (job, key) = if position == MESSAGES { ("capture", 1) } else { ("reminder", position / SPACING) };
        let mut message = StoredMessage::default();
        message.id = Uuid::from_u128(position.into());
        message.position = position.into();
        message.topic = format!("idem.job.{job}");
        "application/vnd.idem.job.v1+json".clone_into(&mut message.content_type);
        message.headers = Bytes::from_owner(Arc::clone(&self.headers));
        message.payload = format!(r#"{{"name":"{job}","key":"order-{key}","input":0}}"#).into();
        message.created_at = NOW + Duration::from_secs(position.into());
        message.due_at = message.created_at;
        message
    }
}

#[async_trait]
impl ConsoleStore for Million {
    fn records(&self) -> &dyn Admin {
        &self.records
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        Ok(("a million".to_owned(), NOW))
    }

    async fn search(&self, _: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        Ok(Vec::new())
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        Ok(Vec::new())
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        Ok(Depth { waiting: 100_000, dead: 0, oldest: Duration::ZERO })
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        let letter = |number: u32| DeadLetter {
            id: Uuid::from_u128((MESSAGES + number).into()).into(),
            topic: "order.paid".to_owned(),
            operation: None,
            tries: 20,
            error: "refused".to_owned(),
            dead_for: Duration::ZERO,
        };
        Ok((1..=limit).map(letter).collect())
    }

    async fn retry_dead_letters(&self, _: &[MessageId]) -> Result<u64, StoreError> {
        unreachable!("these tests write nothing")
    }

    async fn discard_dead_letters(&self, _: &[MessageId]) -> Result<u64, StoreError> {
        unreachable!("these tests write nothing")
    }

    async fn list_jobs(&self, filter: &JobFilter) -> Result<JobListing, StoreError> {
        let mut listing = JobListing::default();
        if !filter.is_dead {
            let after = u32::try_from(filter.after.1).unwrap_or(0);
            let end = MESSAGES.min(after + JobFilter::WINDOW);
            let jobs = (after / SPACING + 1..=end / SPACING).map(|job| self.message(job * SPACING));
            let wanted = jobs.filter(|job| filter.topic.as_ref().is_none_or(|topic| *topic == job.topic));
            listing.messages = wanted.take(filter.limit as usize).collect();
            let last = listing.messages.get(filter.limit as usize - 1).map(StoredMessage::place_in_list);
            listing.next = last.or((end < MESSAGES).then(|| self.message(end).place_in_list()));
        }
        let mut reads = self.reads();
        reads.pages += 1;
        reads.listed += listing.messages.len();
        Ok(listing)
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        let mut reads = self.reads();
        reads.contents += ids.len();
        reads.largest_read_of_contents = reads.largest_read_of_contents.max(ids.len());
        Ok(ids.iter().map(|id| self.message(id.as_u128().try_into().expect("a position"))).collect())
    }
}

#[tokio::test]
async fn an_action_by_key_reads_to_the_end_and_holds_few_messages() {
    let store = Million::new();
    let page = send(&store.console(), &[OWN], "/job/order-1", "action=cancel").await;
    assert!(page.text.contains("several jobs match"), "{page:?}");
    let reads = store.reads();
    assert!(reads.most_held < 4_000 && reads.largest_read_of_contents <= 100, "{reads:?}");
    assert!(reads.pages < 110 && reads.contents < 110_000, "{reads:?}");
}

#[tokio::test]
async fn an_action_with_a_name_holds_one_page_and_tells_its_progress() {
    let store = Million::new();
    let desk = Desk::new(store.clone());
    let mut told = Vec::new();
    let plan =
        JobPlan::for_one(&desk, JobAction::Cancel, "order-99999", Some("reminder"), |jobs| told.push(jobs));
    assert_eq!(plan.await.expect("a plan").jobs.len(), 1);
    assert_eq!((told.first(), told.last()), (Some(&1_000), Some(&99_999)));
    let reads = store.reads();
    assert!(reads.most_held < 1_100, "{reads:?}");
}

#[tokio::test]
async fn every_page_reads_a_bounded_part_and_says_so() {
    let store = Million::new();
    let app = store.console();
    for (path, form, words, most_pages, most_messages) in [
        ("", None, "at least 1,000", 1, 1_000),
        ("", None, "at least 100,000", 1, 1_000),
        ("/jobs", None, "lower bounds", 4, 4_000),
        ("/jobs?state=failing", None, "lower bounds", 4, 5_000),
        ("/jobs?name=capture", None, "Further jobs may match", 7, 3_000),
        ("/job/order-1", None, "Only the first queued jobs", 2, 3_001),
        ("/job/order-99999", None, "Only the first queued jobs", 2, 3_000),
        ("/find", Some("text=order-99999"), "Only the first queued jobs", 2, 3_000),
        ("/letters", None, "may be more dead letters", 0, 0),
    ] {
        let page = match form {
            Some(form) => {
                let address = send(&app, &[OWN], path, form).await.location;
                see(&app, "anna", address.trim_start_matches("/admin/idem")).await
            }
            None => see(&app, "anna", path).await,
        };
        assert!(page.text.contains(words), "{path}: {page:?}");
        let reads = mem::take(&mut *store.reads());
        assert!(
            reads.pages <= most_pages && reads.listed.max(reads.contents) <= most_messages,
            "{path}: {reads:?}"
        );
    }
}
