//! A call that the provider has refused has no start record and no result, and still has its order.

use idem::store::StoredRequest;

use super::{
    operator::{Operator, has},
    *,
};

on_both! {
    a_refused_call_is_listed_and_found_by_its_order
    a_retry_of_a_refused_call_warns_of_a_paid_twin
    a_refused_call_is_a_twin_only_while_its_operation_is_open
}

impl Incident {
    /// Reserves the goods, and then charges. Each key has a request of its own.
    async fn buy(&self, key: u32, order: &'static str, is_refused: bool) {
        let work = async move |mut op: Operation| {
            op.effect("reserve", Effect::keyed(DAY / 4), async |_| Ok(7)).await?;
            let call = async |_| if is_refused { Err(idem::Fault::not_done("429")) } else { Ok(true) };
            op.effect(EffectName::from("charge").reference(order), Effect::keyed(DAY / 4), call).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &())?).await?)
        };
        let (engine, policy) = (Engine::new(Arc::clone(&self.store)), Policy::default());
        let prepared = engine.prepare(Self::id(key), Fingerprint::of(&key.to_string()).finish(), &policy);
        let request = StoredRequest::new("POST /v1/payments", "{}").expect("a request");
        drop(prepared.route("POST /v1/payments".to_owned()).store_request(request).run(work).await);
    }
}

async fn a_refused_call_is_listed_and_found_by_its_order(it: Incident) {
    it.buy(1, "ORD-1001", true).await;
    let name = Incident::id(1).name();
    for command in [&["list"][..], &["doubts", "--all"]] {
        it.tells(command, 0, &["ORD-1001"]).await;
    }
    assert_eq!(it.json(&["list"]).await["operations"][0]["reference"], "ORD-1001");
    assert_eq!(it.json(&["doubts", "--all"]).await[0]["reference"], "ORD-1001");
    it.tells(&["find", "payment failed for ORD-1001"], 0, &[&name, "ORD-1001"]).await;
    it.tells(&["show", &name], 0, &["no result", "ORD-1001"]).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    has(&anna.sees(&it.page_of(&name).await.0).await, &["no result"]);
    for path in ["/", "/operations", &it.page_of(&name).await.0] {
        has(&anna.sees(path).await, &["ORD-1001"]);
    }
}

async fn a_retry_of_a_refused_call_warns_of_a_paid_twin(it: Incident) {
    it.buy(1, "ORD-1001", true).await;
    it.tells(&["stop", "order-1", "--why=outage", "--yes"], 0, &[]).await;
    let retry = ["retry", "order-1", "--why=over", "--dry-run"];
    it.buy(2, "ORD-1002", false).await;
    assert!(!it.tells(&retry, 0, &[]).await.contains("Warning"), "another order is no twin");

    it.buy(3, "ORD-1001", false).await;
    let warning = ["may run charge after this retry", &Incident::id(3).name(), "reference, ORD-1001"];
    it.tells(&retry, 0, &warning).await;
    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-1").await);
    has(&anna.sends(&path, &format!("kind=retry&version={version}&why=over")).await, &warning);
}

async fn a_refused_call_is_a_twin_only_while_its_operation_is_open(it: Incident) {
    it.buy(1, "ORD-1001", true).await;
    it.send(2, "ORD-1001", None).await;
    let file = "key,status\nK2,not done\n";
    let twin = format!("since {} may pay", Incident::id(1).name());
    it.preview(file, &[], &["decides 0 of 1", &twin]).await;

    let seen = format!("order-1@{}", it.page_of("order-1").await.1);
    it.tells(&["answer", &seen, "409", "--why=ordered again", "--yes"], 0, &[]).await;
    it.preview(file, &[], &["decides 1 of 1"]).await;
}
