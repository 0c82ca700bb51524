//! A service with routes and a worker, whose provider pays, declines, refuses and loses its replies.

use std::mem::take;

use axum::{Extension, Json, Router, extract::State, http::StatusCode};
use idem::{Idempotency, Problem, Service, service::Running};

use super::{
    operator::{Operator, has},
    *,
};

on_both! {
    a_call_that_was_given_up_does_not_read_as_done
    #[ignore = "needs a browser: `tests/verification/run browser`"]
    support_and_on_call_find_each_order_by_clicks
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Mood {
    #[default]
    Pays,
    Declines,
    Refuses,
    PaysSilently,
    DeclinesSilently,
}

/// How the provider replies now, and the id of each call that has moved money.
type Provider = Arc<Mutex<(Mood, Vec<String>)>>;

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(u32);

fn call(provider: &Provider, id: String) -> Result<Option<String>, idem::Fault> {
    let (mood, moved) = &mut *provider.lock().expect("no panic");
    moved.extend(matches!(mood, Mood::Pays | Mood::PaysSilently).then(|| id.clone()));
    match mood {
        Mood::Pays => Ok(Some(id)),
        Mood::Declines => Ok(None),
        Mood::Refuses => Err(idem::Fault::not_done("429 Too Many Requests")),
        Mood::PaysSilently | Mood::DeclinesSilently => Err(idem::Fault::unknown("504 Gateway Timeout")),
    }
}

/// The body has the order and the card.
async fn pay(
    mut op: Operation,
    State(provider): State<Provider>,
    Json((order, _)): Json<(String, String)>,
) -> Result<(StatusCode, Json<Option<String>>), Problem> {
    op.effect("reserve", Effect::keyed(DAY / 4), async |_| Ok(())).await?;
    let name = EffectName::new("charge").reference(&order).give_up_after(DAY / 24, &None);
    let charge =
        op.effect(name, Effect::at_most_once(), async |_| call(&provider, format!("ch_{order}"))).await?;
    Ok((if charge.is_some() { StatusCode::CREATED } else { StatusCode::PAYMENT_REQUIRED }, Json(charge)))
}

async fn refund(
    mut op: Operation,
    State(provider): State<Provider>,
    Json((order, _)): Json<(String, String)>,
) -> Result<Json<Option<String>>, Problem> {
    let name = EffectName::new("refund").reference(&order);
    Ok(Json(op.effect(name, Effect::at_most_once(), async |_| call(&provider, format!("re_{order}"))).await?))
}

struct Storefront {
    shop: Shop,
    provider: Provider,
    router: Router,
    running: Running,
}

impl Storefront {
    async fn open(it: &Incident) -> Self {
        let (shop, provider) = (Shop::of(it).await, Provider::default());
        let engine = on_either!(shop, store => Engine::new(store.clone()));
        let mut service = on_either!(shop, store => Service::new(&engine, store, Arc::clone(&provider)));
        let idem = Idempotency::for_account::<Account>(engine);
        let router = Router::new()
            .merge(service.route("POST /payments", idem.resumable(pay)))
            .merge(service.route("POST /refunds", idem.resumable(refund)))
            .layer(Extension(Account(503)))
            .with_state(Arc::clone(&provider));
        Self { shop, provider, router, running: service.without_relay().on_demand() }
    }

    /// Returns the status. Each card gets a key of its own.
    async fn post(&self, path: &str, order: &str, card: &str, mood: Mood) -> u16 {
        self.provider.lock().expect("no panic").0 = mood;
        let request = Request::post(path)
            .header("idempotency-key", format!("{}-{}-{card}", &path[1..], order.replace('-', "")))
            .header("content-type", "application/json")
            .body(json!([order, card]).to_string());
        self.router.clone().oneshot(request.expect("a request")).await.expect("a response").status().as_u16()
    }

    async fn pay(&self, order: &str, mood: Mood) -> u16 {
        self.post("/payments", order, "visa", mood).await
    }

    /// The provider refuses the charge of this order until the worker gives it up.
    async fn give_up(&self, order: &str) {
        assert_eq!(self.pay(order, Mood::Refuses).await, 503);
        self.shop.elapse(DAY / 12).await;
        self.running.pass(DAY / 24).await.expect("a pass");
        assert_eq!(self.pay(order, Mood::Pays).await, 402);
    }
}

async fn a_call_that_was_given_up_does_not_read_as_done(it: Incident) {
    let front = Storefront::open(&it).await;
    front.give_up("ORD-0900").await;
    assert_eq!(front.pay("ORD-1006", Mood::Declines).await, 402);
    let (anna, note) = (Operator::at(&it, "anna", "0s").await, "charge given up, not done");
    let list = anna.sees("/operations").await;
    for text in [&list, &it.tells(&["list"], 0, &[]).await, &it.tells(&["find", "503"], 4, &[]).await] {
        assert!(
            text.contains(note) && text.lines().any(|it| it.contains("402") && !it.contains(note)),
            "{text}"
        );
    }
    assert_eq!(list.matches("badge good").count(), 1, "only the decline is green: {list}");
    let page = anna.sends("/find", "text=ORD-0900").await;
    has(&page, &["given up, not done", r#"badge plain">completed"#]);
    assert_eq!(page.matches("It returned nothing").count(), 1, "only the reservation did: {page}");
    it.tells(&["show", "payments-ORD0900-visa"], 0, &["given up, not done"]).await;
    assert_eq!(it.json(&["list"]).await["operations"][1]["given_up"], json!(["charge"]));

    front.pay("ORD-3001", Mood::PaysSilently).await;
    let seen = format!("payments-ORD3001-visa@{}", it.page_of("payments-ORD3001-visa").await.1);
    it.tells(&["settle", &seen, "--not-done=charge", "--why=x", "--dry-run"], 0, &["may call it"]).await;
}

async fn support_and_on_call_find_each_order_by_clicks(it: Incident) {
    let front = Storefront::open(&it).await;
    let shop = &front.shop;
    shop.queue("receipt", "old", "no template").await;
    shop.pass(&["receipt"], 1).await;
    shop.elapse(40 * DAY).await;
    shop.queue("receipt", "new", "no template").await;
    for id in 1001..=1060 {
        let error = format!("bank rejected payment P{id} with {}", ["AC04", "AM04"][id % 2]);
        shop.queue("payout", &id.to_string(), &error).await;
    }
    shop.pass(&["receipt", "payout"], 1).await;
    front.give_up("ORD-0900").await;
    for (order, mood, status) in
        [("ORD-1005", Mood::Pays, 201), ("ORD-1006", Mood::Declines, 402), ("ORD-2001", Mood::Refuses, 503)]
    {
        assert_eq!(front.pay(order, mood).await, status);
    }
    it.tells(&["stop", "payments-ORD2001-visa", "--why=the provider is down", "--yes"], 0, &[]).await;
    assert_eq!(front.post("/payments", "ORD-2001", "amex", Mood::Pays).await, 201);
    for order in ["ORD-3001", "ORD-3002", "ORD-3003"] {
        front.pay(order, Mood::PaysSilently).await;
    }
    front.pay("ORD-3004", Mood::DeclinesSilently).await;
    front.post("/refunds", "ORD-3001", "visa", Mood::PaysSilently).await;
    assert_eq!(take(&mut front.provider.lock().expect("no panic").1).len(), 6);

    let mut browser = Command::new("python3");
    browser.args(["-Bu", "../tests/verification/browser", env!("CARGO_BIN_EXE_idem"), "--storefront"]);
    assert!(browser.env("DATABASE_URL", &it.url).status().await.expect("it runs").success());

    for (order, status) in [("ORD-3001", 201), ("ORD-3002", 201), ("ORD-3003", 201), ("ORD-3004", 402)] {
        assert_eq!(front.pay(order, Mood::Pays).await, status, "{order}");
    }
    shop.elapse(DAY / 48).await;
    front.running.pass(DAY / 24).await.expect("a pass");
    assert_eq!(front.provider.lock().expect("no panic").1, [""; 0], "no money has moved again");
    let left =
        it.tells(&["outbox", "discard", "--error=bank", "--dry-run"], 0, &["30 dead letters match"]).await;
    assert!(!left.contains("AC04"), "{left}");
}
