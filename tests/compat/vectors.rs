//! Hashes and encodings of fixed inputs. Those that only a whole operation shows are in `history.rs`.

use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

use axum::{Router, body::Body, routing::any};
use http::{HeaderName, Request};
use idem::{
    Engine, Fingerprint, Idempotency, KeyId, KeyStore as _, MemoryStore, Operation, Policy, Scope,
    StoredResponse,
    admin::Admin as _,
    client::{Host, journal::Entry},
    fingerprint::Fingerprints,
    redis_cache::{Hints, NegativeCache},
    store::{ClaimRequest, Key},
};
use idem_test_support::Redis;
use redis::AsyncTypedCommands as _;
use sha2::{Digest as _, Sha256};
use tower::ServiceExt as _;
use uuid::Uuid;

use crate::{
    client::draft,
    release::{Snapshot, repository},
    shop::id,
};

const MULTIPART: &str = "--xyz\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n--xyz--\r\n";
const JSON: &str =
    r#"{ "b": [1.0, 1e2, -0, null, true], "a": {"é": "\u00e9\n", "A": 12345678901234567890} }"#;
const BODIES: [(&str, &str, &str); 7] = [
    ("json", "application/json", JSON),
    ("json suffix", "application/vnd.api+json; charset=utf-8", JSON),
    ("malformed json", "application/json", "{ a"),
    ("form", "application/x-www-form-urlencoded", "b=2&a=x+y&a=%41"),
    ("multipart", "multipart/form-data; boundary=xyz", MULTIPART),
    ("text", "text/plain", "a book"),
    ("empty", "", ""),
];

#[tokio::test]
async fn hashes_encodings_and_released_migrations_are_unchanged() {
    let mut seen = Snapshot::default();
    keys(&mut seen);
    problems(&mut seen);
    fingerprints(&mut seen).await;
    client_entry(&mut seen);
    hint(&mut seen).await;
    for (name, folder) in [("migration", "idem-postgres"), ("sqlite migration", "idem-sqlite")] {
        for file in fs::read_dir(repository().join(folder).join("migrations")).unwrap().map(Result::unwrap) {
            if file.path().is_file() {
                let digest = Sha256::digest(fs::read(file.path()).unwrap());
                seen.add(format!("{name} {}", file.file_name().display()), hex(&digest));
            }
        }
    }
    seen.compare_with_shared("vectors.txt");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

fn keys(seen: &mut Snapshot) {
    seen.add("key digest", Key::digest("order 7").as_str());
    for (name, scope) in
        [("text", Scope::new("a")), ("number", Scope::new(42)), ("pair", Scope::new(("é/\"", 7)))]
    {
        let id = KeyId::new(scope.unwrap(), "b".parse().unwrap());
        seen.add(format!("scope and record name, {name}"), format!("{} {}", id.scope().as_str(), id.name()));
    }
}

type Rule = fn(Idempotency) -> Idempotency;

/// The rules of HTTP. Each comes with the digest of the form that releases up to 0.1.11 have stored under it.
const RULES: [(&str, Rule, &str); 4] = [
    ("default", |idem| idem, "01a2c6553d1e68de4989064f0b5ec76cc5acf8a85a261741bbfbedade3dd9e786e"),
    (
        "pepper",
        |idem| idem.pepper("0123456789abcdef0123456789abcdef"),
        "0129b30308475bb30890bae402448b84efd5836a369604ae70d2518228d907e22e",
    ),
    (
        "ignored query",
        |idem| idem.ignore_query(["trace"]),
        "0115cf98c9862a47a8f4715b9cefbaa3c6db7965b469e3fdf7d82eaa3182d54a05",
    ),
    (
        "header",
        |idem| idem.fingerprint_header(HeaderName::from_static("account")),
        "0107fe7427b8ad1fb480c67ccc3721c761525890e6ea8eaa6244154f21448e4d71",
    ),
];

fn built(content_type: &str, body: &str) -> Fingerprints {
    let builder = Fingerprint::of("job").field("a", "1").query("b=2&a=1");
    builder.content(Some(content_type), body.as_bytes()).finish()
}

fn request(content_type: &str, body: &'static str) -> Request<Body> {
    let mut request = Request::patch("/v1/orders/a%20b?b=2&trace=9&a=%41")
        .header("idempotency-key", "\"k\"")
        .header("account", "one")
        .header("account", "two");
    if !content_type.is_empty() {
        request = request.header("content-type", content_type);
    }
    request.body(Body::from(body)).unwrap()
}

fn wrapper(store: &MemoryStore) -> Idempotency {
    Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok())
}

fn router(idem: &Idempotency) -> Router {
    Router::new().nest("/v1", Router::new().route("/orders/{id}", any(idem.at_most_once(async || "done"))))
}

async fn stored_digest(store: &MemoryStore) -> String {
    hex(&store.find(&id("k")).await.unwrap().unwrap().fingerprint.to_bytes())
}

