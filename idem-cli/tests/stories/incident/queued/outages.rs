//! The first page during an outage that has put nothing in doubt yet, and in a healthy shop.

use idem::{
    store::StoredRequest,
    worker::{Handler, Worker},
};

use super::{
    cards::{cards, link},
    *,
};

on_both! {
    charges_that_cannot_be_booked_are_an_incident_from_their_first_run
    a_blocked_incident_names_its_calls_and_the_orders_that_came_again
    events_that_the_broker_refuses_are_an_incident
    a_page_without_incidents_says_only_what_was_checked
    a_healthy_shop_has_no_incident
}

const ROUTE: &str = "POST /charges";

#[derive(Clone, Copy, PartialEq)]
enum Run {
    Books,
    Declines,
    /// The provider answers 401.
    IsRefused,
    CannotBook,
}

async fn charge(mut op: Operation, run: Run) -> Result<idem::engine::Completed, BoxError> {
    let call = async |_| {
        if run == Run::IsRefused { Err(idem::Fault::not_done("401")) } else { Ok(run != Run::Declines) }
    };
    let is_paid = op.effect("charge", Effect::keyed(DAY / 4), call).await?;
    if run == Run::CannotBook {
        return Err(r#"column "tax" does not exist"#.into());
    }
    Ok(op.complete(StoredResponse::json(if is_paid { 201 } else { 402 }, &())?).await?)
}

impl Incident {
    /// Two keys with one `order` are twins.
    async fn order(&self, key: u32, order: u32, is_stored: bool, run: Run) {
        let engine = Engine::new(Arc::clone(&self.store));
        let policy = Policy::default();
        let request = Fingerprint::of(&order.to_string()).finish();
        let mut prepared = engine.prepare(Self::id(key), request, &policy).route(ROUTE.to_owned());
        if is_stored {
            prepared = prepared.store_request(StoredRequest::new(ROUTE, "{}").expect("a request"));
        }
        drop(prepared.run(async move |op| charge(op, run).await).await);
    }

    /// Leaves what a killed process leaves: a lease, and no failure.
    async fn kill(&self, key: u32) {
        let request = Fingerprint::of(&key.to_string()).finish();
        let mut claim =
            idem::store::ClaimRequest::new(Self::id(key), request, DAY / 1000, DAY).expect("valid");
        claim.request = Some(StoredRequest::new(ROUTE, "{}").expect("a request"));
        drop(self.store.claim(&claim).await.expect("a claim"));
    }
}

async fn charges_that_cannot_be_booked_are_an_incident_from_their_first_run(incident: Incident) {
    let shop = Shop::of(&incident).await;
    for key in 1..=5 {
        incident.order(key, key, key > 2, Run::CannotBook).await;
    }
    let facts = [
        "5 abandoned after a failure",
        "operations have failed after a result of charge",
        "only their clients can finish 2, and the worker the others",
        "does not exist",
    ];
    let page = shop.shows("/", None, &facts).await;
    let [card] = cards(&page)[..] else { panic!("{page}") };
    assert!(
        card.contains("incident warn") && !page.contains("No operation is") && !page.contains("paid"),
        "{page}"
    );
    let list = shop.shows(link(card), None, &["Only one incident", "state=abandoned"]).await;
    assert_eq!(list.matches(">abandoned<").count(), 5, "{list}");
    assert!(!incident.tells(&[], 0, &facts).await.contains("wait for their client"), "it is counted once");
    assert!(!incident.tells(&["--check"], 0, &["0 in doubt"]).await.contains("does not exist"));
}

async fn a_blocked_incident_names_its_calls_and_the_orders_that_came_again(incident: Incident) {
    for key in [1, 3, 5, 1, 3, 5, 1, 3, 5, 1, 3, 5] {
        incident.order(key, key, true, Run::CannotBook).await;
    }
    incident.order(11, 1, true, Run::Books).await;
    incident.order(13, 3, true, Run::Books).await;
    let facts =
        ["3 blocked", "cannot finish after a result of charge", "at least 2 came again under another key"];
    Shop::of(&incident).await.shows("/", None, &facts).await;
    incident.tells(&[], 0, &facts).await;
}

#[derive(Debug)]
struct Refusing;

#[async_trait::async_trait]
impl idem::outbox::Publisher for Refusing {
    async fn publish(&self, message: &idem::outbox::Outgoing) -> Result<(), BoxError> {
        Err(format!("<b>no responders for {}", message.id()).into())
    }
}

async fn events_that_the_broker_refuses_are_an_incident(incident: Incident) {
    let shop = Shop::of(&incident).await;
    shop.emit((0..30).map(|number| Message::json("order.paid", &number).expect("an event"))).await;
    incident.tells(&[], 0, &["30 messages wait", "No operation is in doubt"]).await;
    on_either!(shop, store => drop(Relay::new(store.clone(), Refusing).pass().await));

    let facts = ["failing events", "not published yet", "event order.paid", "no responders for #"];
    let page = shop.shows("/", None, &facts).await;
    assert!(
        cards(&page).len() == 1 && !page.contains("<b>no") && !page.contains("No operation is"),
        "{page}"
    );
    incident.tells(&[], 0, &facts).await;
    incident.tells(&["jobs"], 0, &["Events are not listed here"]).await;
}

async fn a_page_without_incidents_says_only_what_was_checked(incident: Incident) {
    let shop = Shop::of(&incident).await;
    incident.order(1, 1, true, Run::IsRefused).await;
    let facts = [
        "among the abandoned operations, or the queued jobs, or the waiting events",
        "only call the provider refuses",
    ];
    assert!(!shop.shows("/", None, &facts).await.contains("Nothing needs"));
    assert!(!incident.tells(&[], 0, &facts).await.contains("0 in doubt"));

    for key in 2..=204 {
        incident.kill(key).await;
    }
    shop.elapse(DAY / 24).await;
    let facts = ["No failure was found among the queued jobs", "3 abandoned operations were not read"];
    assert_eq!(cards(&shop.shows("/", None, &facts).await), [""; 0]);
    incident.order(205, 205, true, Run::CannotBook).await;
    shop.shows("/", None, &["at least 1 abandoned after a failure"]).await;
}

async fn a_healthy_shop_has_no_incident(incident: Incident) {
    let shop = Shop::of(&incident).await;
    incident.order(1, 1, true, Run::Books).await;
    incident.order(2, 2, true, Run::Declines).await;
    incident.kill(3).await;
    shop.emit([Message::json("order.paid", &1).expect("an event")]).await;
    shop.schedule("renewal", "sub_1", SystemTime::now() + DAY).await;
    shop.elapse(DAY / 24).await;
    assert_eq!(cards(&shop.shows("/", None, &["No operation is in doubt"]).await), [""; 0]);
    incident.tells(&[], 0, &["1 abandoned request waits for the worker"]).await;

    // A commit fails during a deploy, and the worker catches up.
    incident.order(4, 4, true, Run::CannotBook).await;
    shop.elapse(DAY / 24).await;
    let engine = Engine::new(Arc::clone(&incident.store));
    let finisher = Handler::new(&engine, Policy::default(), Ok, |op, _| charge(op, Run::Books));
    on_either!(shop, store => Worker::new(store).finish(ROUTE, finisher).pass().await.expect("a pass"));
    assert_eq!(cards(&shop.shows("/", None, &["No failure was found among the abandoned"]).await), [""; 0]);
    assert!(!incident.tells(&[], 0, &[]).await.contains("abandoned request"));
}
