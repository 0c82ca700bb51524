//! A person says which effect the rows of a file are about.

use super::{
    mixed::{ABOUT_PAYMENTS, ABOUT_REFUNDS, COMPLETED, REFUNDS, Reply, export, reference},
    *,
};

on_both! {
    an_export_of_payments_settles_the_confirmations_of_the_recipe_for_stripe
    an_export_of_payments_decides_beside_a_refund_in_doubt
    refunds_decide_beside_other_effects_with_their_reference
}

const PAID: &str = r#"--happened=Paid={"id":"<PaymentIntent ID>","status":"succeeded"}"#;
const INTENTS: &str = "--key-column=PaymentIntent ID";
const ABOUT_CONFIRMATIONS: &str = "--effect=stripe confirm";

/// What a file would decide, and what it says about the other rows.
#[derive(Debug)]
struct Preview {
    findings: Vec<String>,
    problems: String,
    warnings: String,
}

impl Preview {
    #[track_caller]
    fn decides(&self, findings: &[&str]) -> &Self {
        let fits = self.findings.iter().zip(findings).all(|(it, part)| it.contains(part));
        assert!(fits && self.findings.len() == findings.len(), "{findings:?}: {self:?}");
        self
    }

    #[track_caller]
    fn says(&self, part: &str) -> &Self {
        assert!(self.problems.contains(part), "{part}: {self:?}");
        self
    }

    #[track_caller]
    fn does_not_say(&self, part: &str) -> &Self {
        assert!(!self.problems.contains(part), "{part}: {self:?}");
        self
    }
}

fn intent(order: u32) -> String {
    format!("pi_3QK9aB2eZvKYlo2C{order}")
}

fn intents(orders: &[u32]) -> String {
    let rows = orders.iter().map(|order| format!("{},25.00,Paid\n", intent(*order)));
    "PaymentIntent ID,Amount,Status\n".to_owned() + &rows.collect::<String>()
}

fn confirmed(order: u32) -> Reply {
    Reply::Value(json!({ "id": intent(order), "status": "succeeded" }))
}

/// The effects of a payment in `examples/stacks/src/stripe.rs`.
fn stripe_payment(order: u32, confirmation: Reply) -> Vec<(&'static str, Option<String>, Reply)> {
    let created = json!({ "Exists": { "id": intent(order), "status": "unconfirmed" } });
    vec![
        ("stripe create", Some(reference(order)), Reply::Value(created)),
        ("stripe confirm", Some(intent(order)), confirmation),
    ]
}

fn stripe_refund(order: u32) -> Vec<(&'static str, Option<String>, Reply)> {
    vec![("stripe refund", Some(intent(order)), Reply::Silence)]
}

fn name(number: u32) -> String {
    Incident::id(number).name()
}

impl Incident {
    /// A person who names an effect also says that all rows are about it, whether that is true or not.
    async fn plan(&self, file: &str, flags: &[&str]) -> Preview {
        let all_rows =
            Vec::from_iter(flags.iter().any(|it| it.starts_with("--effect")).then_some("--all-rows"));
        let said = self.reconcile(file, &[flags, &all_rows, &["--dry-run", "--json"]].concat()).await;
        let plan: Value = serde_json::from_str(&said.text).expect(&said.error);
        let decisions = plan["decisions"].as_array().expect("a list");
        let mut findings: Vec<_> =
            decisions.iter().map(|it| it["finding"].to_string().replace(['\\', '"'], "")).collect();
        findings.sort();
        Preview { findings, problems: plan["problems"].to_string(), warnings: plan["warnings"].to_string() }
    }
}

async fn an_export_of_payments_settles_the_confirmations_of_the_recipe_for_stripe(it: Incident) {
    it.operate_with_references(9, stripe_payment(9, confirmed(9))).await;
    for order in 1..=3 {
        it.operate_with_references(order, stripe_payment(order, Reply::Silence)).await;
    }
    let file = intents(&[1, 2, 3, 9]);
    it.plan(&file, &[INTENTS, PAID])
        .await
        .decides(&[])
        .says("rows 2 to 4: its id is a result of stripe create in the same operation")
        .says("If all kept rows are about stripe confirm, say so (--effect)");

    let preview = it.plan(&file, &[INTENTS, PAID, ABOUT_CONFIRMATIONS]).await;
    preview.decides(&[&intent(1), &intent(2), &intent(3)]);
    assert!(preview.warnings.contains("its id is a result of stripe create"), "{preview:?}");
    let said = it.reconcile(&file, &[INTENTS, PAID, ABOUT_CONFIRMATIONS, "--all-rows", "--yes"]).await;
    assert!(said.code == 0 && said.text.contains("3 decisions are written"), "{said:?}");
    it.operate_with_references(1, stripe_payment(1, Reply::Refusal)).await;
    assert_eq!(it.json(&["show", &name(1)]).await["state"], "completed");
}

