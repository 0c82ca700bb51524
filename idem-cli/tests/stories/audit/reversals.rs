//! Rows that take a payment back, if only ids are compared.

use super::{files::shop, shop::findings};

const FLAGS: [&str; 5] =
    ["--id-column=id", "--effect=charge", "--json", "--where=type=paid", "--undone=type=back"];

#[tokio::test]
async fn an_id_has_moved_money_if_its_paid_rows_outnumber_its_undone_ones_in_any_order() {
    let shop = shop().await;
    for (rows, has_moved) in [
        ("paid back", false),
        ("back paid", false),
        ("back", false),
        ("paid fee back fee", false),
        ("paid back paid", true),
        ("back paid paid", true),
    ] {
        let export = format!("id,type\nch_a_1,{}\n", rows.replace(' ', "\nch_a_1,"));
        let if_booked = findings(&shop.audit_files(&export, "ch_a_1", &FLAGS).await).concat();
        let if_not = findings(&shop.audit_files(&export, "", &FLAGS).await).concat();
        let expected =
            if has_moved { ["", "ch_a_1 unbooked succeeded"] } else { ["ch_a_1 unpaid undone", ""] };
        assert_eq!([if_booked, if_not], expected, "{rows}");
    }
}

#[tokio::test]
async fn a_row_that_fits_both_flags_is_undone_if_it_fits_each_named_column() {
    let export = "id,type,dispute,bank\nch_1,paid,lost,agrees\nch_2,paid,won,agrees\nch_3,paid,lost,\n";
    let flags =
        [&FLAGS[..4], &["--undone=dispute=open", "--undone=Dispute=LOST", "--undone=bank=agrees"]].concat();
    let said = shop().await.audit_files(export, "ch_1\nch_2\nch_3", &flags).await;
    assert_eq!(findings(&said), ["ch_1 unpaid undone"]);
    assert!(said.text.contains(r#"These rows take money back: \"paid / lost / agrees\" (1)"#), "{said:?}");
}

#[tokio::test]
async fn one_value_cannot_be_both_paid_and_undone() {
    let said =
        shop().await.audit_files("id,type\n", "", &[&FLAGS[..], &["--undone=Type=Paid"]].concat()).await;
    assert!(said.code == 2 && said.error.contains("--undone must be a NAME=VALUE that --where"), "{said:?}");
}

#[tokio::test]
async fn only_in_a_journal_does_another_row_say_nothing_about_its_id() {
    let shop = shop().await;
    let export = "id,type\nch_1,refund\nch_2,back\n";
    let as_list = findings(&shop.audit_files(export, "ch_1\nch_2", &FLAGS).await);
    assert_eq!(as_list, ["ch_1 unpaid not_moved", "ch_2 unpaid undone"]);
    let as_journal = shop.audit_files(export, "ch_1\nch_2", &[&FLAGS[..], &["--journal"]].concat()).await;
    assert_eq!(findings(&as_journal), as_list[1..]);
}

#[tokio::test]
async fn an_undone_row_without_an_id_is_refused() {
    let said = shop().await.audit_files("id,type\nch_1,paid\n,back\n", "ch_1", &FLAGS).await;
    assert!(said.code == 3 && said.error.contains("row 3 has moved money, but \"\" is no id"), "{said:?}");
}
