//! The suites name each defect that is planted in a SQLite store.

use std::{
    mem::take,
    sync::{Arc, Mutex},
    time::Duration,
};

use idem_conformance::{
    Harness, async_trait,
    inbox::{self, InboxHarness},
    outbox::{self, OutboxHarness},
};
use idem_core::{
    Error,
    admin::Admin,
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, Cursor, DeadLetter, Depth, FailedMessage, OutboxStore},
};
use idem_sqlite::{Message, MessageId, SqliteStore};
use idem_test_helpers::{panics::message, rounds};
use uuid::Uuid;

use super::Sqlite;
use Defect::{
    Added, Changed, FailsWithoutToken, Inbox, KeepsItsExpiry, PassesThePaused, Record, RetriesThePublished,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    /// An assignment to each new message.
    Added(&'static str),
    /// An assignment to a message after each change that meets a condition.
    Changed(&'static str, &'static str),
    /// The expressions that the inbox takes for its key.
    Inbox(&'static str),
    /// An assignment to a record after each write.
    Record(&'static str),
    FailsWithoutToken,
    /// A paused message is left out, but not those behind it.
    PassesThePaused,
    /// A message that is emitted again is still deleted at the end of its `keep`.
    KeepsItsExpiry,
    RetriesThePublished,
}

const EXPIRE: &str = "; CREATE TRIGGER expire AFTER UPDATE ON idempotency_key_outbox
    BEGIN DELETE FROM idempotency_key_outbox WHERE expires_at < unixepoch() * 1000000; END";

const LARGEST: &str = "outbox_keeps_the_largest_message";

/// Each defect, with its case and words of the message.
const DEFECTS: &[(Defect, &str, &str)] = &[
    (Added("payload = coalesce(substr(payload, 1, 65535), x'')"), LARGEST, "the payload of"),
    (Added("headers = substr(headers, 1, 65535)"), LARGEST, "its headers do not decode"),
    (Added("topic = substr(topic, 1, 191)"), LARGEST, "the topic is cut"),
    (Added("content_type = substr(content_type, 1, 100)"), LARGEST, "the content type is cut"),
    (Added("order_key = rtrim(order_key)"), "outbox_compares_bytes", r#"the order key "a ""#),
    (Added("order_key = lower(order_key)"), "outbox_compares_bytes", r#"the order key "A""#),
    (Changed("error = substr(error, 1, 255)", "true"), "outbox_keeps_the_longest_error", "the error is cut"),
    (Changed("tries = old.tries", "old.dead_at"), "outbox_resets_the_tries", "the tries"),
    (
        Changed("due_at = created_at", "error NOTNULL AND token ISNULL"),
        "outbox_waits_for_the_backoff",
        "during the backoff",
    ),
    (KeepsItsExpiry, "outbox_sweep_leaves_the_unpublished", "lost that is emitted again"),
    (FailsWithoutToken, "outbox_fences_a_late_failure", "ignores the token"),
    (PassesThePaused, "outbox_paused_topic_stops_its_key", "before the paused one"),
    (RetriesThePublished, "outbox_changes_only_named_messages", "none was dead"),
    (Inbox("lower(consumer), event"), "inbox_compares_bytes", r#"the consumer "A" (1 bytes) is lost"#),
    (Inbox("consumer, rtrim(event)"), "inbox_compares_bytes", r#"the event "a ""#),
    (Inbox("consumer, substr(event, 1, 191)"), "inbox_compares_bytes", "(255 bytes) for the consumer"),
    (Inbox("consumer || ':' || event"), "inbox_compares_bytes", r#"the event ":c""#),
    (
        Record("response_body = substr(response_body, 1, 65535)"),
        "replay_takes_a_large_body",
        "body_bytes: 65535",
    ),
    (Record("scope = substr(scope, 1, 255)"), "claim_takes_the_longest_names", "(1024 bytes)"),
    (
        Record("scope = replace(scope, '\u{1f4b6}', '?')"),
        "claim_takes_the_longest_names",
        r#"the scope "\u{1f4b6}"#,
    ),
    (
        Record("expires_at = min(expires_at, 2147483647000000)"),
        "lease_takes_the_shortest_and_the_longest",
        "expires_at is",
    ),
];

tokio::task_local! {
    static DEFECT: Defect;
}

async fn failure(defect: Defect, case: &'static str) -> Option<String> {
    let run = DEFECT.scope(defect, async move {
        if matches!(defect, Inbox(_)) {
            inbox::run_case::<Faulty>(case).await;
        } else if matches!(defect, Record(_)) {
            idem_conformance::run_case::<Faulty>(case).await;
        } else {
            outbox::run_case::<Faulty>(case).await;
        }
    });
    tokio::spawn(run).await.err().map(|failed| message(&*failed.into_panic()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_defect_is_named_by_its_case() {
    let mut unnamed = Vec::new();
    for &(defect, case, words) in DEFECTS {
        let why = failure(defect, case).await;
        if !why.as_ref().is_some_and(|why| why.contains(words)) {
            unnamed.push((defect, why));
        }
    }
    assert_eq!(unnamed, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_case_has_a_defect_that_only_it_rejects() {
    // This one takes longer than all others together.
    let left_out = rounds(Some("outbox_failing_topic_stops_no_other"), None);
    let (mut first_of_each, mut also) = (DEFECTS.to_vec(), Vec::new());
    first_of_each.dedup_by_key(|(_, case, _)| *case);
    for (defect, own, _) in first_of_each {
        let group = [outbox::CASES, inbox::CASES].into_iter().filter(|all| all.iter().any(|it| it.0 == own));
        for &(case, _) in group.flatten().filter(|it| it.0 != own && Some(it.0) != left_out) {
            also.extend(failure(defect, case).await.map(|_| (defect, case)));
        }
    }
    assert_eq!(also, []);
}

struct Faulty(Sqlite, Outbox);

#[async_trait]
impl Harness for Faulty {
    async fn start() -> Self {
        let (sqlite, defect) = (Sqlite::start().await, DEFECT.get());
        let trigger = |write, set, condition| {
            format!(
                "CREATE TRIGGER defect AFTER {write} ON idempotency_key_outbox
                 BEGIN UPDATE idempotency_key_outbox SET {set} WHERE seq = new.seq AND {condition}; END"
            )
        };
        let sql = match defect {
            Added(set) => trigger("INSERT", set, "true"),
            Changed(set, condition) => trigger("UPDATE", set, condition),
            KeepsItsExpiry => trigger("UPDATE", "expires_at = old.expires_at", "expires_at ISNULL") + EXPIRE,
            Record(set) => ["INSERT", "UPDATE"]
                .map(|write| {
                    format!(
                        "CREATE TRIGGER defect_{write} AFTER {write} ON idempotency_key
                 BEGIN UPDATE idempotency_key SET {set} WHERE id = new.id; END;"
                    )
                })
                .concat(),
            Inbox(key) => format!("CREATE UNIQUE INDEX defect ON idempotency_key_inbox ({key})"),
            FailsWithoutToken | PassesThePaused | RetriesThePublished => String::new(),
        };
        sqlite.rig.sql(&sql).await;
        let outbox = Outbox { store: sqlite.outbox_store(), defect, last_token: Arc::default() };
        Self(sqlite, outbox)
    }

    fn store(&self) -> Arc<dyn Admin> {
        self.0.store()
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.0.second().await
    }

    async fn elapse(&self, by: Duration) {
        self.0.elapse(by).await;
    }
}

#[async_trait]
impl InboxHarness for Faulty {
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error> {
        self.0.deliver(consumer, events, commits).await
    }
}

#[async_trait]
impl OutboxHarness for Faulty {
    type Store = Outbox;

    fn outbox_store(&self) -> Outbox {
        self.1.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        self.0.add(messages, commits).await
    }
}

#[derive(Clone, Debug)]
struct Outbox {
    store: SqliteStore,
    defect: Defect,
    last_token: Arc<Mutex<Uuid>>,
}

#[async_trait]
impl OutboxStore for Outbox {
    async fn claim_messages(
        &self,
        request: &BatchRequest,
        cursor: &mut Cursor,
    ) -> Result<Option<Vec<ClaimedMessage>>, StoreError> {
        *self.last_token.lock().unwrap() = request.token;
        let mut request = request.clone();
        let paused =
            if self.defect == PassesThePaused { take(&mut request.paused_topics) } else { Vec::new() };
        let mut batch = self.store.claim_messages(&request, cursor).await?;
        if let Some(batch) = &mut batch {
            batch.retain(|it| !paused.iter().any(|topic| topic == it.message().topic()));
        }
        Ok(batch)
    }

    async fn mark_published(
        &self,
        token: Uuid,
        ids: &[MessageId],
        keep: Duration,
    ) -> Result<u64, StoreError> {
        self.store.mark_published(token, ids, keep).await
    }

    async fn mark_failed(&self, token: Uuid, failed: &[FailedMessage]) -> Result<Vec<MessageId>, StoreError> {
        let token = if self.defect == FailsWithoutToken { *self.last_token.lock().unwrap() } else { token };
        self.store.mark_failed(token, failed).await
    }

    async fn release_messages(&self, token: Uuid, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.store.release_messages(token, ids).await
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        self.store.outbox_depth().await
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        self.store.dead_letters(limit).await
    }

    async fn emit_again(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.store.emit_again(ids).await
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        let dead = self.store.retry_dead_letters(ids).await?;
        if self.defect == RetriesThePublished {
            self.store.emit_again(ids).await?;
        }
        Ok(dead)
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.store.discard_dead_letters(ids).await
    }
}
