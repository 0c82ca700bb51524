//! An SDK that sends a call again by itself, as in the documentation of `Fault`.

use std::{
    assert_matches,
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{Router, body::Body, routing::post};
use http::{Request, StatusCode};
use idem::{admin::Admin as _, error::ErrorKind, prelude::*};
use tower::ServiceExt as _;

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

#[derive(Clone, Debug)]
enum Answer {
    Charged(String),
    Declined,
    Status(u16),
    NoConnection,
}

/// What the provider does with a request. Without a further mishap, it charges and responds.
#[derive(Clone)]
enum Mishap {
    ChargesAndTimesOut,
    DeclinesAndTimesOut,
    /// It does not look at the key.
    Refuses(Answer),
}

#[derive(Default)]
struct Provider {
    mishaps: VecDeque<Mishap>,
    by_key: BTreeMap<String, Answer>,
}

impl Provider {
    fn request(&mut self, key: &str) -> Answer {
        let mishap = self.mishaps.pop_front();
        let outcome = match mishap {
            Some(Mishap::Refuses(answer)) => return answer,
            Some(Mishap::DeclinesAndTimesOut) => Answer::Declined,
            Some(Mishap::ChargesAndTimesOut) | None => Answer::Charged(format!("ch_{key}")),
        };
        let stored = self.by_key.entry(key.to_owned()).or_insert(outcome).clone();
        if mishap.is_some() { Answer::Status(504) } else { stored }
    }

    /// The SDK repeats a request that has timed out, and shows only the last response.
    fn call(&mut self, key: &str) -> Answer {
        let answer = self.request(key);
        if matches!(answer, Answer::Status(504)) { self.request(key) } else { answer }
    }
}

/// Right if a call is one request.
fn usual(answer: Answer, key: &ProviderKey) -> Result<Option<String>, Fault> {
    match answer {
        Answer::Status(400) if !key.is_repeat() => Ok(None),
        Answer::Status(429) | Answer::NoConnection => Err(Fault::not_done("refused")),
        other @ (Answer::Charged(_) | Answer::Declined | Answer::Status(_)) => after_hidden_retries(other),
    }
}

fn after_hidden_retries(answer: Answer) -> Result<Option<String>, Fault> {
    match answer {
        Answer::Charged(id) => Ok(Some(id)),
        // The provider stores a decline under the key, so it holds for every request of this call.
        Answer::Declined => Ok(None),
        Answer::Status(status) => Err(Fault::unknown(format!("the last request got {status}"))),
        Answer::NoConnection => Err(Fault::unknown("the last request found no connection")),
    }
}

struct Shop {
    router: Router,
    store: MemoryStore,
    provider: Arc<Mutex<Provider>>,
}

impl Shop {
    /// Its handler falls back to a second call if the first has done nothing.
    fn with(mishaps: &[Mishap], follows_rule: bool) -> Self {
        let provider = Provider { mishaps: mishaps.iter().cloned().collect(), ..Provider::default() };
        let provider = Arc::new(Mutex::new(provider));
        let sdk = Arc::clone(&provider);
        let call = move |key: ProviderKey| {
            let answer = sdk.lock().unwrap().call(&key.hex());
            async move { if follows_rule { after_hidden_retries(answer) } else { usual(answer, &key) } }
        };
        let handler = async move |mut op: Operation| {
            let charge = match op.effect("charge", KEYED, call.clone()).await {
                Err(error) if error.kind() == ErrorKind::EffectNotDone => {
                    op.effect("fallback", KEYED, call).await
                }
                charged => charged,
            };
            Ok::<_, Problem>(charge?.map_or(StatusCode::PAYMENT_REQUIRED, |_| StatusCode::CREATED))
        };
        let store = MemoryStore::new();
        let idem =
            Idempotency::recommended(Engine::new(store.clone()), |_| Scope::new(7).ok()).store_requests();
        Self { router: Router::new().route("/", post(idem.resumable(handler))), store, provider }
    }

    async fn pay(&self, key: &str) -> u16 {
        let request = Request::post("/").header("idempotency-key", key).body(Body::empty()).unwrap();
        self.router.clone().oneshot(request).await.unwrap().status().as_u16()
    }

    fn charges(&self) -> usize {
        self.provider.lock().unwrap().by_key.values().filter(|it| matches!(it, Answer::Charged(_))).count()
    }
}

fn hidden(refusal: Answer) -> [Mishap; 2] {
    [Mishap::ChargesAndTimesOut, Mishap::Refuses(refusal)]
}

#[tokio::test]
async fn with_the_usual_classification_a_hidden_retry_charges_twice() {
    let shop = Shop::with(&hidden(Answer::Status(400)), false);
    assert_eq!([shop.pay("first card").await, shop.pay("second card").await], [402, 201]);
    assert_eq!(shop.charges(), 2);

    for refusal in [Answer::Status(429), Answer::NoConnection] {
        let shop = Shop::with(&hidden(refusal), false);
        assert_eq!((shop.pay("key").await, shop.charges()), (201, 2));
    }
}

#[tokio::test]
async fn if_every_call_counts_as_a_repeat_the_retry_gets_the_one_charge() {
    for refusal in [Answer::Status(400), Answer::Status(429), Answer::NoConnection] {
        let shop = Shop::with(&hidden(refusal), true);
        assert_eq!([shop.pay("key").await, shop.pay("key").await], [503, 201]);
        assert_eq!(shop.charges(), 1);
    }
}

#[tokio::test]
async fn a_decline_that_the_provider_stores_stays_a_value() {
    let shop = Shop::with(&[Mishap::DeclinesAndTimesOut], true);
    assert_eq!((shop.pay("key").await, shop.charges()), (402, 0));
}

#[tokio::test]
async fn a_real_400_then_waits_for_an_operator() {
    let shop = Shop::with(&vec![Mishap::Refuses(Answer::Status(400)); 5], true);
    for _ in 0..5 {
        assert_eq!(shop.pay("key").await, 503);
    }
    let stuck = shop.store.stuck(9).await.unwrap();
    assert_matches!(&stuck[..], [only] if only.is_blocked(), "{stuck:?}");
    assert_eq!(shop.charges(), 0);
}
