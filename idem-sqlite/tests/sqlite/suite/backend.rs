//! A store that is chosen at run time has every trait of stores.

use std::sync::Arc;

use idem_conformance::outbox::OutboxHarness as _;
use idem_core::{
    Engine, JobName,
    admin::{JobFilter, Search},
    outbox::Relay,
    service::{Backend, Service},
};

use crate::rig::Rig;

const PAYOUT: JobName<u32, ()> = JobName::new("payout");

async fn queued(store: impl Search) -> usize {
    store.list_jobs(&JobFilter::default()).await.unwrap().messages.len()
}

#[tokio::test]
async fn a_service_a_relay_and_a_search_take_a_trait_object() {
    let rig = Rig::new().await;
    let store: Arc<dyn Backend> = Arc::new(rig.store.clone());
    let mut service = Service::new(&Engine::new(Arc::clone(&store)), &store, ());
    service.job(PAYOUT, async |_, (), _| Ok(()));
    let running = service.without_relay().start();
    rig.harness.add(vec![PAYOUT.message(1, 1).unwrap()], true).await;

    assert_eq!(queued(Arc::clone(&store)).await, 1);
    let relay = Relay::without_publisher(Arc::clone(&store)).job(running.job(PAYOUT));
    assert_eq!(relay.pass().await.unwrap().published, 1);
    assert_eq!(queued(store as Arc<dyn Search>).await, 0);
}
