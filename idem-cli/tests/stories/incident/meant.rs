//! An action hits only what the operator has meant, and no default gives a false all-clear.

use super::{
    mixed::{ABOUT_REFUNDS, COMPLETED, REFUNDS, Reply, export, reference},
    slips::NONE,
    *,
};

on_both! {
    one_id_for_two_orders_gets_a_warning
    a_file_repeats_no_call_whose_twin_may_have_paid
}

impl Incident {
    #[expect(clippy::disallowed_methods, reason = "a dead letter needs a time")]
    pub(super) async fn bury(&self, topic: &str, errors: &[String]) {
        let now = std::time::SystemTime::now();
        let letter = |error: &String| {
            let mut it = StoredMessage::default();
            (it.id, it.created_at, it.due_at) = (uuid::Uuid::new_v4(), now, now);
            (it.topic, it.content_type) = (topic.to_owned(), "a/b".to_owned());
            (it.dead_at, it.error) = (Some(now), Some(error.clone()));
            Row::Message(it.into())
        };
        self.store.import_rows(&errors.iter().map(letter).collect::<Vec<_>>()).await.expect("letters");
    }

    pub(super) async fn settle(&self, order: u32, findings: &[&str], flag: &str) -> Said {
        let shown = self.json(&["show", &Self::id(order).name()]).await;
        let seen = format!("{}@{}", Self::id(order).name(), shown["version"].as_str().expect("a version"));
        self.idem(&[&["settle", &seen, "--why=checked", flag], findings].concat()).await
    }

    /// Leaves a payout to each of these people in doubt, in one operation. Each has its name as its reference.
    pub(super) async fn lose_payouts(&self, order: u32, people: [&'static str; 2]) {
        let work = async move |mut op: Operation| {
            let names = people.map(|it| (EffectName::from(format!("payout {it}")).reference(it), ()));
            let call = async |(), _| {
                // Both calls have started before either fails.
                tokio::task::yield_now().await;
                Err::<String, _>(idem::Fault::unknown("timeout"))
            };
            op.effects(names, Effect::at_most_once(), 2, call).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &())?).await?)
        };
        let engine = Engine::new(Arc::clone(&self.store));
        drop(engine.run(Self::id(order), Fingerprint::of("a").finish(), &Policy::default(), work).await);
    }
}

#[tokio::test]
async fn dead_letters_are_grouped_by_their_cause_whatever_their_ids() {
    let causes = [
        "SNS refused the message: InvalidParameterException (request ID)",
        "SNS refused the message: KMSThrottlingException (request ID)",
        "Lambda refused the message: EC2ThrottledException (request ID)",
        "Lambda refused the message: EC2AccessDeniedException (request ID)",
        "Message production error: MessageSizeTooLarge (request ID)",
        "Message production error: NotEnoughReplicas (request ID)",
        "Message production error: TopicAuthorizationFailed (request ID)",
        "jetstream error: maximum messages exceeded (code 503, error code 10077) (request ID)",
        "jetstream error: maximum bytes exceeded (code 503, error code 10077) (request ID)",
        "Stripe: 429 Too Many Requests: rate_limit (request ID)",
        "Stripe: 429 Too Many Requests: lock_timeout (request ID)",
    ];
    let ids = ["0b9c41d2-5e0f-4c55-9d0e-6a1f7f0a2b11", "req_8f2KdXq0PzLmNa", "req_AbCdEfGhIjKlMn"];
    let it = Incident::on_sqlite().await;
    it.bury("order.paid", &causes.map(|cause| ids.map(|id| cause.replace("ID", id))).concat()).await;
    let listed = it.idem(&["outbox"]).await.text;
    for cause in causes {
        let row = listed.lines().find(|row| row.contains(&cause.replace("ID", "#"))).expect(&listed);
        assert!(row.starts_with("3 "), "{listed}");
    }
    let asked = it.idem(&["outbox", "discard", "--error=KMSThrottlingException", "--dry-run"]).await.text;
    assert!(asked.contains(" of order.paid: SNS refused the message: KMSThrottlingException"), "{asked}");
}