#[tokio::test]
async fn the_row_of_a_payment_never_settles_the_refund_of_the_recipe_for_stripe() {
    let it = Incident::on_sqlite().await;
    // The payment has ended, is in doubt too, or is in the refund's own operation.
    it.operate_with_references(101, stripe_payment(1, confirmed(1))).await;
    it.operate_with_references(1, stripe_refund(1)).await;
    it.operate_with_references(102, stripe_payment(2, Reply::Silence)).await;
    it.operate_with_references(2, stripe_refund(2)).await;
    it.operate_with_references(3, [stripe_payment(3, confirmed(3)), stripe_refund(3)].concat()).await;
    let refunded = r#"--happened=Paid={"Exists":{"id":"<PaymentIntent ID>","status":"succeeded"}}"#;
    for orders in [&[1][..], &[2], &[3], &[1, 2, 3]] {
        for choice in
            [&[][..], &["--effect=stripe refund"], &["--effect=stripe refund", "--where=Amount=25.00"]]
        {
            let flags = [&[INTENTS, refunded], choice].concat();
            it.plan(&intents(orders), &flags).await.decides(&[]).does_not_say("about stripe refund");
        }
    }
    // The refund is in the way of the confirmation, and holds up no other one.
    it.operate_with_references(4, stripe_payment(4, Reply::Silence)).await;
    it.plan(&intents(&[1, 2, 3, 4]), &[INTENTS, PAID, ABOUT_CONFIRMATIONS])
        .await
        .decides(&[&intent(4)])
        .says(&format!("and also the reference of stripe refund of {}", name(2)))
        .does_not_say("--effect");
}

#[tokio::test]
async fn the_id_of_another_operation_decides_nothing_by_reference() {
    let it = Incident::on_sqlite().await;
    it.payment(101, None, json!("pay_71")).await;
    it.operate_with_references(1, vec![("capture", Some("pay_71".to_owned()), Reply::Silence)]).await;
    let file = "Type,Status,Transaction ID,Reference\nCapture,Completed,pay_71,pay_71\n";
    let flags = [COMPLETED, "--where=Type=Capture", "--effect=capture"];
    for flags in [&flags[..2], &flags] {
        it.plan(file, flags)
            .await
            .decides(&[])
            .says(&format!("its id is a result of another operation: payment of {}", name(101)))
            .says("match it by its provider key")
            .does_not_say("--effect");
    }
}

async fn an_export_of_payments_decides_beside_a_refund_in_doubt(it: Incident) {
    for order in [1, 2] {
        it.operate(100 + order, vec![("payment", Some(order), Reply::Silence)]).await;
    }
    it.payment(103, Some(3), json!("ch_3")).await;
    it.lose([3]).await;
    let file = export(
        &[("ch_1", 1), ("ch_2", 2), ("ch_3", 3)].map(|(id, order)| ("Payment", "Completed", id, order)),
    );
    it.plan(&file, &[COMPLETED])
        .await
        .decides(&[])
        .says(&format!("since row 4 has the id of payment of {}", name(103)))
        .says("If all kept rows are about payment, say so (--effect)")
        .does_not_say("about charge")
        .does_not_say("Type=Refund");
    let preview = it.plan(&file, &[COMPLETED, ABOUT_PAYMENTS]).await;
    assert_eq!(preview.decides(&["payment happened, with ch_1", "with ch_2"]).problems, "[]");
    it.plan(&file, &[COMPLETED, ABOUT_REFUNDS]).await.decides(&[]).says("its id is a result of another");
}

