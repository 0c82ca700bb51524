//! An audit says how much it has compared, and can be told what its export must have.

use std::fmt::Write as _;

use serde_json::{Value, json};

use super::{
    files::shop,
    shop::{FLAGS, Shop, findings},
};
use crate::Said;

const HEADER: &str = "id,status,key\n";
const PAID: &str = "id,status,key\nch_a_1,succeeded,\n";

async fn expecting(shop: &Shop, export: &str, booked: &str, expected: &str, more: &[&str]) -> Said {
    let file = shop.file("expected.txt", expected);
    shop.audit_files(export, booked, &[&FLAGS[..], &["--expect", &file], more].concat()).await
}

#[tokio::test]
async fn the_last_line_says_how_many_paid_ids_were_compared() {
    let shop = shop().await;
    for (export, booked, last) in [
        (HEADER, "ch_a_1", "No findings. No paid id was compared."),
        (PAID, "ch_a_1", "No findings. 1 paid id was compared."),
        (
            "id,status,key\nch_a_1,succeeded,\nch_b_1,succeeded,\n",
            "ch_a_1",
            "1 finding. 2 paid ids were compared. Look before you pay, book or refund anything.",
        ),
    ] {
        assert_eq!(shop.audit_files(export, booked, &FLAGS).await.text.lines().last(), Some(last));
    }
}

#[tokio::test]
async fn two_stray_quotes_hide_no_row() {
    let shop = shop().await;
    let export = |first: &str, last: &str| {
        format!(
            "id,status,key,note\nch_a_1,succeeded,,{first}\nch_b_1,succeeded,,\nch_c_1,succeeded,,{last}\n"
        )
    };
    let said = shop.audit_files(export("\"Blue", "27\" screen"), "ch_a_1\nch_c_1", &FLAGS).await;
    assert!(said.code == 3 && said.error.contains("row 2 has a cell of several lines"), "{said:?}");

    for note in ["\"two\nlines\"", "\"a \"\"b\"\"\nc \"\"d\"\"\" ", "\"Blue\" shirt", "27\" screen"] {
        let flags = [&FLAGS[..], &["--json"]].concat();
        let said = shop.audit_files(export(note, note), "ch_a_1\nch_c_1", &flags).await;
        assert_eq!(findings(&said), ["ch_b_1 unbooked no_record"], "{note}");
    }
}

#[tokio::test]
async fn a_free_order_needs_no_id() {
    let shop = shop().await;
    let flags =
        ["--id-column=id", "--effect=charge", "--amount-column=sum", "--currency-column=in", "--json"];
    for (line, expected) in
        [(",0.00,eur", vec![]), ("null,0,eur", vec![]), (",0.01,eur", vec![" unpaid no_id"])]
    {
        let said =
            shop.audit_files("id,sum,in\nch_a_1,5,eur\n", format!("ch_a_1,5,eur\n{line}\n"), &flags).await;
        assert_eq!(findings(&said), expected, "{line}");
    }
}

#[tokio::test]
async fn a_note_counts_the_reversals_that_match_nothing() {
    let shop = shop().await;
    let export =
        "id,type,sum\nch_a_1,paid,5\ndu_own_1,back,5\nch_b_1,paid,5\nch_b_1,back,5\nch_old_1,back,5\n";
    let flags = [
        "--id-column=id",
        "--effect=charge",
        "--amount-column=sum",
        "--where=type=paid",
        "--undone=type=back",
    ];
    let said = shop.audit_files(export, "ch_a_1,5\nch_old_1,0\n", &flags).await;
    assert!(said.code == 0 && said.text.contains("nor paid in the export (1): \"du_own_1\"."), "{said:?}");
    let said = shop.audit_files(export, "ch_a_1,5\nch_old_1,0\ndu_own_1,0\n", &flags).await;
    assert!(said.code == 0 && !said.text.contains("nor paid"), "{said:?}");
}

