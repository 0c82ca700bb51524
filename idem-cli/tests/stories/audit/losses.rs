//! Each way to lose money that an audit can see, beside a healthy shop that raises no alarm.

use std::time::Duration;

use idem::{
    Effect, Engine, Fault, Job, MemoryStore, Operation, Scope, StoredResponse,
    admin::{Decision, Doubt},
    engine::ProviderKey,
};
use serde_json::{Value, json};

use super::shop::{FLAGS, Handler, KEYED, Kind, Plan, Provider, Shop, findings, id, respond};
use crate::idem;

const ONCE: Option<Effect> = Some(Effect::at_most_once());
const MORE_EFFECTS: [&str; 7] =
    ["--effect", "handler", "--effect", "pay *", "--effect", "intent *", "--json"];

fn provider(provider: Provider) -> Plan {
    Plan { provider, ..Plan::default() }
}

fn handler(handler: Handler) -> Plan {
    Plan { handler, ..Plan::default() }
}

fn once(provider: Provider) -> Plan {
    Plan { provider, effect: ONCE, ..Plan::default() }
}

/// Its input says whether it books its charge.
fn renewal(shop: &Shop, story: &'static str) -> Job<bool, ()> {
    let lists = shop.lists.clone();
    Job::new(&shop.engine, story, async move |mut op: Operation, books: bool| {
        let id = op.effect("charge", KEYED, async |key| Ok(lists.pay(story, &key.hex(), true))).await?;
        if books {
            lists.book(&id);
        }
        Ok(())
    })
}

async fn healthy_charges(shop: &Shop) {
    let plain = Plan::default();
    shop.charge("dropped", plain).await;
    assert_eq!(shop.store.drop_answers(Duration::ZERO, 100).await.expect("dropped"), 1);
    shop.charge_as("erased", "key", "erased", plain).await;
    shop.store.erase_scope(&Scope::new("erased").expect("a scope"), false).await.expect("erased");
    shop.charge("swept", plain).await;
    shop.sql("DELETE FROM idempotency_key WHERE key = 'swept'").await;
    for plan in [provider(Provider::TimesOut), plain, plain] {
        shop.charge("retried", plan).await;
    }
    shop.charge("declined", provider(Provider::Declines)).await;
    shop.charge("late", provider(Provider::Declines)).await;
    shop.lists.set_last(true);
    shop.lists.book("ch_late_1");
    shop.charge("deferred", Plan { effect: Some(KEYED.defer_result()), ..plain }).await;
    shop.charge("healed", plain).await;
    shop.lose("healed").await;
    shop.charge("healed", plain).await;
    for scope in ["one", "other"] {
        shop.charge_as(scope, "order-1", "accounts", plain).await;
    }
    let uuid = "7c9e6679-7425-40de-944b-e07fc1f90ae7";
    for job in ["renewal", "fee"] {
        renewal(shop, job).run(uuid, true).await.expect("it runs");
    }
    shop.charge("settled", once(Provider::TimesOut)).await;
    shop.decide("settled", |seen| Ok(Doubt::of(seen)?.happened("charge", "ch_settled_1")?.resume()?)).await;
    shop.charge("settled", once(Provider::Pays)).await;
    shop.charge("open", handler(Handler::Fails)).await;
    shop.charge("unheard", provider(Provider::TimesOut)).await;
}

async fn other_healthy_handlers(shop: &Shop) {
    let lists = shop.lists.clone();
    let batch = async move |mut op: Operation| {
        let calls = (0..40).map(|seller| (format!("pay {seller}"), seller));
        let call = async |_: i32, key: ProviderKey| Ok(lists.pay("batch", &key.hex(), true));
        let ids: Vec<String> = op.effects(calls, KEYED, 8, call).await?;
        lists.books().extend(ids);
        respond(201, &json!("paid"))
    };
    shop.run("acct", "batch", batch).await;

    let lists = shop.lists.clone();
    let two_ids = async move |mut op: Operation| {
        let call = async |key: ProviderKey| Ok([(); 2].map(|()| lists.pay("bulk", &key.uuid(), true)));
        let ids: [String; 2] = op.effect("intent create", Effect::repeatable(), call).await?;
        op.effect("intent confirm", KEYED, async |_| Ok(ids.clone())).await?;
        lists.books().extend(ids);
        respond(201, &json!("paid"))
    };
    shop.run("acct", "bulk", two_ids).await;

    for (story, is_voided) in [("voided", true), ("unvoided", false)] {
        let lists = shop.lists.clone();
        let void = async move |mut op: Operation| {
            let call = async |key: ProviderKey| {
                lists.pay(story, &key.hex(), !is_voided);
                Err::<String, _>(Fault::unknown("timeout"))
            };
            drop(op.effect("charge", KEYED, call).await);
            op.void("charge", async |_| Ok(true)).await?;
            respond(402, &json!("voided"))
        };
        shop.run("acct", story, void).await;
    }
    shop.lists.book("ch_unvoided_1");
}

