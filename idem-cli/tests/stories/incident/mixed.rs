//! Exports with ids of many shapes, and with the rows of other calls under the same references.

use super::{slips::NONE, *};

pub(super) const COMPLETED: &str = "--happened=Completed=<Transaction ID>";
const WITH_CENTS: &str = r#"--happened=Completed={"id":"<Transaction ID>","cents":<Cents>}"#;
pub(super) const REFUNDS: &str = "--where=Type=Refund";
/// The refunds of these tests are the effect `charge`.
pub(super) const ABOUT_REFUNDS: &str = "--effect=charge";
pub(super) const ABOUT_PAYMENTS: &str = "--effect=payment";

pub(super) fn reference(order: u32) -> String {
    format!("invoice {order}, 25 EUR")
}

/// An export in which each row has its type, status, id and order.
pub(super) fn export(rows: &[(&str, &str, &str, u32)]) -> String {
    let rows = rows.iter().map(|(kind, status, id, order)| {
        format!("{kind},{status},{id},\"{}\",USD,2500,cus_77\n", reference(*order))
    });
    "Type,Status,Transaction ID,Reference,Currency,Cents,Customer ID\n".to_owned() + &rows.collect::<String>()
}

/// How a provider replies.
#[derive(Clone)]
pub(super) enum Reply {
    Value(Value),
    Refusal,
    Silence,
}

