//! What has happened in the demo: half a day of a shop, and then an incident.

use std::{io, time::Duration};

use idem_core::{
    BoxError, Effect, Engine, Fingerprint, KeyId, KeyStore as _, Operation, Policy, Scope, StoredResponse,
    admin::{Admin as _, Decided, Doubt},
    engine::{Completed, EffectName},
    store::{ClaimRequest, StoredRequest},
};
use idem_memory::{ManualClock, MemoryStore};

/// How long ago the shop opened, and the trouble began.
pub(super) const OPENED: Duration = Duration::from_hours(12);
const HAPPENED: Duration = Duration::from_mins(11);

/// The orders in each half hour.
const ORDERS: [u32; 23] =
    [4, 3, 5, 6, 9, 12, 15, 18, 17, 21, 24, 22, 18, 15, 16, 19, 23, 27, 30, 26, 22, 19, 17];

/// An ended or interrupted operation of the demo.
#[derive(Clone, Copy, PartialEq)]
enum Story {
    Paid,
    Declined,
    /// The provider was down, so nothing was done.
    Refused,
    /// The process died while it called the provider.
    Lost,
    /// As before, and nothing was recorded by name.
    LostHandler,
    /// The process died after the reservation.
    Abandoned,
    /// As before, and the route no longer accepts the request.
    Blocked,
}

const INCIDENT: [(&str, &str, &str, Story); 9] = [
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

struct Shop<'a> {
    store: &'a MemoryStore,
    engine: Engine,
    ids: Vec<KeyId>,
}

/// Fills the store while its clock moves on by [`OPENED`], and returns the keys in the order of their start.
pub(super) async fn tell(memory: &MemoryStore, clock: &ManualClock) -> Result<Vec<KeyId>, BoxError> {
    let (mut shop, end) =
        (Shop { store: memory, engine: Engine::new(memory.clone()), ids: Vec::new() }, clock.now() + OPENED);
    let pauses =
        ORDERS.into_iter().flat_map(|orders| (0..orders).map(move |_| Duration::from_mins(30) / orders));
    for (pause, number) in pauses.zip(2000_u32..) {
        let (route, story) = match number % 50 {
            7 | 23 | 41 => ("POST /refunds", Story::Paid),
            12 | 33 => ("POST /charges", Story::Declined),
            19 => ("POST /charges", Story::Refused),
            _ => ("POST /charges", Story::Paid),
        };
        let (account, key) = (format!("acct_{}", number * 7 % 31), format!("order-{number}"));
        let request = (route, &*key, &*format!(r#"{{"order":{number}}}"#));
        if number % 120 == 70 {
            // A doubt that a person has settled, and a retry has finished.
            shop.run(&account, request, Story::Lost, number).await?;
            clock.advance(pause / 2);
            shop.settle(number).await?;
        }
        shop.run(&account, request, story, number).await?;
        clock.advance(pause);
    }
    clock.advance((end - HAPPENED).duration_since(clock.now())?);
    for ((route, key, body, story), invoice) in INCIDENT.into_iter().zip(501..) {
        shop.run("acct_7", (route, key, body), story, invoice).await?;
        clock.advance(Duration::from_secs(1));
    }
    for number in 601..=609 {
        let request = ("POST /refunds", &*format!("refund-{number}"), &*format!(r#"{{"invoice":{number}}}"#));
        shop.run(&format!("acct_{}", number % 31), request, Story::Lost, number).await?;
        clock.advance(Duration::from_secs(7));
    }
    clock.advance(end.duration_since(clock.now())?);
    shop.begin_payout().await?;
    Ok(shop.ids)
}

impl Shop<'_> {
    async fn run(
        &mut self,
        account: &str,
        (route, key, body): (&'static str, &str, &str),
        story: Story,
        invoice: u32,
    ) -> Result<(), BoxError> {
        let id = KeyId::new(Scope::new(account)?, key.parse()?);
        let (same, policy) = (Fingerprint::of(route).body(body.as_bytes()).finish(), Policy::default());
        let prepared = self.engine.prepare(id.clone(), same, &policy).route(route.to_owned());
        let work = async move |op: Operation| handle(op, route, story, invoice).await;
        // Lost and abandoned operations end with an error here.
        drop(prepared.store_request(StoredRequest::new(route, body.to_owned())?).run(work).await);
        self.ids.extend((self.ids.last() != Some(&id)).then_some(id));
        Ok(())
    }

    async fn settle(&self, invoice: u32) -> Result<(), BoxError> {
        let seen = self.store.find(self.ids.last().ok_or("no operation")?).await?.ok_or("no record")?;
        let decision = Doubt::of(&seen)?.happened("charge", &format!("ch_{invoice}"))?.resume()?;
        let decided = Decided::new("on call", "the provider lists the charge (charge happened)")?;
        Ok(self.store.resolve(&seen, &decision, &decided, Policy::RETENTION).await?)
    }

    /// Its lease is so long that it runs for as long as anyone looks.
    async fn begin_payout(&mut self) -> Result<(), BoxError> {
        let id = KeyId::new(Scope::new("acct_3")?, "payout-8".parse()?);
        let mut claim =
            ClaimRequest::new(id.clone(), Fingerprint::of("payout").finish(), OPENED, Policy::RETENTION)?;
        claim.request = Some(StoredRequest::new("POST /payouts", r#"{"payout":8}"#)?);
        drop(self.store.claim(&claim).await?);
        self.ids.push(id);
        Ok(())
    }
}

async fn handle(mut op: Operation, route: &str, story: Story, invoice: u32) -> Result<Completed, BoxError> {
    let is_refund = route == "POST /refunds";
    if story == Story::LostHandler {
        op.at_most_once().await?;
    } else if !is_refund && story != Story::Refused {
        let reserved = async |_| Ok(serde_json::json!({ "reservation": 1 }));
        let _: serde_json::Value = op.effect("reserve", Effect::repeatable(), reserved).await?;
    }
    let (status, result) = match story {
        Story::Abandoned => return Err("the process dies".into()),
        Story::LostHandler => return Err("the bank closed the connection".into()),
        Story::Refused => return Err("the provider is down".into()),
        Story::Blocked => {
            op.block("an extractor answered 422 after an earlier run had begun effects").await;
            return Err("the request is refused".into());
        }
        Story::Lost => (201, None),
        Story::Declined => (402, Some("insufficient funds".to_owned())),
        Story::Paid if is_refund => (201, Some(format!("re_{invoice}"))),
        Story::Paid => {
            (201, Some(if invoice < 2000 { "ch_3QK1".to_owned() } else { format!("ch_{invoice}") }))
        }
    };
    let name = EffectName::from(if is_refund { "refund" } else { "charge" });
    let call = async |_| result.ok_or_else(|| io::Error::other("the call timed out").into());
    let name = name.reference(format!("INV-{invoice}"));
    let result: String = op.effect(name, Effect::at_most_once(), call).await?;
    Ok(op.complete(StoredResponse::json(status, &result)?).await?)
}
