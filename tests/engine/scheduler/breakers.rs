//! The number by which a store, such as Postgres, gives each handler a circuit breaker of its own.

use std::{
    assert_matches,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use idem::{
    Engine, Job, MemoryStore,
    admin::Admin,
    error::StoreError,
    outbox::Relay,
    store::{ClaimOutcome, ClaimRequest},
};
use idem_test_helpers::{Hook, Hooked};
use idem_test_kit::name_of;

use crate::fixture::Fixture;

#[derive(Debug)]
struct NotesHandlers(MemoryStore, Arc<Mutex<Vec<u64>>>);

#[async_trait]
impl Hook for NotesHandlers {
    fn store(&self) -> &dyn Admin {
        &self.0
    }

    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        self.1.lock().unwrap().push(request.handler);
        self.store().claim(request).await
    }
}

#[tokio::test(start_paused = true)]
async fn queued_jobs_with_one_name_and_different_inputs_are_different_handlers() {
    let fixture = Fixture::new();
    let handlers = Arc::default();
    let engine = Engine::new(Hooked(NotesHandlers(fixture.keys.clone(), Arc::clone(&handlers))));
    let of_numbers = Job::new(&engine, "payout", async |_, _: u32| Ok(()));
    let of_texts = Job::new(&engine, "payout", async |_, _: String| Ok(()));
    let relay = || Relay::without_publisher(fixture.outbox.clone());

    for key in [1, 2] {
        fixture.outbox.add(name_of(&of_numbers).message(key, 500).unwrap()).unwrap();
        relay().job(&of_numbers).pass().await.unwrap();
    }
    fixture.outbox.add(name_of(&of_texts).message(3, "500".to_owned()).unwrap()).unwrap();
    relay().job(&of_texts).pass().await.unwrap();

    let handlers = handlers.lock().unwrap();
    assert_matches!(handlers[..], [first, second, third] if first == second && second != third, "{handlers:?}");
}
