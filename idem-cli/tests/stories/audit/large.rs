//! Files that are too large to be read whole, and files beyond the limits.

use std::{fmt::Write as _, fs::File};

use super::{
    files::shop,
    shop::{FLAGS, findings},
};
use crate::idem;

#[tokio::test]
async fn the_last_rows_of_a_large_export_are_judged_with_their_numbers() {
    let shop = shop().await;
    let note = format!("\"{}\r\né\"", "x".repeat(17_000));
    let mut export = "id;status;key;note\r\n".to_owned();
    let mut booked = String::new();
    for number in 0..1000 {
        write!(export, "ch_{number};succeeded;;{note}\r\n").unwrap();
        writeln!(booked, "ch_{number}").unwrap();
    }
    export.push_str("\r\nch_last_1;succeeded;;\r\n");
    assert!(export.len() > 16 << 20);
    let said = shop.audit_files(&export, booked, &[&FLAGS[..], &["--json"]].concat()).await;
    assert_eq!(findings(&said), ["ch_last_1 unbooked no_record"]);
    assert!(said.text.contains(r#""row": 1003"#) && said.text.contains(r#""booked": 1000"#), "{said:?}");
}

#[tokio::test]
async fn a_file_beyond_a_limit_is_refused_with_that_limit() {
    let shop = shop().await;
    let export = format!("id,status,key\n{}ch_a_1,succeeded,\n", "\n".repeat(10_000_000));
    let said = shop.audit_files(export, "", &FLAGS).await;
    assert!(
        said.code == 3 && said.error.contains("the export: the file has more than 10 million rows"),
        "{said:?}"
    );

    let sparse = shop.file("sparse", "");
    File::create(&sparse).unwrap().set_len((2 << 30) + 1).unwrap();
    let said =
        idem(&shop.url, &[&["audit", &sparse, "--booked", "-", "--min-paid=0"], &FLAGS[..]].concat()).await;
    assert!(said.code == 3 && said.error.contains("more than 2 GiB: audit a shorter period"), "{said:?}");
}

#[tokio::test]
async fn a_file_that_cannot_be_read_is_a_failure_and_no_refusal() {
    let shop = shop().await;
    for (export, cause) in [("missing.csv", "missing.csv: "), (".", "the export: ")] {
        let said =
            idem(&shop.url, &[&["audit", export, "--booked", "-", "--min-paid=0"], &FLAGS[..]].concat())
                .await;
        assert!(said.code == 1 && said.error.contains(cause), "{said:?}");
    }
}
