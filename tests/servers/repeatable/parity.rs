//! The wrapper is never worse than no idem: an application's clients get the same responses, and it ends with the
//! same books.

use std::sync::{Arc, atomic::Ordering::SeqCst};

use idem::{Engine, KeyId, Scope, fingerprint::Fingerprints, store::ClaimRequest};

use crate::{
    application::{Shop, start},
    keys::{DAY, Keys, LEASE},
    server::{FRONTS, Front},
};

/// What follows the first request. Each request has the same key.
#[derive(Clone, Copy)]
enum Then {
    Retry,
    RetryReadOnly,
    Follow,
    /// The lease ends while the first handler runs, and another process takes the key and dies. A retry follows.
    Overtake,
}
use Then::{Follow, Overtake, Retry, RetryReadOnly};

/// The path, what follows, and the story without idem.
const INPUTS: [(&str, Then, &str); 13] = [
    ("/plain", Retry, "201 paid, 201 paid: charge, row of acme"),
    ("/timeout", Retry, "408, 201 paid: charge, row of acme"),
    ("/refused", Retry, "500, 201 paid: charge, row of acme"),
    ("/held", Overtake, "201 paid, 201 paid: charge, row of acme"),
    ("/extension", Retry, "402, 402: "),
    ("/password", Retry, "303 confirm your password, 201 paid: charge, row of acme"),
    ("/broken", Retry, "201 broken, 201 paid: charge, row of acme"),
    ("/stream", Retry, "201 line 1, 201 line 1: charge, row of acme"),
    ("/token", Retry, "201 token 1, 201 token 2: charge, row of acme"),
    ("/large", Retry, "201 paid, 201 paid: charge, row of acme"),
    ("/gift", RetryReadOnly, "201 paid, 403: charge, row of acme"),
    ("/307", Follow, "307 moved, 201 paid: charge, row of acme"),
    ("/308", Follow, "308 moved, 201 paid: charge, row of acme"),
];

/// Returns the story with idem where it differs. The guide names each of these.
fn exception(front: Front, path: &str) -> Option<&'static str> {
    match (front, path) {
        (_, "/refused") => Some("500, 201 paid: charge"),
        (_, "/307") => Some("307 moved, 422 mismatch: "),
        (Front::Actix, "/extension") => Some("402, 200: "),
        // A layer sees no extractors.
        (Front::Layer, "/gift") => Some("201 paid, 201 paid: charge, row of acme"),
        _ => None,
    }
}

async fn take_over(keys: &Keys) {
    keys.end_leases().await;
    let id = KeyId::new(Scope::new("ann").unwrap(), "k".parse().unwrap());
    if let Some(record) = keys.store.find(&id).await.unwrap() {
        let request = ClaimRequest::new(id, Fingerprints::new(record.fingerprint), LEASE, DAY).unwrap();
        let _claim = keys.store.claim(&request).await.unwrap();
    }
}

/// Returns the responses and the books, and the number of runs.
async fn story(front: Front, has_idem: bool, path: &'static str, then: Then) -> (String, usize) {
    let (keys, shop) = (Keys::on_memory().await, Arc::<Shop>::default());
    let engine = has_idem.then(|| Engine::new(Arc::clone(&keys.store)));
    let send = start(front, engine, Arc::clone(&shop)).await;
    let (first, ()) = tokio::join!(send(path, "owner"), async {
        if let Overtake = then {
            shop.held.notified().await;
            take_over(&keys).await;
            shop.released.notify_one();
        }
    });
    shop.released.notify_one();
    let second = match then {
        Retry => send(path, "owner").await,
        RetryReadOnly => send(path, "read-only").await,
        Follow => send("/plain", "owner").await,
        Overtake => {
            keys.end_leases().await;
            send(path, "owner").await
        }
    };
    let books: Vec<_> = shop.books.lock().unwrap().iter().cloned().collect();
    (format!("{first}, {second}: {}", books.join(", ")), shop.runs.load(SeqCst))
}

#[test]
fn each_input_ends_as_it_does_without_idem() {
    actix_web::rt::System::new().block_on(async {
        let mut differences = Vec::new();
        for front in FRONTS {
            for (path, then, without) in INPUTS {
                assert_eq!(story(front, false, path, then).await.0, without, "{front:?} {path}");
                let (with, _) = story(front, true, path, then).await;
                if with != exception(front, path).unwrap_or(without) {
                    differences.push(format!("{front:?} {path}: {with}"));
                }
            }
            assert_eq!(story(front, true, "/plain", Retry).await.1, 1, "a plain success is replayed");
        }
        assert!(differences.is_empty(), "{differences:#?}");
    });
}
