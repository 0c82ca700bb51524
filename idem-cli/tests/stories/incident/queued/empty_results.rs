//! An empty text is never a result, although a recent decline has returned `null`.

use super::{
    operator::{Operator, has},
    *,
};
use crate::incident::slips::NONE;

on_both! {
    an_empty_result_decides_nothing
    a_null_that_a_provider_has_written_decides_nothing
    a_null_that_a_person_has_written_is_counted_and_booked
}

const ASKS: [&str; 2] = ["is missing", "only for a decline or for a call that returns nothing"];

/// Two calls are in doubt, after a payment and a decline.
async fn after_a_decline(it: &Incident) {
    it.pay(1001, json!("ch_1001")).await.expect("paid");
    it.pay(1002, Value::Null).await.expect("declined");
    it.lose(1..=2).await;
}

async fn an_empty_result_decides_nothing(it: Incident) {
    after_a_decline(&it).await;
    for flags in [&["--happened=Paid"][..], &["--happened=Paid", "--any-shape"]] {
        for file in ["key,status,id\nK1,Paid,\n", "key,status,id\nK1,Paid,\" \"\n"] {
            assert_eq!(it.preview(file, flags, &ASKS).await, NONE);
        }
    }
    assert_eq!(it.preview("key,status,result\nK1,happened,\n", &[], &ASKS).await, NONE);
    has(&it.settle(1, &["--happened=charge="], "--yes").await.error, &ASKS);

    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-1").await);
    let id = path.trim_start_matches("/operation/");
    for confirmed in ["", "&confirmed=yes"] {
        let one = format!("version={version}&why=paid&outcome+charge=happened&result+charge={confirmed}");
        has(&anna.sends(&path, &one).await, &ASKS);
        let many = format!("seen={id}@{version}&why=paid&outcome+{id}+charge=happened{confirmed}");
        has(&anna.sends("/doubts/decide", &many).await, &ASKS);
    }
    assert_eq!(it.json(&[]).await["in_doubt"], 2);
}

async fn a_null_that_a_provider_has_written_decides_nothing(it: Incident) {
    after_a_decline(&it).await;
    for column in ["id", "Charge ID", "Transaction"] {
        let file = format!("key,status,{column}\nK1,Paid,null\nK2,Paid,ch_1003\n");
        for flags in [&["--happened=Paid"][..], &["--happened=Paid", "--any-shape"]] {
            assert_eq!(it.preview(&file, flags, &["row 2", "has no value"]).await, ["ch_1003 invoice 2"]);
        }
    }
}

async fn a_null_that_a_person_has_written_is_counted_and_booked(it: Incident) {
    after_a_decline(&it).await;
    let counted = ["1 result is null"];
    let export = "key,status,id\nK1,Failed,null\nK2,Paid,ch_1003\n";
    assert_eq!(it.preview(export, &["--happened=Failed=null", "--happened=Paid"], &counted).await.len(), 2);

    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-1").await);
    let id = path.trim_start_matches("/operation/");
    let form = format!("seen={id}@{version}&why=x&outcome+{id}+charge=happened&result+{id}+charge=null");
    has(anna.sends("/doubts/decide", &form).await.split("<details").next().expect("a start"), &counted);

    let list = format!("key,status,result\n{},happened,null\n{},happened,ch_1003\n", it.key(1), it.key(2));
    has(&it.reconcile(list, &["--yes"]).await.text, &counted);
    assert_eq!([it.retry(1).await, it.retry(2).await], [Some(Value::Null), Some(json!("ch_1003"))]);
}
