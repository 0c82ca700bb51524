//! The pages, the cards, the lists and the command agree on the state of each call.

use super::{
    operator::{Operator, has},
    *,
};
use crate::incident::mixed::Reply;

on_both! {
    a_call_whose_void_has_failed_is_open_everywhere
    a_call_that_was_given_up_has_no_result_and_says_why
    an_operation_is_named_by_its_first_reference
    a_dead_job_says_that_no_relay_runs_it
}

impl Incident {
    /// Loses a charge, and then voids it.
    async fn void(&self, order: u32, is_confirmed: bool) {
        let calls = Arc::clone(&self.calls);
        let work = async move |mut op: Operation| {
            let lost = async move |key: idem::engine::ProviderKey| {
                calls.lock().expect("no panic").push((order, key.hex(), key.uuid()));
                Err::<(), _>(idem::Fault::unknown("timed out"))
            };
            drop(op.effect("charge", Effect::keyed(DAY / 4), lost).await);
            op.void("charge", async move |_| is_confirmed.ok_or(idem::Fault::unknown("503"))).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(402, &())?).await?)
        };
        let engine = Engine::new(Arc::clone(&self.store));
        drop(engine.run(Self::id(order), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    }
}

async fn a_call_whose_void_has_failed_is_open_everywhere(it: Incident) {
    it.void(1, false).await;
    it.void(2, true).await;
    let (anna, key) = (Operator::at(&it, "anna", "0s").await, it.key(1));
    let is_open_everywhere = async || {
        let page = anna.sees(&it.page_of("order-1").await.0).await;
        has(&page, &["may have happened, void not confirmed", &key]);
        assert!(!page.contains(r#"<li class="good""#) && !page.contains("badge good"), "{page}");
        assert!(!page.contains("cannot be read"), "{page}");
        it.tells(&["show", "order-1"], 0, &["MAY HAVE HAPPENED, VOID NOT CONFIRMED", &key]).await;
        let shown = it.json(&["show", "order-1"]).await;
        assert!(
            shown["may_have_happened"] == json!(["charge"]) && shown["effects"][0]["provider_key"][0] == key
        );
        for list in [anna.sees("/operations").await, it.tells(&["list"], 0, &[]).await] {
            assert_eq!(list.matches("charge may have happened").count(), 1, "{list}");
        }
    };
    is_open_everywhere().await;
    it.tells(&[], 0, &["after the start of charge"]).await;

    Shop::of(&it).await.elapse(DAY / 3).await;
    is_open_everywhere().await;
    has(&anna.sees("/").await, &["call of charge may have happened"]);
    has(&anna.sees("/doubts").await, &["its void is not confirmed"]);
    let (path, version) = it.page_of("order-1").await;
    has(&anna.sees(&path).await, &["no void is sent any more"]);
    let warning = "charge may still stand at the provider";
    has(&anna.sends(&path, &format!("kind=answer&version={version}&status=402&why=x")).await, &[warning]);
    it.tells(&["answer", &format!("order-1@{version}"), "402", "--why=x", "--yes"], 0, &[warning]).await;
    is_open_everywhere().await;

    let voided = anna.sees(&it.page_of("order-2").await.0).await;
    assert!(voided.contains("voided") && !voided.contains("may have happened"), "{voided}");
}

async fn a_call_that_was_given_up_has_no_result_and_says_why(it: Incident) {
    let run = async || {
        let work = async |mut op: Operation| {
            op.effect("reserve", Effect::keyed(DAY), async |_| Ok(())).await?;
            let name = EffectName::from("create").give_up_after(Duration::from_mins(5), &());
            op.effect(name, Effect::keyed(DAY), async |_| Err::<(), _>(idem::Fault::not_done("429"))).await?;
            Err::<idem::engine::Completed, BoxError>("the booking has failed".into())
        };
        let engine = Engine::new(Arc::clone(&it.store));
        drop(engine.run(Incident::id(1), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    };
    run().await;
    Shop::of(&it).await.elapse(Duration::from_mins(10)).await;
    run().await;
    let why = "because its deadline has passed";
    it.tells(&["show", "order-1"], 0, &["given up, not done", why]).await;
    has(&Operator::at(&it, "anna", "0s").await.sees(&it.page_of("order-1").await.0).await, &[why]);
    let cards = it.tells(&[], 0, &["after a result of reserve"]).await;
    assert!(!cards.contains("reserve, create"), "{cards}");
}

async fn an_operation_is_named_by_its_first_reference(it: Incident) {
    let call = |name, reference: &str| (name, Some(reference.to_owned()), Reply::Value(json!("ok")));
    let calls = vec![call("charge", "ORD-4002"), call("ship", "ORD-4002"), call("refund", "ch_Q125")];
    it.operate_with_references(1, calls).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    for list in [anna.sees("/operations").await, it.tells(&["list"], 0, &[]).await] {
        assert!(list.contains("ORD-4002 and 1 more") && !list.contains("ch_Q125"), "{list}");
    }

    it.lose_payouts(2, ["ann", "bob"]).await;
    it.settle(2, &["--happened=payout ann=po_1", "--happened=payout bob=po_2"], "--yes").await;
    has(&anna.sees("/decisions").await, &["ann and 1 more"]);
    it.tells(&["log"], 0, &["ann and 1 more"]).await;
    assert_eq!(it.json(&["log"]).await[0]["reference"], "ann");
}

async fn a_dead_job_says_that_no_relay_runs_it(it: Incident) {
    let shop = Shop::of(&it).await;
    shop.queue("receipt", "order-7", "no template").await;
    shop.pass(&["receipt"], 1).await;
    let shown =
        it.tells(&["show", "order-7"], 0, &["No relay runs it until you retry it", "jobs retry"]).await;
    assert!(!shown.contains("runs the work"), "{shown}");
}