#[tokio::test]
async fn an_export_without_the_expected_ids_is_one_finding() {
    let shop = shop().await;
    let booked = (1..=12).fold(String::new(), |mut ids, number| {
        writeln!(ids, "pi_{number:03}").unwrap();
        ids
    });
    let twice = booked.repeat(2);
    let renamed = format!("{HEADER}{}", booked.replace('\n', ",settled,\n"));
    for (export, more) in
        [(HEADER, None), ("id,status,key\nch_9,Paid,\n", None), (&*renamed, Some("--journal"))]
    {
        let more: Vec<_> = more.into_iter().chain(["--json"]).collect();
        assert_eq!(shop.audit_files(export, &booked, &[&FLAGS[..], &more].concat()).await.code, 0);
        let said = expecting(&shop, export, &booked, &twice, &more).await;
        assert_eq!((said.code, findings(&said)), (5, vec![" export missing_ids".to_owned()]));
        let finding = &serde_json::from_str::<Value>(&said.text).unwrap()["findings"][0];
        let first_ten: Vec<_> = booked.lines().take(10).collect();
        assert_eq!([&finding["count"], &finding["ids"]], [&json!(12), &json!(first_ten)]);
    }

    let accept = shop.file("accept.txt", &booked);
    let said = expecting(&shop, HEADER, &booked, &booked, &["--accept", &accept]).await;
    assert!(said.code == 5 && said.text.starts_with("export: Ids of --expect have no paid"), "{said:?}");
    assert!(said.text.contains("\"pi_010\", …") && said.text.contains("Never accept"), "{said:?}");
}

#[tokio::test]
async fn an_expected_id_that_is_not_booked_is_missing_if_its_status_is_renamed() {
    let shop = shop().await;
    let export = "id,status,key\nch_a_1,succeeded,\nch_b_1,settled,\n";
    let said = expecting(&shop, export, "ch_a_1", "ch_a_1\nch_b_1", &["--min-paid=1", "--json"]).await;
    assert_eq!((said.code, findings(&said)), (5, vec![" export missing_ids".to_owned()]));
}

#[tokio::test]
async fn an_expected_id_with_a_row_or_with_another_finding_is_not_missing() {
    let shop = shop().await;
    let export = "id,status,key\nch_a_1,succeeded,\nch_b_1,disputed,\nch_c_1,failed,\n";
    let expected = "   id   \n--------\n ch_a_1\n ch_b_1\n ch_c_1\n(3 rows)\n";
    let said =
        expecting(&shop, export, "ch_a_1\nch_c_1", expected, &["--undone=status=disputed", "--json"]).await;
    assert_eq!(findings(&said), ["ch_c_1 unpaid not_moved"]);

    let accept = shop.file("accept.txt", "ch_c_1");
    let more = ["--undone=status=disputed", "--accept", &accept];
    assert_eq!(expecting(&shop, export, "ch_a_1\nch_c_1", expected, &more).await.code, 0);
}

#[tokio::test]
async fn an_empty_list_passes_with_a_note_and_a_list_with_amounts_is_refused() {
    let shop = shop().await;
    for empty in ["", " id \n----\n(0 rows)\n\nTime: 3.2 ms\n"] {
        let said = expecting(&shop, PAID, "ch_a_1", empty, &[]).await;
        assert!(said.code == 0 && said.text.contains("--expect lists no id"), "{said:?}");
    }
    for (export, list) in [(PAID, "ch_a_1|500\n"), (HEADER, "ch_a_1|500\n"), (PAID, "ch_8|5\nch_a_1\n")] {
        let said = expecting(&shop, export, "ch_a_1", list, &[]).await;
        assert!(said.code == 3 && said.error.contains("--expect: line 1"), "{said:?}");
    }
}

#[tokio::test]
async fn only_a_least_number_finds_a_renamed_status_that_the_shop_has_not_booked_either() {
    let shop = shop().await;
    let export = "id,status,key\nch_1001,paid,\nch_1002,paid,\n";
    assert_eq!(expecting(&shop, export, "", "", &[]).await.code, 0);
    let said = expecting(&shop, export, "", "", &["--min-paid=1", "--json"]).await;
    assert_eq!((said.code, findings(&said)), (5, vec![" export too_few".to_owned()]));
    for (least, code) in [("--min-paid=1", 0), ("--min-paid=2", 5)] {
        assert_eq!(shop.audit_files(PAID, "ch_a_1", &[&FLAGS[..], &[least]].concat()).await.code, code);
    }
}