async fn refunds_decide_beside_other_effects_with_their_reference(it: Incident) {
    for order in [1, 2] {
        it.payment(100 + order, Some(order), json!(format!("ch_{order}"))).await;
    }
    it.operate(201, vec![("label", Some(1), Reply::Value(json!("shp_1")))]).await;
    it.lose([1, 2]).await;
    // The first order has a shipping label, and the payment of the second is older than the export.
    let rows = [("Payment", "ch_1", 1), ("Refund", "re_1", 1), ("Refund", "re_2", 2)];
    let file = export(&rows.map(|(kind, id, order)| (kind, "Completed", id, order)));
    it.plan(&file, &[COMPLETED, REFUNDS])
        .await
        .decides(&[])
        .says(&format!(
            "row 3: the key fits several calls, since it is also the reference of label of {}, payment of {};",
            name(201),
            name(101)
        ))
        .says(&format!(
            "row 4: the key fits several calls, since it is also the reference of payment of {};",
            name(102)
        ))
        .says("If all kept rows are about charge, say so (--effect)")
        .does_not_say("filter");
    it.plan(&file, &[COMPLETED, REFUNDS, ABOUT_REFUNDS]).await.decides(&["with re_1", "with re_2"]);
    // The row of the payment shows that the rows are not all about refunds.
    it.plan(&file, &[COMPLETED, ABOUT_REFUNDS]).await.decides(&[]).says("(--where)").does_not_say("--effect");
}

#[tokio::test]
async fn of_two_calls_in_doubt_with_one_reference_only_that_of_the_effect_is_decided() {
    let it = Incident::on_sqlite().await;
    it.operate(101, vec![("payment", Some(1), Reply::Silence)]).await;
    it.lose([1]).await;
    let file = export(&[("Refund", "Completed", "re_1", 1)]);
    it.plan(&file, &[COMPLETED])
        .await
        .decides(&[])
        .says(&format!("payment of {}", name(101)))
        .says(&format!("charge of {}", name(1)))
        .says("(--effect)");
    it.plan(&file, &[COMPLETED, ABOUT_REFUNDS]).await.decides(&["charge happened, with re_1"]);
    let denied = export(&[("Refund", "Denied", "re_1", 1)]);
    let flags = ["--not-done=Denied", ABOUT_REFUNDS];
    for flags in [&flags[..1], &flags] {
        it.plan(&denied, flags).await.decides(&[]).does_not_say("--effect");
    }
    let by_key = format!("key,status,id\n{},happened,ch_1", it.key(101));
    it.plan(&by_key, &[ABOUT_REFUNDS]).await.decides(&[]).says("of a call of charge in doubt");
    it.plan(&by_key, &[ABOUT_PAYMENTS]).await.decides(&["payment happened, with ch_1"]);
    it.plan(&by_key, &["--effect=paymnet"])
        .await
        .says("No call of paymnet is in doubt, only calls of charge, payment");

    // The effect does not tell two refunds apart.
    it.send(3, &reference(1), None).await;
    it.plan(&file, &[COMPLETED, ABOUT_REFUNDS])
        .await
        .decides(&[])
        .says("in doubt: charge of")
        .does_not_say("--effect");
}

#[tokio::test]
async fn an_operation_with_another_effect_in_doubt_stays_in_doubt() {
    let it = Incident::on_sqlite().await;
    let work = async |mut op: Operation| {
        let names = ["charge", "fee=1"].map(|name| (EffectName::new(name).reference(reference(1)), ()));
        let call = async |(), _| {
            // Both calls have started before either fails.
            tokio::task::yield_now().await;
            Err::<String, _>(idem::Fault::unknown("timeout"))
        };
        op.effects(names, Effect::at_most_once(), 2, call).await?;
        Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &())?).await?)
    };
    let engine = Engine::new(Arc::clone(&it.store));
    drop(engine.run(Incident::id(1), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    let file = export(&[("Refund", "Completed", "re_1", 1)]);
    it.plan(&file, &[COMPLETED]).await.decides(&[]).says("several calls in doubt").does_not_say("--effect");
    for effect in [ABOUT_REFUNDS, "--effect=fee=1", r#"--effect="fee=1""#] {
        it.plan(&file, &[COMPLETED, effect])
            .await
            .decides(&[])
            .says("needs a finding, and only the chosen effect");
    }
}