async fn one_id_for_two_orders_gets_a_warning(it: Incident) {
    const REUSED: &str = "gets an id that is also the result of";
    it.lose(1..=2).await;
    let first = it.settle(1, &["--happened=charge=re_3QK9abcdef1234"], "--yes").await;
    assert!(first.code == 0 && !first.text.contains("Warning"), "{first:?}");
    // The first is still open, and then completed.
    for _ in 0..2 {
        let said = it.settle(2, &["--happened=charge=re_3QK9abcdef1234"], "--dry-run").await;
        assert!(said.text.contains(&format!("{REUSED} charge of {}", Incident::id(1).name())), "{said:?}");
        it.retry(1).await.expect("booked");
    }
    assert!(!it.settle(2, &["--happened=charge=re_3QK9abcdef9999"], "--dry-run").await.text.contains(REUSED));

    it.lose_payouts(3, ["ann", "bob"]).await;
    let said =
        it.settle(3, &["--happened=payout ann=po_7001", "--happened=payout bob=po_7001"], "--dry-run").await;
    assert!(said.text.contains(&format!("{REUSED} payout ann")), "{said:?}");
}

async fn a_file_repeats_no_call_whose_twin_may_have_paid(it: Incident) {
    // Last month's payment, which is no twin.
    it.send(104, &reference(4), Some(json!("ch_104"))).await.expect("paid");
    let mut old = it.store.find(&Incident::id(104)).await.expect("a read").expect("a record");
    let other = Incident::on_sqlite().await;
    old.created_at -= Duration::from_hours(30 * 24);
    other.store.import_rows(&[Row::Record(old.into())]).await.expect("a record");
    other.lose([4]).await;
    let denied = ["--not-done=Denied"];
    assert_eq!(other.preview("key,status\nK4,Denied", &denied, &["began at"]).await, ["invoice 4 again"]);

    it.send(101, &reference(1), Some(json!("ch_101"))).await.expect("paid");
    it.lose(1..=5).await;
    it.send(102, &reference(2), Some(json!("ch_102"))).await.expect("paid");
    it.send(103, &reference(3), None).await;
    let file = "key,status\nK1,Denied\nK2,Denied\nK3,Denied\nK5,Denied";
    let twin = Incident::id(101).name();
    let parts = [&*twin, "decide it alone", "(row 3), ", "(row 4).", "decides 1 of 6"];
    assert_eq!(it.preview(file, &denied, &parts).await, ["invoice 5 again"]);
    assert_eq!(it.preview("key,status,id\nK2,happened,ch_2", &[], &[]).await, ["ch_2 invoice 2"]);
    assert_eq!(it.settle(2, &["--not-done=charge"], "--yes").await.code, 0);
}

#[tokio::test]
async fn only_a_declined_twin_has_certainly_not_paid() {
    let it = Incident::on_sqlite().await;
    it.lose(1..=2).await;
    for (order, status) in [(1, "409"), (2, "402")] {
        it.send(100 + order, &reference(order), None).await;
        let name = Incident::id(100 + order).name();
        let seen = format!("{name}@{}", it.json(&["show", &name]).await["version"].as_str().unwrap());
        assert_eq!(it.idem(&["answer", &seen, status, "--why=by hand", "--yes"]).await.code, 0);
    }
    let file = "key,status\nK1,Denied\nK2,Denied";
    assert_eq!(it.preview(file, &["--not-done=Denied"], &["decide it alone"]).await, ["invoice 2 again"]);
}