async fn fingerprints(seen: &mut Snapshot) {
    for (name, content_type, body) in BODIES {
        seen.add(format!("fingerprint, {name}"), hex(&built(content_type, body).current().to_bytes()));
        for (rule, apply, _) in RULES {
            let store = MemoryStore::new();
            router(&apply(wrapper(&store))).oneshot(request(content_type, body)).await.unwrap();
            seen.add(format!("http fingerprint, {rule}, {name}"), stored_digest(&store).await);
        }
    }
    let store = MemoryStore::new();
    let layer = wrapper(&store).layer().whole_path(|_| Some("/hidden/v1/orders/a%20b"));
    let layered = Router::new().fallback(async || "done").layer(layer);
    layered.oneshot(request("text/plain", "a book")).await.unwrap();
    seen.add("http fingerprint, version 2", stored_digest(&store).await);
}

#[tokio::test]
async fn the_older_digest_of_a_form_still_matches() {
    let digest = |text: &str| {
        Fingerprint::from_bytes(std::array::from_fn(|at| {
            u8::from_str_radix(&text[2 * at..][..2], 16).unwrap()
        }))
    };
    let (_, content_type, body) = BODIES.into_iter().find(|(name, ..)| *name == "form").unwrap();
    let older = digest("018608bd27b8c8547fb1c32f0eed63bce3f32a80f7cf024aca01d1125475e21a60");
    assert!(built(content_type, body).accepts(older));
    for (rule, apply, older) in RULES {
        let store = MemoryStore::new();
        let work = async |op: Operation| op.complete(StoredResponse::new(202, "older")?).await;
        let _executed = Engine::new(store.clone())
            .run(id("k"), Fingerprints::new(digest(older)), &Policy::default(), work)
            .await
            .unwrap();
        let replay = router(&apply(wrapper(&store))).oneshot(request(content_type, body)).await.unwrap();
        assert_eq!(replay.status(), 202, "{rule}");
    }
}

/// Records are recognised by these bytes.
fn problems(seen: &mut Snapshot) {
    for (name, problem) in [
        ("cancelled", StoredResponse::cancelled()),
        ("expired", StoredResponse::expired()),
        ("expired unfinished", StoredResponse::expired_unfinished()),
        ("not kept", StoredResponse::not_kept(201)),
    ] {
        let (headers, body) = (problem.headers(), str::from_utf8(problem.body()).unwrap());
        seen.add(format!("stored problem, {name}"), format!("{} {headers:?} {body}", problem.status()));
    }
}

fn client_entry(seen: &mut Snapshot) {
    let at = |millis| UNIX_EPOCH + Duration::from_millis(millis);
    let new = Entry::new("order 7", "k".parse().unwrap(), draft("order"), &Host::idem(), at(1001));
    let mut full = new.answered(at(3003), StoredResponse::json(201, "done").unwrap());
    full.progress.attempts = 5;
    full.progress.first_sent_at = Some(at(2002));
    full.progress.first_sent_up = Some((Uuid::from_bytes([6; 16]), 7));
    full.progress.busy_until = at(4004);
    full.progress.attempt_id = Uuid::from_bytes([8; 16]);
    full.progress.is_unmarked = true;
    let mut of_account = new.clone();
    of_account.account = Some("42".to_owned());
    for (name, entry) in [("new", new), ("every field", full), ("with an account", of_account)] {
        seen.add(format!("client entry, {name}"), hex(&entry.encode()));
        assert_eq!(Entry::decode(&entry.encode()).unwrap(), entry);
    }
}

async fn hint(seen: &mut Snapshot) {
    let (server, store, lease) = (Redis::own().await, MemoryStore::new(), Duration::from_mins(1));
    let hints = Hints::open(&server.url()).unwrap().call_timeout(Duration::from_secs(1)).unwrap();
    hints.connect().await.unwrap();
    let cache = NegativeCache::new(store.clone(), hints);
    let request = ClaimRequest::new(id("k"), Fingerprint::of("job").finish(), lease, lease).unwrap();
    let _running = cache.claim(&request).await.unwrap();
    let client = redis::Client::open(server.url()).unwrap();
    let patient = redis::AsyncConnectionConfig::new().set_response_timeout(None).set_connection_timeout(None);
    let mut redis = client.get_multiplexed_async_connection_with_config(&patient).await.unwrap();
    let written = async {
        loop {
            match redis.keys("*").await.unwrap().pop() {
                Some(name) => break name,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let name = tokio::time::timeout(lease, written).await.unwrap();
    let value = redis.get(&name).await.unwrap().unwrap();
    let operation = store.find(&id("k")).await.unwrap().unwrap().operation;
    let (value, time) = value.split_at(value.len() - 13);
    time.parse::<u64>().unwrap();
    let value = value
        .replace(&hex(&operation.to_bytes()), "<operation>")
        .replace(&hex(&request.attempt.to_bytes()), "<attempt>");
    seen.add("redis hint", format!("{name} {value}<time>"));
}
