//! Made-up trouble, to try the tool without a database.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    BoxError, Effect, Engine, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse,
    admin::{Admin, LoggedDecision, Wanted},
    engine::{Completed, EffectName},
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId},
    store::{Record, StoredRequest},
};
use idem_memory::{ManualClock, MemoryStore};
use tokio::time::Instant;
use uuid::Uuid;

use crate::ConsoleStore;

/// A store in memory with made-up trouble: charges in doubt, abandoned requests, and dead letters.
#[derive(Clone, Debug)]
pub struct Demo {
    store: MemoryStore,
    clock: ManualClock,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    ids: Vec<KeyId>,
    letters: Mutex<Vec<DeadLetter>>,
    /// When the clock was moved last.
    moved_at: Mutex<Instant>,
}

/// How long ago the trouble began.
const HAPPENED: Duration = Duration::from_mins(11);

/// An ended or interrupted operation of the demo.
#[derive(Clone, Copy)]
enum Story {
    Paid,
    /// The process died while it called the provider.
    Lost,
    /// As before, and nothing was recorded by name.
    LostHandler,
    /// The process died after the reservation.
    Abandoned,
    /// As before, and the route no longer accepts the request.
    Blocked,
}

const STORIES: [(&str, &str, &str, Story); 9] = [
    ("POST /charges", "order-1041", r#"{"order":1041}"#, Story::Lost),
    ("POST /charges", "order-1042", r#"{"order":1042}"#, Story::Lost),
    ("POST /payouts", "payout-7", r#"{"payout":7}"#, Story::LostHandler),
    ("POST /charges", "order-1043", r#"{"order":1043}"#, Story::Abandoned),
    ("POST /charges", "order-1044", r#"{"order":1044}"#, Story::Blocked),
    ("POST /charges", "order-1001", r#"{"order":1001}"#, Story::Paid),
    // The client generated a new key for the same order.
    ("POST /charges", "order-1001-again", r#"{"order":1001}"#, Story::Paid),
    ("POST /charges", "order-1002", r#"{"order":1002}"#, Story::Paid),
    ("POST /charges", "order-1003", r#"{"order":1003}"#, Story::Paid),
];

impl Demo {
    /// Makes the trouble.
    ///
    /// # Errors
    /// None that a user can cause.
    pub async fn start() -> Result<Self, BoxError> {
        let clock = ManualClock::new();
        #[expect(clippy::disallowed_methods, reason = "the demo shows the time of day")]
        clock.advance(SystemTime::now().duration_since(clock.now())?.saturating_sub(HAPPENED));
        let store = MemoryStore::with_clock(clock.clone());
        let engine = Engine::new(store.clone());
        let policy = Policy::default();
        let mut ids = Vec::new();
        for ((route, key, body, story), invoice) in STORIES.into_iter().zip(501..) {
            let id = KeyId::new(Scope::new("acct_7")?, key.parse()?);
            let same = Fingerprint::of(route).body(body.as_bytes()).finish();
            let request = StoredRequest::new(route, body)?;
            let work = async move |op: Operation| tell(op, story, invoice).await;
            // Lost and abandoned operations end with an error here.
            drop(
                engine
                    .prepare(id.clone(), same, &policy)
                    .route(route.to_owned())
                    .store_request(request)
                    .run(work)
                    .await,
            );
            ids.push(id);
        }
        clock.advance(HAPPENED);
        let letter = |number: u32, topic: &str, error: String| DeadLetter {
            id: MessageId::from(Uuid::from_u128(u128::from(number))),
            topic: topic.to_owned(),
            operation: None,
            tries: 20,
            error,
            dead_for: Duration::from_hours(9) + Duration::from_mins(u64::from(number)),
        };
        let refused = (1..=104).map(|number| {
            let topic = if number % 7 == 0 { "order.refunded" } else { "order.charged" };
            letter(number, topic, format!("connection refused: 10.0.0.{}:4222", number % 3))
        });
        let large = (201..=203).map(|number| {
            letter(number, "order.charged", format!("message too large: {} bytes", 1_048_576 + number))
        });
        let letters = Mutex::new(refused.chain(large).collect());
        let shared = Shared { ids, letters, moved_at: Mutex::new(Instant::now()) };
        Ok(Self { store, clock, shared: Arc::new(shared) })
    }

    /// Lets the clock of the store follow the time of day.
    fn now(&self) -> SystemTime {
        let mut moved_at = self.shared.moved_at.lock().unwrap_or_else(PoisonError::into_inner);
        self.clock.advance(moved_at.elapsed());
        *moved_at = Instant::now();
        self.clock.now()
    }

    fn letters(&self) -> MutexGuard<'_, Vec<DeadLetter>> {
        self.shared.letters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, ids: &[MessageId]) -> u64 {
        let mut letters = self.letters();
        let before = letters.len();
        letters.retain(|letter| !ids.contains(&letter.id));
        (before - letters.len()) as u64
    }
}

async fn tell(mut op: Operation, story: Story, invoice: u32) -> Result<Completed, BoxError> {
    if matches!(story, Story::LostHandler) {
        op.at_most_once().await?;
        return Err("the process dies".into());
    }
    let reserved = async |_| Ok(serde_json::json!({ "reservation": 1 }));
    let _: serde_json::Value = op.effect("reserve", Effect::repeatable(), reserved).await?;
    let charge = match story {
        Story::Abandoned | Story::LostHandler => return Err("the process dies".into()),
        Story::Blocked => {
            op.block("an extractor answered 422 after an earlier run had begun effects").await;
            return Err("the request is refused".into());
        }
        Story::Paid => {
            op.effect("charge", Effect::at_most_once(), async |_| Ok("ch_3QK1".to_owned())).await?
        }
        Story::Lost => {
            let name = EffectName::from("charge").reference(format!("invoice {invoice}, 25 EUR"));
            op.effect(name, Effect::at_most_once(), async |_| {
                Err(io::Error::other("the call timed out").into())
            })
            .await?
        }
    };
    let charge: String = charge;
    Ok(op.complete(StoredResponse::json(201, &charge)?).await?)
}

#[async_trait]
impl ConsoleStore for Demo {
    fn records(&self) -> &dyn Admin {
        self.now();
        &self.store
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        Ok(("the demo".to_owned(), self.now()))
    }

    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        let mut found = Vec::new();
        for id in &self.shared.ids {
            found.extend(self.store.find(id).await?);
        }
        found.retain(|record| wanted.matches(record));
        Ok(found)
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        let mut decisions = Vec::new();
        for id in &self.shared.ids {
            decisions
                .extend(self.store.decisions(id).await?.into_iter().map(|decision| (id.clone(), decision)));
        }
        decisions.sort_by_key(|(_, decision)| std::cmp::Reverse(decision.at));
        Ok(decisions)
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        Ok(Depth { waiting: 4, dead: self.letters().len() as u64, oldest: Duration::from_secs(1) })
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        Ok(self.letters().iter().take(limit as usize).cloned().collect())
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.take(ids))
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.take(ids))
    }
}
