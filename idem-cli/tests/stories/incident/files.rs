//! Decisions from a provider's export.

use super::*;

on_both! {
    fifty_are_settled_from_one_file_in_each_dialect
    what_a_file_does_not_say_clearly_stays_in_doubt
    the_row_of_an_ended_operation_does_not_decide_a_later_one
    one_id_is_not_the_result_of_two_calls
}

impl Incident {
    pub(super) async fn reconcile(&self, file: impl AsRef<[u8]>, arguments: &[&str]) -> Said {
        let path = self.folder.path().join("export.csv");
        // Without its last line end, a file may be cut short.
        let is_open = str::from_utf8(file.as_ref())
            .is_ok_and(|text| !text.ends_with(['\n', '\r']) && !text.contains('\0'));
        fs::write(&path, [file.as_ref(), if is_open { b"\n" } else { b"" }].concat()).expect("written");
        self.idem(&[&["reconcile", path.to_str().expect("text"), "--why=the export"], arguments].concat())
            .await
    }
}

async fn fifty_are_settled_from_one_file_in_each_dialect(incident: Incident) {
    incident.pay(1001, json!("ch_0")).await.expect("paid");
    incident.lose(1..=50).await;
    let rows = |row: &dyn Fn(u32) -> String| (1..=50).map(row).collect::<String>();
    let plain = rows(&|order| format!("{},ch_{order}\n", incident.key(order)));
    let german =
        rows(&|order| format!("ch_{order};25,00;bezahlt;{}\r\n", incident.keys(order).1.to_uppercase()));
    let described = rows(&|order| format!("\"invoice {order}, 25 EUR\"\tch_{order}\t25\r\n"));
    let wide = format!("\u{feff}Text\tCharge\tSum\r\n{described}");
    let all = &["--happened=*"][..];
    let dialects: [(Vec<u8>, &[&str]); 6] = [
        (format!("provider_key,result\n{plain}").into(), all),
        (format!("\u{feff}PROVIDER KEY;Result\r\n{}", plain.replace(',', ";")).into(), all),
        (format!("Payments, December\n\nKey,ID\n{plain}").into(), all),
        (
            format!("Zahlungen;;;\r\nid;Betrag;Zahlungsstatus;Kennung\r\n{german}").into(),
            &["--happened=Bezahlt"],
        ),
        (
            wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            &["--key-column=text", "--happened=*=<charge>", "--effect=charge", "--all-rows"],
        ),
        (format!("key,id\n{plain}{plain}").into(), all),
    ];
    for (file, arguments) in &dialects {
        let said = incident.reconcile(file, &[arguments, &["--dry-run"][..]].concat()).await;
        assert!(said.code == 0 && said.text.contains("decides 50 of 50"), "{said:?}");
        assert!(said.text.contains(r#"charge happened, with "ch_17" (invoice 17, 25 EUR)"#), "{said:?}");
    }
    assert_eq!(incident.reconcile(&dialects[0].0, all).await.code, 3, "there is no terminal to ask on");
    assert_eq!(incident.json(&[]).await["in_doubt"], 50);

    let said = incident.reconcile(&dialects[2].0, &["--happened=*", "--yes"]).await;
    assert!(said.code == 0 && said.text.ends_with("50 decisions are written.\n"), "{said:?}");
    let log = incident.idem(&["log"]).await.text;
    assert!(
        log.matches("anna").count() == 50 && log.contains("charge happened  the export, row 4\n"),
        "{log}"
    );
    for order in 1..=50 {
        assert_eq!(incident.retry(order).await, Some(json!(format!("ch_{order}"))));
    }
    assert_eq!(
        incident.reconcile(&dialects[2].0, &["--happened=*", "--yes"]).await.code,
        3,
        "nothing is decided twice"
    );
}

async fn what_a_file_does_not_say_clearly_stays_in_doubt(incident: Incident) {
    incident.pay(1001, json!({ "Paid": { "id": "ch_0" } })).await.expect("paid");
    incident.pay(1003, json!("Declined")).await.expect("declined");
    incident.lose([11]).await;
    let again = incident.reconcile(format!("key,status\n{},not done", incident.key(11)), &["--yes"]).await;
    assert_eq!(again.code, 0, "{again:?}");
    incident.lose((1..=9).chain(11..=12)).await;
    let rows = [
        (1, "paid,ch_1"),
        (2, "declined,ch_2"),
        (3, "failed,"),
        (4, "pending,ch_4"),
        (5, "paid,ch_5"),
        (5, "paid,ch_55"),
        (6, "failed,"),
        (6, "pending,ch_6"),
        (7, "failed,"),
        (7, "paid,ch_7,25,00"),
        (8, "paid,1.23457E+11"),
        (9, "paid,"),
        (11, "failed,"),
        (1001, "paid,ch_0"),
    ];
    let file = rows.map(|(order, rest)| format!("{},{rest}\n", incident.key(order))).concat();
    let file = format!("key,status,id\n{file}");
    let meanings =
        [r#"--happened=paid={"Paid":{"id":"<id>"}}"#, "--happened=declined=Declined", "--not-done=failed"];

    let unexplained = incident.reconcile(&file, &["--yes"]).await;
    assert!(
        unexplained.code == 3
            && unexplained.text.contains(r#"--happened paid="${RESULT:?}" or --not-done paid"#),
        "{unexplained:?}"
    );
    let misshapen = incident.reconcile(&file, &["--happened=paid", "--yes"]).await;
    assert!(
        misshapen.code == 3 && misshapen.text.contains("(row 2): the result of charge is usually"),
        "{misshapen:?}"
    );
    let blind = incident.reconcile(file.replace("status", "Zustand"), &["--yes"]).await;
    assert!(blind.code == 3 && blind.text.contains("no column has a status"), "{blind:?}");
    let headless = incident.reconcile(file.replace("key,status,id\n", ""), &["--yes"]).await;
    assert!(headless.code == 3 && headless.error.contains("no header"), "{headless:?}");
    assert_eq!(incident.reconcile(&file, &["--happened=paid", "--not-done=PAID"]).await.code, 2);

    let said = incident.reconcile(&file, &[&meanings[..], &["--yes"]].concat()).await;
    for named in [
        r#"rows 5, 9: say what the status "pending" means"#,
        "(rows 6 to 7): the rows differ about charge",
        "(rows 8 to 9), ",
        "row 11: it does not have the 3 cells",
        "(rows 10 to 11): one of its rows cannot be used",
        "row 12: a spreadsheet has rounded",
        r#"row 13: "id" is empty"#,
        "row 14: the operation has run again",
        "No operation in doubt matches row 15",
        "decides 3 of 11",
    ] {
        assert!(said.code == 5 && said.text.contains(named), "{named}: {said:?}");
    }
    assert_eq!(incident.retry(1).await, Some(json!({ "Paid": { "id": "ch_1" } })));
    assert_eq!(incident.retry(2).await, Some(json!("Declined")));
    assert_eq!(incident.retry(3).await, Some(json!("again")));
    assert_eq!(incident.json(&[]).await["in_doubt"], 8);
}

#[tokio::test]
async fn a_reference_decides_only_if_it_names_one_call() {
    let incident = Incident::on_sqlite().await;
    for (order, reference) in [(1, "invoice 1"), (2, "invoice 1"), (3, "invoice 3"), (4, "invoice 4")] {
        incident.send(order, reference, None).await;
    }
    let said = incident
        .reconcile(
            "Reference,id\ninvoice 1,ch_1\ninvoice 3,ch_3\ninvoice,ch_4",
            &["--happened=*", "--effect=charge", "--all-rows", "--dry-run"],
        )
        .await;
    assert!(
        said.text.contains("row 2: the key fits several calls") && said.text.contains("decides 1 of 4"),
        "{said:?}"
    );
    // The provider has another key for this reference, so the row may be about another call.
    let said = incident
        .reconcile("Idempotency key,Reference,id\nother,invoice 3,ch_3", &["--happened=*", "--yes"])
        .await;
    assert!(
        said.code == 3 && said.text.contains(r#"the column "Reference" has keys or references"#),
        "{said:?}"
    );
}

async fn the_row_of_an_ended_operation_does_not_decide_a_later_one(incident: Incident) {
    incident.send(1, "invoice 1", Some(json!("ch_1"))).await.expect("paid");
    incident.send(2, "invoice 1", None).await;
    incident.send(3, "invoice 3", None).await;
    for (row, cause) in
        [("not done,", "row 2: it matches only by"), ("happened,ch_1", "row 2: the key fits several calls")]
    {
        let file = format!("reference,status,id\ninvoice 1,{row}\ninvoice 3,happened,ch_3");
        let said = incident.reconcile(file, &["--effect=charge", "--all-rows", "--dry-run"]).await;
        assert!(said.text.contains(cause) && said.text.contains("decides 1 of 2"), "{said:?}");
    }
    let said =
        incident.reconcile(format!("key,id\n{},ch_2", incident.key(2)), &["--happened=*", "--dry-run"]).await;
    assert!(said.text.contains("decides 1 of 2"), "{said:?}");
}

async fn one_id_is_not_the_result_of_two_calls(incident: Incident) {
    incident.lose(1..=7).await;
    let rows = ["paid,re_1,", "paid,re_1,", "paid,re_3,", "no,,51", "no,,51", "paid,#N/A,", "paid,NULL,"];
    let rows = (1..).zip(rows).map(|(order, rest)| format!("{},{rest}\n", incident.key(order)));
    let file = "key,status,Refund ID,code\n".to_owned() + &rows.collect::<String>();
    let meanings = [r#"--happened=paid={"Done":"<Refund ID>"}"#, r#"--happened=no={"No":<code>}"#, "--yes"];
    let said = incident.reconcile(file, &meanings).await;
    for named in ["rows 2 to 3: one id is given for several calls", "rows 7 to 8: \"Refund ID\" has no value"]
    {
        assert!(said.text.contains(named) && said.text.contains("decides 3 of 7"), "{named}: {said:?}");
    }
    assert_eq!(incident.retry(5).await, Some(json!({ "No": 51 })));
}