#[tokio::test]
async fn a_row_that_cannot_be_decoded_lets_no_other_row_repeat_its_call() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    let file = b"key;Typ;status;id\nK1;Refund;Failed;re_0\nK1;Refund\xa0;Paid;re_1";
    let flags = ["--where=Typ=Refund", "--not-done=Failed", "--happened=Paid"];
    assert_eq!(it.preview(file, &flags, &["row 3", "--encoding windows-1252"]).await, NONE);
}

#[tokio::test]
async fn a_row_that_matches_only_by_reference_decides_once_its_kind_is_stated() {
    let it = Incident::on_sqlite().await;
    it.lose([1]).await;
    // idem has no record of this payment.
    let payment = ("Payment", "Completed", "ch_1", 1);
    for flags in
        [&[][..], &[ABOUT_REFUNDS], &["--where=Type=Payment"], &[ABOUT_REFUNDS, "--where=Status=Completed"]]
    {
        let flags = [&[COMPLETED], flags].concat();
        assert_eq!(it.preview(export(&[payment]), &flags, &["matches only by its reference"]).await, NONE);
    }
    let refund = ("Refund", "Completed", "re_1", 1);
    assert_eq!(
        it.preview(export(&[payment, refund]), &[COMPLETED, ABOUT_REFUNDS, REFUNDS], &[]).await,
        ["re_1 invoice 1"]
    );
    assert_eq!(
        it.preview(export(&[refund]), &[COMPLETED, ABOUT_REFUNDS, "--all-rows"], &[]).await,
        ["re_1 invoice 1"]
    );
    assert_eq!(it.preview("key,status,id\nK1,happened,re_1", &[], &[]).await, ["re_1 invoice 1"]);

    let by_beginning = [COMPLETED, "--effect=c*", "--all-rows"];
    assert_eq!(it.preview(export(&[payment]), &by_beginning, &["matches only by its reference"]).await, NONE);

    it.lose_payouts(2, ["ann", "bob"]).await;
    let file = "reference,status,id\nann,happened,po_7001\nbob,happened,po_7002";
    let said = it.reconcile(file, &["--effect=payout *", "--all-rows", "--dry-run"]).await;
    assert!(said.text.contains("decides 1 of 2") && said.text.contains("po_7002"), "{said:?}");
}

#[tokio::test]
async fn an_audit_that_could_pass_an_empty_export_does_not_run() {
    let it = Incident::on_sqlite().await;
    let [export, booked] = [("export.csv", "id,status\n"), ("booked.txt", "ch_1\n")].map(|(name, text)| {
        let path = it.folder.path().join(name);
        fs::write(&path, text).expect("written");
        path.display().to_string()
    });
    let audit = async |flags: &[&str]| {
        it.idem(
            &[&["audit", &export, "--booked", &booked, "--id-column=id", "--effect=charge"], flags].concat(),
        )
        .await
    };
    let said = audit(&[]).await;
    assert!(
        said.code == 2 && said.error.contains("--expect") && said.error.contains("--min-paid"),
        "{said:?}"
    );
    assert_eq!(audit(&["--min-paid=0"]).await.code, 0);
    assert_eq!(audit(&["--expect", &booked]).await.code, 5);
}

#[tokio::test]
async fn requests_in_need_of_a_retry_get_no_all_clear_and_pass_the_check() {
    let it = Incident::on_sqlite().await;
    it.operate(1, vec![("charge", Some(1), Reply::Refusal)]).await;
    assert!(it.idem(&[]).await.text.contains("No failure was found"));
    let job =
        idem::Job::new(&Engine::new(Arc::clone(&it.store)), "mail", async |mut op: Operation, (): ()| {
            Ok(op
                .effect("mail", Effect::repeatable(), async |_| Err::<(), _>(idem::Fault::unknown("502")))
                .await?)
        });
    assert!(job.run(1, ()).await.is_err());
    let said = it.idem(&[]).await.text;
    assert!(said.contains("1 in need of a retry") && !said.contains("No failure was found"), "{said}");
    assert_eq!(it.idem(&["--check"]).await.code, 0);
}