async fn losses_of_handlers(shop: &Shop) {
    shop.charge("refused", handler(Handler::Refuses)).await;
    shop.charge("deferred404", Plan { effect: Some(KEYED.defer_result()), ..handler(Handler::Refuses) })
        .await;
    shop.charge("rowless", handler(Handler::Forgets)).await;
    renewal(shop, "jobless").run("period 1", false).await.expect("it runs");
    shop.charge("resent", once(Provider::PaysTwice)).await;
    shop.charge("misread", once(Provider::IsMisread)).await;
    shop.charge("late402", provider(Provider::Declines)).await;
    shop.lists.set_last(true);

    let lists = shop.lists.clone();
    let pending = async move |mut op: Operation| {
        let call = async |key: ProviderKey| {
            Ok(json!({ "Pending": { "id": lists.pay("webhook", &key.hex(), true) } }))
        };
        respond(202, &op.effect("charge", KEYED, call).await?)
    };
    shop.run("acct", "webhook", pending).await;

    let lists = shop.lists.clone();
    let whole = async move |mut op: Operation| {
        op.at_most_once().await?;
        Ok(StoredResponse::new(201, lists.pay("whole", "", true))?.into())
    };
    shop.run("acct", "whole", whole).await;
}

async fn losses_around_the_engine(shop: &Shop) {
    let plain = Plan::default();
    shop.charge("lost", plain).await;
    shop.lose("lost").await;
    shop.charge("payout", once(Provider::Pays)).await;
    shop.lose("payout").await;
    shop.charge("payout", once(Provider::Pays)).await;
    for scope in ["Customer 1", "customer 1"] {
        shop.charge_as(scope, "0f8fad5b-d9cb-469f-a165-70867728950e", "scope", plain).await;
    }
    let lists = shop.lists.clone();
    let elsewhere = move |op| lists.charge(op, "elsewhere", provider(Provider::TimesOut));
    let request = idem::Fingerprint::of("order").finish();
    let policy = idem::Policy::default();
    drop(Engine::new(MemoryStore::default()).run(id("acct", "elsewhere"), request, &policy, elsewhere).await);
    shop.lists.pay("byhand", "", true);
    shop.lists.pay("byhand", "", true);
    shop.lists.book("ch_byhand_2");
}

async fn wrong_decisions(shop: &Shop) {
    for story in ["answered", "newkey", "notdone", "asdecline"] {
        shop.charge(story, once(Provider::TimesOut)).await;
    }
    for story in ["aspaid", "null"] {
        shop.charge(story, once(Provider::DeclinesUnheard)).await;
    }
    shop.decide("answered", |_| Ok(Decision::Complete(StoredResponse::json(409, "by hand")?))).await;
    shop.decide("newkey", |seen| Ok(Doubt::of(seen)?.needs_new_key("charge")?.resume()?)).await;
    shop.decide("notdone", |seen| Ok(Doubt::of(seen)?.did_not_happen("charge")?.resume()?)).await;
    for (story, result) in
        [("asdecline", Value::Null), ("aspaid", json!("ch_aspaid_1")), ("null", json!("null"))]
    {
        shop.decide(story, |seen| Ok(Doubt::of(seen)?.happened("charge", &result)?.resume()?)).await;
    }
    for story in ["answered", "newkey", "notdone", "asdecline", "aspaid", "null"] {
        shop.charge(story, once(Provider::Pays)).await;
    }
}

