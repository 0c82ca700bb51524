//! A failed record means to the operator what its status means to the client.

use std::time::Duration;

use idem_console::ConsoleStore as _;
use idem_core::{
    Fingerprint, KeyId, Policy, Scope,
    store::{ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat},
};

use super::*;

#[tokio::test]
async fn only_a_key_that_any_request_may_use_is_called_free() {
    let demo = Demo::start().await.expect("a demo");
    let (store, desk) = (demo.records(), Desk::new(demo.clone()));
    let mut case =
        desk.find_one(charge(&desk).await.0.trim_start_matches("/operation/")).await.expect("there");
    for (key, called, retention, words, next) in [
        ("freed-1", false, Duration::ZERO, "free", "begins a new operation"),
        ("refused-1", false, Policy::RETENTION, "not done", "gets 422"),
        ("timed-out-1", true, Policy::RETENTION, "in need of a retry", "cannot be cancelled"),
    ] {
        let id = KeyId::new(Scope::new("a").expect("valid"), key.parse().expect("valid"));
        let request = ClaimRequest::new(id, Fingerprint::of(key).finish(), Policy::LEASE, Policy::RETENTION);
        let Ok(ClaimOutcome::Claimed(claim)) = store.claim(&request.expect("valid")).await else { panic!() };
        let journal = format!(r#"{{"v":1,"effects":[{{"name":"idem:notes {{\"called\":{called}}}"}}]}}"#);
        let point = RecoveryPoint::new(1, "settled", journal).expect("valid");
        store.checkpoint(&claim, &point, Repeat::Always).await.expect("the owner");
        store.release(&claim, retention).await.expect("the owner");

        case.record = store.find(claim.id()).await.expect("memory").expect("a record");
        case.now = demo.place().await.expect("memory").1;
        assert_eq!(case.words(), words);
        assert!(case.next_request().contains(next), "{}", case.next_request());
        assert_eq!(case.next_request().contains("nothing was done"), words == "not done");
    }
}
