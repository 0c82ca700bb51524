//! What a preview says about the calls that will be made again.

use super::{
    mixed::{ABOUT_REFUNDS, COMPLETED, REFUNDS, Reply, export},
    *,
};

on_both! {
    a_twin_that_is_still_open_gets_a_warning
}

const MEANINGS: [&str; 2] = ["--not-done=Failed", "--happened=Paid"];

async fn a_twin_that_is_still_open_gets_a_warning(incident: Incident) {
    for (number, reference) in [(1, "order A"), (2, "order A"), (3, "order B")] {
        incident.send(number, reference, None).await;
    }
    let plan = async |rows: &[(u32, &str)]| {
        let lines: Vec<_> =
            rows.iter().map(|(number, cells)| format!("{},{cells}\n", incident.key(*number))).collect();
        let file = format!("Key,Status,ID\nother,Paid,ch_0\n{}", lines.concat());
        let said = incident.reconcile(file, &[MEANINGS[0], MEANINGS[1], "--dry-run", "--json"]).await;
        serde_json::from_str::<Value>(&said.text).expect(&said.error)
    };
    let twin = Incident::id(2).name();
    for (other_row, decisions) in [((2, "Paid,ch_2"), 1), ((2, "Failed,"), 0), ((3, "Failed,"), 1)] {
        let plan = plan(&[(1, "Failed,"), other_row]).await;
        assert_eq!(plan["decisions"].as_array().map(Vec::len), Some(decisions), "{plan}");
        assert!(plan["problems"].to_string().contains(&format!("since {twin} may pay")), "{plan}");
    }
    let both_paid = plan(&[(1, "Paid,ch_1"), (2, "Paid,ch_2")]).await;
    assert_eq!(both_paid["decisions"].as_array().map(Vec::len), Some(2), "both are booked");
    assert!(
        both_paid["warnings"].to_string().contains(&format!("{twin} (its call happened)")),
        "{both_paid}"
    );

    // The twin is decided first, and has not made its call again yet.
    let said = incident.settle(2, &["--not-done=charge"], "--yes").await;
    assert!(said.code == 0 && said.text.contains("(in doubt)"), "{said:?}");
    let shown = incident.json(&["show", "order-1"]).await;
    let seen = format!("order-1@{}", shown["version"].as_str().expect("a version"));
    let said = incident.idem(&["settle", &seen, "--not-done=charge", "--why=checked", "--yes"]).await;
    assert!(said.code == 0 && said.text.contains(&twin), "{said:?}");
}

#[tokio::test]
async fn a_call_that_stays_in_doubt_is_not_announced() {
    let incident = Incident::on_sqlite().await;
    incident.payment(101, Some(1), json!("pay_71")).await;
    incident.operate(102, vec![("label", Some(1), Reply::Value(json!("lb_81")))]).await;
    incident.lose([1]).await;
    let file = export(&[("Payment", "Completed", "pay_71", 1), ("Refund", "Failed", "", 1)]);
    let said = incident.reconcile(file, &[COMPLETED, MEANINGS[0], REFUNDS, ABOUT_REFUNDS, "--dry-run"]).await;
    assert!(said.text.contains("decides 0 of 1") && !said.text.contains("made again"), "{said:?}");
}