async fn audits_a_healthy_shop_and_then_each_loss(kind: Kind, is_encrypted: bool) {
    const OPEN: [&str; 2] = ["ch_open_1 open in_progress", "ch_unheard_1 open in_progress"];
    let shop = Shop::open(kind, is_encrypted).await;
    let flags = [&FLAGS[..], &MORE_EFFECTS].concat();
    healthy_charges(&shop).await;
    other_healthy_handlers(&shop).await;
    let said = shop.audit(&flags).await;
    assert_eq!((said.code, findings(&said)), (0, OPEN.map(String::from).to_vec()), "{said:?}");
    assert!(said.text.contains(r#""warnings": []"#), "{said:?}");

    shop.lists.books().retain(|id| id != "ch_unvoided_1");
    losses_of_handlers(&shop).await;
    losses_around_the_engine(&shop).await;
    wrong_decisions(&shop).await;
    let said = shop.audit(&flags).await;
    let losses = [
        "null unpaid no_id",
        "ch_unvoided_1 unbooked another_result",
        "ch_refused_1 unbooked refused",
        "ch_deferred404_1 unbooked refused",
        "ch_rowless_1 unbooked succeeded",
        "ch_jobless_1 unbooked succeeded",
        "ch_resent_1 twice same_call",
        "ch_misread_1 unbooked another_result",
        "ch_late402_1 unbooked another_result",
        "ch_webhook_1 unbooked succeeded",
        "ch_whole_1 unbooked succeeded",
        "ch_lost_1 unbooked no_record",
        "ch_payout_1 twice same_call",
        "ch_scope_2 twice other_scope",
        "ch_elsewhere_1 unbooked no_record",
        "ch_byhand_1 unbooked no_record",
        "ch_answered_1 unbooked answered",
        "ch_newkey_1 twice same_call",
        "ch_notdone_1 twice same_call",
        "ch_asdecline_1 unbooked another_result",
        "ch_aspaid_1 unpaid not_moved",
    ];
    assert_eq!(findings(&said), [&losses[..], &OPEN].concat());
    assert_eq!(said.code, 5);

    let reviewed = losses.map(|it| it.split(' ').next().expect("an id")).join("\n");
    let reviewed = shop.file("reviewed.txt", reviewed);
    let flags = [&flags[..], &["--accept", &reviewed]].concat();
    // A text that is no id cannot be accepted. Its row has to be corrected.
    let said = shop.audit(&flags).await;
    assert_eq!(findings(&said), [&losses[..1], &OPEN].concat());
    assert_eq!(said.code, 5);

    shop.lists.books().retain(|id| id != "null");
    let said = shop.audit(&flags).await;
    assert!(said.code == 0 && said.text.contains(r#""accepted": 20"#), "{said:?}");
}

#[tokio::test]
async fn on_sqlite() {
    audits_a_healthy_shop_and_then_each_loss(Kind::Sqlite, false).await;
}

#[tokio::test]
async fn on_encrypted_sqlite() {
    audits_a_healthy_shop_and_then_each_loss(Kind::Sqlite, true).await;
}

#[tokio::test]
async fn on_postgres() {
    audits_a_healthy_shop_and_then_each_loss(Kind::Postgres, false).await;
}

#[tokio::test]
async fn on_encrypted_postgres() {
    audits_a_healthy_shop_and_then_each_loss(Kind::Postgres, true).await;
}

#[tokio::test]
async fn a_refund_with_the_id_of_a_charge_hides_no_lost_charge_and_a_refund_by_hand_is_found() {
    for (kind, is_encrypted) in
        [Kind::Sqlite, Kind::Postgres].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let shop = Shop::open(kind, is_encrypted).await;
        shop.charge("lost", Plan::default()).await;
        shop.lose("lost").await;
        let refund = async |mut op: Operation| {
            let call = async |_| Ok(json!({ "id": "re_1", "charge": "ch_lost_1" }));
            respond(201, &op.effect("refund", KEYED, call).await?)
        };
        shop.run("acct", "refund", refund).await;
        let said = shop.audit(&[&FLAGS[..], &["--json"]].concat()).await;
        assert_eq!(findings(&said), ["ch_lost_1 unbooked no_record"]);
        let flags = ["--id-column", "id", "--effect", "refund", "--json"];
        let said = shop.audit_files("id,charge\nre_1,ch_lost_1\nre_2,ch_lost_1\n", "re_1", &flags).await;
        assert_eq!(findings(&said), ["re_2 unbooked no_record"]);
    }
}

#[tokio::test]
async fn a_finding_has_its_row_its_operation_and_a_command_that_shows_it() {
    let shop = Shop::open(Kind::Sqlite, false).await;
    shop.charge("booked", Plan::default()).await;
    shop.charge("refused", handler(Handler::Refuses)).await;
    shop.charge("unheard", provider(Provider::TimesOut)).await;
    let name = id("acct", "refused").name();
    let said = shop.audit(&["--id-column", "id", "--effect", "charge"]).await;
    let expected = format!(
        "unbooked: ch_refused_1 in row 3, operation {name}\n  The operation has called charge, and then ended \
         with 404.\n  Run `idem show {name}`, and look"
    );
    assert!(said.code == 5 && said.text.starts_with(&expected), "{said:?}");
    let (_, lost_reply) = said.text.split_once("unbooked: ch_unheard_1 in row 4\n").unwrap();
    assert!(lost_reply.contains("Without --key-column") && lost_reply.contains("`idem doubts --all`"));
    assert_eq!(idem(&shop.url, &["show", &name]).await.code, 0);
}

#[tokio::test]
async fn the_demo_has_a_finding_of_each_kind() {
    let expected = [
        "ch_2112 unpaid not_moved",
        "ch_2205 unbooked succeeded",
        "ch_9301 twice same_call",
        "ch_9400 unbooked no_record",
        "ch_1041 open in_progress",
    ];
    let said = idem("", &["--demo", "audit", "--json"]).await;
    assert_eq!((said.code, findings(&said)), (5, expected.map(String::from).to_vec()));
}