impl Incident {
    /// Runs an operation with these effects. Each has its name, and the order that is its reference.
    pub(super) async fn operate(&self, number: u32, effects: Vec<(&'static str, Option<u32>, Reply)>) {
        let effects = effects.into_iter().map(|(name, order, reply)| (name, order.map(reference), reply));
        self.operate_with_references(number, effects.collect()).await;
    }

    pub(super) async fn operate_with_references(
        &self,
        number: u32,
        effects: Vec<(&'static str, Option<String>, Reply)>,
    ) {
        let calls = Arc::clone(&self.calls);
        let work = async move |mut op: Operation| {
            for (name, reference, reply) in effects {
                let name = EffectName::from(name);
                let name = if let Some(reference) = reference { name.reference(reference) } else { name };
                let calls = Arc::clone(&calls);
                let call = async move |key: idem::engine::ProviderKey| match reply {
                    Reply::Value(value) => Ok(value),
                    Reply::Refusal => Err(idem::Fault::not_done("refused")),
                    Reply::Silence => {
                        calls.lock().expect("no panic").push((number, key.hex(), key.uuid()));
                        Err(idem::Fault::unknown("timeout"))
                    }
                };
                let _: Value = op.effect(name, Effect::at_most_once(), call).await?;
            }
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &())?).await?)
        };
        let engine = Engine::new(Arc::clone(&self.store));
        drop(engine.run(Self::id(number), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    }

    /// Pays in an operation of its own.
    pub(super) async fn payment(&self, number: u32, order: Option<u32>, result: Value) {
        self.operate(number, vec![("payment", order, Reply::Value(result))]).await;
    }

    /// Pays, and then loses the refund in the same operation.
    async fn payment_and_refund(&self, order: u32, id: &str) {
        let effects =
            vec![("payment", None, Reply::Value(json!(id))), ("charge", Some(order), Reply::Silence)];
        self.operate(order, effects).await;
    }
}

#[tokio::test]
async fn an_id_without_a_digit_is_booked_and_compared_like_any_other() {
    let it = Incident::on_sqlite().await.with_earlier(["re_7kPq2xWm9A", "re_bQwErTyUiO"], 3).await;
    let file = "key,status,Refund ID\nK1,refunded,re_gHwKcRtMyb";
    let flags = ["--happened=refunded=<Refund ID>"];
    assert_eq!(it.preview(file, &flags, &[]).await, ["re_gHwKcRtMyb invoice 1"]);
    let said = it.reconcile(file.replace("K1", &it.key(1)), &[flags[0], "--dry-run"]).await;
    assert!(!said.text.contains("Warning"), "{said:?}");
    for (rows, cause) in [
        ("K1,not done,re_gHwKcRtMyb", "it has a result"),
        ("K1,happened,re_gHwKcRtMyb\nK2,happened,re_gHwKcRtMyb", "one id is given for several calls"),
        ("K1,happened,re_bQwErTyUiO", "its id is a result of another operation"),
        ("K1,happened,null", "has no value, only null"),
        ("K1,happened,None", "--any-shape"),
        ("K1,happened,NaN", "--any-shape"),
        ("K1,happened,\\N", "--any-shape"),
        ("K1,happened,—", "--any-shape"),
    ] {
        assert_eq!(it.preview(format!("key,status,id\n{rows}"), &[], &[cause]).await, NONE);
    }
}

#[tokio::test]
async fn a_row_with_only_a_reference_is_asked_for_what_is_still_missing() {
    let it = Incident::on_sqlite().await.with_earlier(["re_1001", "re_1002"], 1).await;
    let file = export(&[("Sale", "Completed", "re_1003", 1)]);
    let flags =
        ["--status-column=Type", "--where=Type=Sale", ABOUT_REFUNDS, "--happened=Sale=<Transaction ID>"];
    let said = it.reconcile(&file, &[&flags[..], &["--dry-run"]].concat()).await.text;
    assert!(said.contains("another column than the status") && !said.contains("(--effect)"), "{said}");
    let flags = [&flags[..], &["--all-rows"]].concat();
    assert_eq!(it.preview(&file, &flags, &[]).await, ["re_1003 invoice 1"]);
}

#[tokio::test]
async fn a_file_without_a_match_shows_a_cell_that_was_compared() {
    let it = Incident::on_sqlite().await;
    it.send(1, "13708974323", None).await;
    let cell = r#"The column "Reference" was compared, and its first cell is "13708974323.0""#;
    let file = "Reference,Status,ID\n13708974323.0,Paid,ch_1";
    assert_eq!(it.preview(file, &["--happened=Paid"], &[cell]).await, NONE);
}

#[tokio::test]
async fn any_shape_overrides_the_guess_that_a_number_was_rounded() {
    let it = Incident::on_sqlite().await.with_earlier(["8835511210680001", "8835511210680002"], 1).await;
    let file = "key,status,id\nK1,happened,8835511210689870";
    assert_eq!(it.preview(file, &[], &["a spreadsheet has rounded", "--any-shape"]).await, NONE);
    let parts = [r#"with "8835511210689870""#, "Warning: row 2: the number ends in zeros"];
    assert_eq!(it.preview(file, &["--any-shape"], &parts).await.len(), 1);
    let damaged = "key,status,id\nK1,happened,8.83551E+15";
    assert_eq!(it.preview(damaged, &["--any-shape"], &["a spreadsheet has rounded"]).await, NONE);
}

#[tokio::test]
async fn an_amount_is_never_an_id() {
    let it = Incident::on_sqlite().await;
    it.lose(1..=2).await;
    let file = "key,status,Refund ID,Cents\nK1,ok,re_1,2500\nK2,ok,re_1,2600";
    for cents in ["<Cents>", r#""<Cents>""#] {
        let flag = format!(r#"--happened=ok={{"refund":"<Refund ID>","cents":{cents}}}"#);
        assert_eq!(it.preview(file, &[&flag], &["one id is given for several calls"]).await, NONE);
    }
    let file = "key,status,Cents\nK1,no,2500\nK2,no,2500";
    it.preview(file, &[r#"--happened=no={"declined":<Cents>}"#], &["decides 2 of 2"]).await;
}

#[tokio::test]
async fn by_reference_the_id_of_a_payment_is_never_booked_as_its_refund() {
    let it = Incident::on_sqlite().await;
    it.payment(101, None, json!("5TY05013RG002845M")).await;
    it.lose([1]).await;
    it.payment_and_refund(2, "7KX05013RG002846N").await;
    let with_customer = r#"--happened=Completed={"id":"<Transaction ID>","customer":"<Customer ID>"}"#;
    for (id, order) in [("5TY05013RG002845M", 1), ("7KX05013RG002846N", 2)] {
        let file = export(&[("Payment", "Completed", id, order)]);
        for flags in [&[COMPLETED][..], &[COMPLETED, "--where=Currency=USD"], &[WITH_CENTS], &[with_customer]]
        {
            assert_eq!(it.preview(&file, flags, &["row 2: its id is a result of"]).await, NONE, "{flags:?}");
        }
    }
    // A capture returns the id of its payment.
    let capture = "key,status,id\nK2,happened,7KX05013RG002846N";
    assert_eq!(it.preview(capture, &[], &["Warning: row 2: its id is a result of payment"]).await.len(), 1);
}

#[tokio::test]
async fn a_shared_reference_decides_only_for_the_named_effect() {
    let it = Incident::on_sqlite().await;
    it.payment(101, Some(1), json!({ "id": "tr_gHwKcRtMyb", "customer": "cus_77" })).await;
    it.lose([1]).await;
    let payment = ("Payment", "Completed", "tr_gHwKcRtMyb", 1);
    let refund = ("Refund", "Completed", "re_1", 1);
    let flags = [COMPLETED, REFUNDS];
    let stated = [COMPLETED, REFUNDS, ABOUT_REFUNDS];
    let first = "    Type: Refund; Status: Completed; Transaction ID: re_1; Currency";
    assert_eq!(it.preview(export(&[payment, refund]), &stated, &[first]).await, ["re_1 invoice 1"]);
    let remedy =
        ["the key fits several calls, since it is also the reference of payment of", "provider keys"];
    let other_payment = ("Payment", "Completed", "tr_other", 1);
    for (rows, flags) in [
        (&[payment, refund][..], &flags[..1]),
        (&[refund], &flags),
        (&[other_payment, refund], &flags),
        (&[payment, refund], &[COMPLETED, "--where=Type=Payment"]),
    ] {
        assert_eq!(it.preview(export(rows), flags, &remedy).await, NONE, "{rows:?}");
    }
    // The filter does not tell two refunds apart.
    it.send(103, &reference(1), Some(json!("re_0"))).await;
    let file = export(&[payment, ("Fee", "Completed", "re_0", 1), ("Refund", "Completed", "re_2", 1)]);
    assert_eq!(
        it.preview(file, &stated, &["the key fits several calls", "also the reference of charge of"]).await,
        NONE
    );
}

#[tokio::test]
async fn a_row_that_has_only_a_reference_and_no_id_decides_nothing() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    let file = export(&[("Refund", "failed", "re_1", 1)]);
    for meaning in ["--not-done=failed", r#"--happened=failed="Declined""#] {
        for filter in [REFUNDS, "--where=Currency=USD", "--all-rows"] {
            let cause = [
                "row 2: it matches only by its reference and has no id",
                "provider keys or the console's list",
            ];
            assert_eq!(it.preview(&file, &[meaning, filter, ABOUT_REFUNDS], &cause).await, NONE);
        }
    }
}

#[tokio::test]
async fn two_ids_for_one_reference_hold_up_only_that_operation() {
    let it = Incident::on_sqlite().await;
    it.lose([1, 9]).await;
    let rows = [("ch_1", 1), ("ch_8", 9), ("ch_9", 9)].map(|(id, order)| ("Payment", "Completed", id, order));
    let parts = ["may have been done twice", "Warning: rows 3 to 4: one reference has several ids"];
    let flags = [COMPLETED, ABOUT_REFUNDS, "--all-rows"];
    assert_eq!(it.preview(export(&rows), &flags, &parts).await, ["ch_1 invoice 1"]);

    it.payment(101, Some(9), json!("ch_8")).await;
    assert_eq!(it.preview(export(&rows), &flags, &["rows of other calls"]).await, NONE);
}

#[tokio::test]
async fn a_result_without_brackets_gets_a_warning() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    let file = "key,status,Charge ID\nK1,paid,ch_1";
    it.preview(file, &["--happened=paid=Charge ID"], &["Warning: the result", "write <Charge ID>"]).await;
}

/// Each order was paid, and those with an even number were refunded. Some payments failed at first, and some are
/// in doubt beside their refunds. A file may leave any call in doubt, but must not decide one wrongly.
#[tokio::test]
async fn an_export_of_payments_and_refunds_moves_no_money_twice_with_ids_of_any_shape() {
    const ORDERS: u32 = 16;
    const LETTERS: &str = "abcdefghjkmnpqrstvwxyzABCDEFGHJKMNPQRSTVWXYZ";
    const CHOICES: [&[&str]; 7] = [
        &[REFUNDS],
        &[REFUNDS, ABOUT_REFUNDS],
        &["--where=Type=Payment", ABOUT_PAYMENTS],
        &["--where=Currency=USD"],
        &["--where=Currency=USD", ABOUT_REFUNDS],
        &[ABOUT_REFUNDS, "--all-rows"],
        &[],
    ];
    let is_payment_in_doubt = |order: u32| order > 12;
    let has_failed_payment = |order: u32| order % 4 == 2;
    let shapes = [
        ("re_", LETTERS, 10),
        ("re_", "abcdefghjkmnpqrstvwxyzABCDEFGH0123456789", 10),
        ("", "abcdefghjkmnpqrstvwxyz", 8),
        ("", "ABCDEFGHJKMNPQRSTVWXYZ0123456789", 17),
        ("88", "123456789", 14),
        ("", "123456789", 6),
    ];
    let seeds = env::var("IDEM_SEEDS").map_or(21, |it| it.parse().expect("a number"));
    for (number, (prefix, alphabet, length)) in (0..).zip(shapes) {
        let it = Incident::on_sqlite().await;
        let mut random = fastrand::Rng::with_seed(number);
        let mut id = || {
            let characters =
                (0..length).map(|_| random.choice(alphabet.as_bytes()).map(|it| char::from(*it)));
            prefix.to_owned() + &characters.flatten().collect::<String>()
        };
        let ledger: Vec<_> = (1..=ORDERS).map(|order| (order, id(), id())).collect();
        let failed_payments: Vec<_> = (0..=ORDERS).map(|_| id()).collect();
        for (order, payment, _) in &ledger {
            if has_failed_payment(*order) {
                it.operate(200 + order, vec![("payment", Some(*order), Reply::Refusal)]).await;
            }
            if is_payment_in_doubt(*order) {
                it.operate(100 + order, vec![("payment", Some(*order), Reply::Silence)]).await;
                it.lose([*order]).await;
            } else if order % 3 == 0 {
                it.payment_and_refund(*order, payment).await;
            } else {
                it.payment(100 + order, (order % 3 == 1).then_some(*order), json!(payment)).await;
                it.lose([*order]).await;
            }
        }
        let mut decided = [0; CHOICES.len()];
        for seed in 0..seeds {
            let mut random = fastrand::Rng::with_seed(seed);
            let choice = usize::try_from(seed).expect("small") % CHOICES.len();
            // Only the id that idem has stored for a payment can show that the person is wrong.
            let is_wrong = CHOICES[choice].contains(&ABOUT_REFUNDS) && !CHOICES[choice].contains(&REFUNDS);
            let mut rows = Vec::new();
            for ((order, payment, refund), failed) in ledger.iter().zip(&failed_payments) {
                let status = if order % 2 == 0 { "Completed" } else { "Denied" };
                let has_payment = random.u8(..4) > 0 && !(is_wrong && is_payment_in_doubt(*order));
                let has_failure = random.u8(..4) > 0 && has_failed_payment(*order);
                rows.extend(has_failure.then_some(("Payment", "Denied", &**failed, *order)));
                rows.extend(has_payment.then_some(("Payment", "Completed", &**payment, *order)));
                rows.extend((random.u8(..4) > 0).then_some(("Refund", status, &**refund, *order)));
            }
            random.shuffle(&mut rows);
            let mut flags = vec![[COMPLETED, WITH_CENTS][random.usize(..2)], "--not-done=Denied"];
            flags.extend(CHOICES[choice]);
            let file = export(&rows);
            let said = it.reconcile(&file, &[&flags[..], &["--dry-run", "--json"]].concat()).await;
            let said: Value = serde_json::from_str(&said.text).expect(&said.error);
            for decision in said["decisions"].as_array().expect("a list") {
                let finding = decision["finding"].as_str().expect("text");
                let about = ledger.iter().find(|(order, ..)| finding.contains(&reference(*order)));
                let (order, payment, refund) = about.expect("an order");
                let truth = match order % 2 {
                    _ if finding.starts_with("payment") => payment,
                    0 => refund,
                    _ => panic!("seed {seed}, {flags:?}: a reference has decided a denial: {finding}"),
                };
                assert!(finding.contains(truth), "seed {seed}, {flags:?}: {finding}\n{file}");
                assert_eq!(finding.starts_with("payment"), flags.contains(&ABOUT_PAYMENTS), "{finding}");
                decided[choice] += 1;
            }
        }
        assert!(
            decided.iter().sum::<u64>() >= seeds,
            "only {decided:?} decisions with ids such as {}",
            ledger[0].1
        );
        let [without_effect, about_refunds, about_payments, ..] = decided;
        let rounds = seeds / CHOICES.len() as u64;
        let is_useful = without_effect == 0 && about_refunds >= 5 * rounds && about_payments >= rounds;
        assert!(is_useful, "only {decided:?} decisions with ids such as {}", ledger[0].1);
    }
}

#[tokio::test]
async fn the_row_of_a_payment_is_not_the_row_of_its_missing_refund() {
    let it = Incident::on_sqlite().await;
    for order in 1..=4 {
        it.payment(100 + order, Some(order), json!(format!("PAY{order}000"))).await;
    }
    it.lose(1..=4).await;
    let file = export(&[
        ("Payment", "Completed", "PAY1000", 1),
        ("Refund", "Completed", "REF1000", 1),
        ("Payment", "Completed", "PAY2000", 2),
        ("Payment", "Settled", "PAY3000", 3),
        // No call has this id, so the row may be that of the refund.
        ("Reversal", "Completed", "REF4000", 4),
    ]);
    let left = ["1 call with an unusable row, and 2 without a row"];
    assert_eq!(it.preview(file, &[COMPLETED, REFUNDS, ABOUT_REFUNDS], &left).await, ["REF1000 invoice 1"]);
}

#[tokio::test]
async fn refusals_that_differ_only_in_the_operation_are_one_sentence_except_in_json() {
    let it = Incident::on_sqlite().await;
    for order in 1..=3 {
        it.payment(100 + order, Some(order), json!(format!("PAY{order}000"))).await;
    }
    it.lose(1..=3).await;
    let file = export(
        &[1, 2, 3].map(|order| ("Refund", "Completed", ["REF1", "REF2", "REF3"][order as usize - 1], order)),
    );
    let said = it.reconcile(&file, &[COMPLETED, "--dry-run"]).await;
    assert!(
        said.text.matches("fits several calls").count() == 1 && said.text.contains("The same holds for row"),
        "{said:?}"
    );
    let said = it.reconcile(&file, &[COMPLETED, "--dry-run", "--json"]).await;
    assert_eq!(said.text.matches("fits several calls").count(), 3, "{said:?}");
}
