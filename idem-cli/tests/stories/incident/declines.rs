//! A decline must not be booked as paid.

use super::*;

on_both! {
    a_bare_null_is_never_booked_as_text
    two_statuses_with_one_result_get_a_warning
    the_preview_names_the_calls_without_a_row
    a_decline_stays_in_doubt_if_a_row_of_another_try_is_left_out
    a_paid_row_that_is_left_out_keeps_its_call_in_doubt
}

async fn a_bare_null_is_never_booked_as_text(incident: Incident) {
    incident.pay(1001, json!("ch_0")).await.expect("paid");
    incident.lose(1..=2).await;
    let file = |order| format!("key,status,id\n{},Failed,ch_{order}\n", incident.key(order));
    let said = incident.reconcile(file(1), &["--happened=Failed=null", "--yes"]).await;
    assert!(
        said.code == 3 && said.text.contains("bare null") && said.text.contains("--any-shape"),
        "{said:?}"
    );
    let shown = incident.idem(&["show", "order-1"]).await.text;
    let seen = shown.split(' ').next().expect("a version");
    let said = incident.idem(&["settle", seen, "--happened=charge=null", "--why=declined", "--yes"]).await;
    assert!(said.code == 3 && said.error.contains("bare null"), "{said:?}");

    incident.reconcile(file(1), &["--happened=Failed=null", "--any-shape", "--yes"]).await;
    incident.reconcile(file(2), &[r#"--happened=Failed="null""#, "--yes"]).await;
    assert_eq!([incident.retry(1).await, incident.retry(2).await], [Some(json!(null)), None]);
}

async fn two_statuses_with_one_result_get_a_warning(incident: Incident) {
    incident.pay(1001, json!("ch_0")).await.expect("paid");
    incident.lose(1..=2).await;
    let file = format!("key,status,id\n{},Paid,ch_1\n{},Failed,ch_2\n", incident.key(1), incident.key(2));
    for (failed, is_warned) in [("Failed", true), ("Failed=<id>", true), ("Failed=null", false)] {
        let flags = ["--happened=Paid", "--happened", failed, "--any-shape", "--dry-run"];
        let said = incident.reconcile(&file, &flags).await;
        let warning = r#"Warning: the statuses "paid", "failed" have the same result, <id>"#;
        assert!(said.code == 0 && said.text.contains(warning) == is_warned, "{failed}: {said:?}");
    }
}

async fn the_preview_names_the_calls_without_a_row(incident: Incident) {
    incident.lose(1..=3).await;
    let file = format!("key,status,id\n{},Paid,ch_1\n{},Failed,ch_2\n", incident.key(1), incident.key(2));
    let said = incident.reconcile(&file, &["--happened=Paid", "--dry-run"]).await;
    let absent = format!("1 without a row.\n    no row: {}  invoice 3, 25 EUR\n", Incident::id(3).name());
    assert!(said.text.contains("1 call with an unusable row") && said.text.contains(&absent), "{said:?}");
}

async fn a_decline_stays_in_doubt_if_a_row_of_another_try_is_left_out(incident: Incident) {
    let it = incident.with_earlier(["ch_1001", "ch_1002"], 3).await;
    let null = ["--happened=Failed=null", "--any-shape"];
    for header in ["key,status,id,sum", "key,status,Charge ID,sum", "key,status,Psp Reference,Merchant ID"] {
        let file = format!("{header}\nK1,Failed,ch_1,25\nK1,Bezahlt,ch_2,25\nK2,Failed,ch_3,25\n");
        for choice in ["--where=status=Failed", "--ignore=Bezahlt"] {
            let flags = [&null[..], &[choice]].concat();
            let cause = r#"row 3: its status "bezahlt" is left out"#;
            assert_eq!(it.preview(&file, &flags, &[cause]).await, ["null invoice 2"], "{header} {choice}");
        }
    }

    // These rows are about one try.
    let file = "key,status,id\nK1,Received,ch_1\nK1,Failed,ch_1\n";
    let flags = [&null[..], &["--ignore=Received"]].concat();
    let warning = r#"Warning: row 2: its status "received" is left out"#;
    assert_eq!(it.preview(file, &flags, &[warning]).await, ["null invoice 1"]);
    let flags = [&null[..], &["--where=status=Failed"]].concat();
    assert_eq!(it.preview(file, &flags, &[]).await, slips::NONE);

    let file = "key,status,id\nK1,Failed,ch_1\nK1,Paid,ch_2\n";
    let flags = ["--happened=Paid=true", "--any-shape", "--ignore=Failed"];
    assert_eq!(it.preview(file, &flags, &[]).await, ["true invoice 1"]);

    // idem cannot tell a decline with an id from a payment.
    let file = "key,status,id\nK1,Failed,ch_1\nK1,Bezahlt,ch_2\n";
    let flags = [r#"--happened=Failed={"Failed":"<id>"}"#, "--any-shape", "--ignore=Bezahlt"];
    let warning = r#"Warning: row 3: its status "bezahlt" is left out"#;
    assert_eq!(it.preview(file, &flags, &[warning]).await, ["{Failed:ch_1} invoice 1"]);
}

async fn a_paid_row_that_is_left_out_keeps_its_call_in_doubt(incident: Incident) {
    let it = incident.with_earlier(["ch_1001", "ch_1002"], 2).await;
    let file = "key,status,id\nK1,Failed,ch_1\nK1,Paid,ch_1\nK2,Failed,ch_2\n";
    let cause = r#"row 3: its status "paid" is left out, but says that the call was paid"#;
    for (meaning, other) in [
        ("--happened=Failed=null", "null invoice 2"),
        (r#"--happened=Failed={"Failed":"<id>"}"#, "{Failed:ch_2} invoice 2"),
        ("--not-done=Failed", "invoice 2 again"),
    ] {
        for choice in ["--ignore=Paid", "--where=status=Failed"] {
            let flags = [meaning, "--any-shape", choice];
            assert_eq!(it.preview(file, &flags, &[cause]).await, [other], "{meaning} {choice}");
        }
    }

    // Each stage of a payment has a row, and one of them decides.
    let file = "key,status,id\nK1,Received,ch_1\nK1,Authorised,ch_1\nK1,Settled,ch_1\n";
    for (kept, left_out) in [("Authorised", "Settled"), ("Settled", "Authorised")] {
        let flags = ["--happened", kept, "--ignore", left_out, "--ignore=Received"];
        assert_eq!(it.preview(file, &flags, &[]).await, ["ch_1 invoice 1"]);
    }

    // The payment is another call than its refund.
    let file = "key,status,id,Type\nK1,Paid,ch_1,Payment\nK1,Refunded,ch_2,Refund\n";
    let flags = ["--happened=Refunded", "--where=Type=Refund"];
    assert_eq!(it.preview(file, &flags, &[]).await, ["ch_2 invoice 1"]);
}
