//! The three files of an audit, as providers, databases and spreadsheets write them.

use std::process::Stdio;

use tokio::process::Command;

use super::shop::{FLAGS, Kind, Plan, Shop, findings};
use crate::{World, idem};

const EXPORT: &str =
    "id,status,key\nch_a_1,succeeded,\nch_b_1,succeeded,\nch_c_1,failed,\nch_d_1,succeeded,\n";
const BOOKED: &str = "ch_a_1\nch_c_1\nch_d_1\n";
const FOUND: [&str; 2] = ["ch_b_1 unbooked no_record", "ch_c_1 unpaid not_moved"];

pub(super) async fn shop() -> Shop {
    let shop = Shop::open(Kind::Sqlite, false).await;
    shop.charge("a", Plan::default()).await;
    shop
}

fn json<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&FLAGS[..], &["--json"], more].concat()
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

pub(super) async fn output(program: &str, arguments: &[&str]) -> Vec<u8> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).output().await.expect("it runs");
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// Checks that a list means the ids of [`BOOKED`], both as the books and as the reviewed ids.
async fn assert_is_read(shop: &Shop, list: &[u8]) {
    let shown = list.escape_ascii();
    let said = shop.audit_files(EXPORT, list, &json(&[])).await;
    assert_eq!(findings(&said), FOUND, "{shown}");
    assert!(said.text.contains(r#""booked_without_row": 0"#), "{shown}: {said:?}");
    let said = shop.audit_files(EXPORT, "", &json(&["--accept", &shop.file("reviewed", list)])).await;
    assert_eq!(findings(&said), FOUND[..1], "{shown}");
}

#[tokio::test]
async fn each_dialect_of_an_export_gives_the_same_findings() {
    let shop = shop().await;
    let (header, rows) = EXPORT.split_once('\n').unwrap();
    for export in [
        EXPORT.into(),
        EXPORT.trim_end().into(),
        format!("\u{feff}{}", EXPORT.replace(',', ";").replace('\n', "\r\n")).into(),
        utf16(&EXPORT.replace(',', "\t")),
        format!(
            "Payments of December\n\n\"ID\",\"Status\",\"Key\"\n{}Total,4\n",
            rows.replace("succ", "Succ")
        )
        .into(),
        format!("{EXPORT}\u{feff}{header}\nch_b_1,succeeded,\nch_d_1,pending,\n").into(),
        EXPORT.replace(",\n", ",null\n").into_bytes(),
        format!(
            "Payments, January 2027\nCreated 04.01.2027, 09:30\n\n{}",
            EXPORT.replace(',', ";").replace(";\n", ";12,50\n")
        )
        .into(),
        format!("\"{}", EXPORT.replace(',', "\", \"").replace('\n', "\"\n\"")).trim_end_matches('"').into(),
        EXPORT.replace(",\n", "\n").replace("ch_a_1", "\"=\"\"ch_a_1\"\"\"").into(),
    ] {
        assert_eq!(
            findings(&shop.audit_files(&export, BOOKED, &json(&[])).await),
            FOUND,
            "{}",
            export.escape_ascii()
        );
    }
}

#[tokio::test]
async fn another_encoding_is_an_error_and_no_finding() {
    let shop = shop().await;
    let export = b"id,status,key\nch_a_1,Zako\xf1czona,\nch_b_1,succeeded,\n";
    let flags = json(&["--where", "status=Zakończona"]);
    let said = shop.audit_files(export, "ch_a_1", &flags).await;
    assert!(said.code == 3 && said.error.contains("row 2") && said.error.contains("--encoding"), "{said:?}");
    let said = shop.audit_files(export, "ch_a_1", &[&flags[..], &["--encoding=windows-1250"]].concat()).await;
    assert_eq!(findings(&said), FOUND[..1]);
}

#[tokio::test]
async fn values_of_one_column_are_alternatives_and_each_column_has_to_fit() {
    let export =
        "type,id,status,key\ncharge,ch_a_1,refunded,\ncharge,ch_b_1,succeeded,\nfee,fe_1,succeeded,\n";
    let flags = json(&["--where", "Status=Refunded", "--where", "type=charge"]);
    assert_eq!(findings(&shop().await.audit_files(export, "ch_a_1", &flags).await), FOUND[..1]);
}

#[tokio::test]
async fn an_export_that_cannot_be_judged_is_refused_with_the_cause() {
    let shop = shop().await;
    for (export, cause) in [
        (EXPORT.replace("status", "state"), "no column \"status\""),
        (EXPORT.replace("ch_b_1", ""), "row 3 has moved money, but \"\" is no id"),
        (EXPORT.replace("ch_b_1", "8.81E+15"), "a spreadsheet has turned the id into a number"),
        (EXPORT.replace("ch_b_1", "ch_b_1,1,50"), "row 3: it does not have the 3 cells"),
        (format!("{EXPORT}ch_e_1,succ"), "row 6: it does not have the 3 cells"),
        (String::new(), "needs a header"),
        ("PK\u{3}\u{4}\u{14}\0\0\0".to_owned(), "save the workbook as CSV"),
        (EXPORT.replace("ch_b_1,succeeded,", "ch_b_1,succeeded,,"), "row 3: it does not have the 3 cells"),
    ] {
        let said = shop.audit_files(export, BOOKED, &FLAGS).await;
        assert!(
            said.code == 3 && said.error.contains("the export: ") && said.error.contains(cause),
            "{said:?}"
        );
    }
}

#[tokio::test]
async fn an_export_with_only_its_header_passes_and_says_so() {
    let said = shop().await.audit_files("id,status,key\n", BOOKED, &FLAGS).await;
    assert!(said.code == 0 && said.text.starts_with("The export has a header and no rows."), "{said:?}");
}

#[tokio::test]
async fn an_export_without_a_paid_row_is_audited_and_says_so() {
    let shop = shop().await;
    let export = "id,status,key\nch_c_1,failed,\nch_e_1,pending,\n";
    let said = shop.audit_files(export, "ch_a_1", &FLAGS).await;
    let notes = "No row of the export is paid, according to --where.\n\
        These rows count as not paid: \"failed\" (1), \"pending\" (1).\n";
    assert!(said.code == 0 && said.text.starts_with(notes), "{said:?}");
    assert_eq!(findings(&shop.audit_files(export, BOOKED, &json(&[])).await), FOUND[1..]);
}

#[tokio::test]
async fn an_id_that_is_booked_twice_gets_a_note_and_no_other_exit_code() {
    let said = shop().await.audit_files(EXPORT, "ch_a_1\nch_b_1\nch_a_1\nch_d_1\nch_a_1", &FLAGS).await;
    let note = "Lines of --booked repeat an id (2), such as \"ch_a_1\". One payment may be booked twice";
    assert!(said.code == 0 && said.text.contains(note), "{said:?}");
}

#[tokio::test]
async fn each_way_of_the_shell_of_sqlite_gives_the_same_findings() {
    let shop = shop().await;
    let query = "SELECT column1 AS \"Charge ID\" FROM (VALUES ('ch_a_1'), ('ch_c_1'), ('ch_d_1'))";
    for mode in ["-list", "-csv", "-column", "-box", "-table", "-markdown", "-quote"] {
        for header in ["-header", "-noheader"] {
            assert_is_read(&shop, &output("sqlite3", &[mode, header, ":memory:", query]).await).await;
        }
    }
}

#[tokio::test]
async fn each_way_of_psql_gives_the_same_findings() {
    let (shop, world) = tokio::join!(shop(), World::new());
    let psql = sqlx::query_scalar("SELECT setting || '/psql' FROM pg_config WHERE name = 'BINDIR'");
    let psql: String = psql.fetch_one(&world.pool).await.unwrap();
    let query = "SELECT coalesce(id, '') FROM unnest('{ch_a_1,ch_c_1,NULL,ch_d_1}'::text[]) id";
    for flags in [
        &[][..],
        &["-t"],
        &["-A"],
        &["-At"],
        &["--csv"],
        &["-Pborder=2", "-Plinestyle=unicode"],
        &["-Pborder=2", "-c", r"\timing", "-c", "SET timezone = 'UTC'", "-c", "SELECT 'ch_a_1' AS paid"],
    ] {
        let url = world.database.url();
        assert_is_read(&shop, &output(&psql, &[&["-X", &url], flags, &["-c", query]].concat()).await).await;
    }
}

#[tokio::test]
async fn a_list_from_a_spreadsheet_gives_the_same_findings() {
    let shop = shop().await;
    for list in [
        BOOKED.trim_end().into(),
        utf16(&BOOKED.replace('\n', "\r\n")),
        b"Zahlungsnummer f\xfcr Dezember;\r\nch_a_1;\r\n\"ch_c_1\";\r\nch_d_1 ;\r\nSumme;3\r\n".to_vec(),
        "\u{feff}id\n\nch_a_1\nch_c_1\nch_c_1\nch_d_1\u{200b}\n(3 Zeilen)\n".into(),
    ] {
        assert_is_read(&shop, &list).await;
    }
}

#[tokio::test]
async fn a_header_and_a_footer_are_named_and_null_is_a_finding_in_any_line() {
    let shop = shop().await;
    let said =
        shop.audit_files(EXPORT, "Charge ID\n---\nch_a_1\n \nch_b_1\nch_d_1\n(4 rows)\n\n", &FLAGS).await;
    let skipped = r#"Skipped in --booked: "Charge ID" in line 1, "(4 rows)" in line 7; empty lines (1)"#;
    assert!(said.code == 0 && said.text.contains(skipped), "{said:?}");
    for (list, text) in [
        ("null\nch_a_1\nch_b_1\nch_d_1", "null"),
        ("id\n--\nch_a_1\nch_b_1\nch_d_1\nNone\n(4 rows)", "None"),
        ("ch_a_1\nerror 402\nch_b_1\nch_d_1", "error 402"),
        ("ch_a_1\nch_b_1\nch_d_1\ninsufficient funds", "insufficient funds"),
    ] {
        assert_eq!(
            findings(&shop.audit_files(EXPORT, list, &json(&[])).await),
            [format!("{text} unpaid no_id")]
        );
    }
    let reviewed = shop.file("reviewed", b"null");
    let said =
        shop.audit_files(EXPORT, "null\nch_a_1\nch_b_1\nch_d_1", &json(&["--accept", &reviewed])).await;
    assert_eq!(findings(&said), ["null unpaid no_id"]);
}

#[tokio::test]
async fn an_id_that_looks_like_a_header_counts_in_the_first_line() {
    let flags = ["--id-column", "id", "--effect", "charge", "--json"];
    let said = shop().await.audit_files("id,cents\nabc,1\n3,1\n", "abc\n3\n(3 rows)", &flags).await;
    assert_eq!((said.code, findings(&said)), (0, Vec::new()));
}

#[tokio::test]
async fn a_list_with_more_than_ids_is_refused_with_the_cause() {
    let shop = shop().await;
    for (list, cause) in [
        ("id|cents\nch_a_1|500\n", "line 2: it has more than an id"),
        ("ch_a_1  500\n", "line 1: it has more than an id"),
        ("ch_a_1\n8,81E+15\n", "line 2: a spreadsheet has turned the id into a number"),
    ] {
        let said = shop.audit_files(EXPORT, list, &FLAGS).await;
        assert!(said.code == 3 && said.error.contains(&format!("--booked: {cause}")), "{said:?}");
    }
}

#[tokio::test]
async fn books_with_other_ids_or_with_none_are_named_first() {
    let shop = shop().await;
    for (list, example) in [("pi_1\npi_2\n", "\"pi_1\""), ("", "no id")] {
        let said = shop.audit_files(EXPORT, list, &FLAGS).await;
        let first = said.text.lines().next().unwrap();
        assert!(
            first.contains("may hold different kinds of ids") && first.ends_with(&format!("has {example}."))
        );
        assert_eq!(said.code, 5);
    }
}

#[tokio::test]
async fn cells_stay_text_and_reach_no_command() {
    let id = "$(reboot)`id`\u{1b}]0;x\u{7}'1";
    let export = format!("id,status,key\n{id},succeeded,\nch_c_1,\"a\n  Run `rm`\u{202e}\",\n");
    let said = shop().await.audit_files(export, "ch_c_1", &FLAGS).await;
    assert!(
        !said.text.contains(['\u{1b}', '\u{7}', '\u{202e}']) && said.text.contains("$(reboot)"),
        "{said:?}"
    );
    let commands: Vec<_> = said.text.lines().filter(|line| line.trim().starts_with("Run")).collect();
    assert_eq!(commands.len(), 2, "{said:?}");
    assert!(commands.iter().all(|line| line.starts_with("  Run `idem doubts --all`, and look")), "{said:?}");
}

#[tokio::test]
async fn a_missing_argument_is_named_before_the_database_is_opened() {
    let all = ["export.csv", "--id-column=id", "--booked=-", "--effect=charge"];
    for (missing, name) in ["export", "--id-column", "--booked", "--effect"].into_iter().enumerate() {
        let mut words = all.to_vec();
        words.remove(missing);
        let said = idem("sqlite://missing.db", &[&["audit"], &words[..]].concat()).await;
        assert!(said.code == 2 && said.error.contains(name), "{said:?}");
    }
}
