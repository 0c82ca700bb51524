//! The sums of each id, and how exports and queries spell their amounts.

use serde_json::{Value, json};

use super::{
    files::{output, shop},
    shop::{Shop, findings},
};
use crate::{Said, World};

const FLAGS: [&str; 9] = [
    "--id-column=id",
    "--effect=charge",
    "--amount-column=amount",
    "--where=type=paid",
    "--where=type=won",
    "--undone=type=chargeback",
    "--undone=type=returned",
    "--currency-column=currency",
    "--json",
];
const HEADER: &str = "id,type,amount,currency\n";

async fn audit(shop: &Shop, rows: &str, booked: impl AsRef<[u8]>, more: &[&str]) -> Said {
    shop.audit_files(format!("{HEADER}{rows}\n"), booked, &[&FLAGS[..], more].concat()).await
}

/// Takes the rows and the booked lines of one id, without the id and with `;` between them.
async fn causes(shop: &Shop, rows: &str, booked: &str) -> Vec<String> {
    let with_id =
        |lines: &str| lines.split_terminator(';').map(|it| format!("ch_a_1,{it}")).collect::<Vec<_>>();
    findings(&audit(shop, &with_id(rows).join("\n"), with_id(booked).join("\n"), &[]).await)
}

fn field(said: &Said, pointer: &str) -> Value {
    serde_json::from_str::<Value>(&said.text).expect("JSON").pointer(pointer).cloned().unwrap_or_default()
}

#[tokio::test]
async fn each_loss_is_found_with_its_cause() {
    let shop = shop().await;
    for (story, rows, booked, cause) in [
        ("a hundredfold amount", "paid,260000,jpy", "2600,JPY", "amount other_amount"),
        ("a wrong currency", "paid,5.00,usd", "5,eur", "amount other_currency"),
        ("a partial capture", "paid,3.00,eur", "5,eur", "amount other_amount"),
        ("a cent", "paid,5.01,eur", "5,eur", "amount other_amount"),
        ("one payment for two orders", "paid,5,eur", "5,eur;5,eur", "amount other_amount"),
        ("a chargeback in a list", "chargeback,5,eur", "5,eur", "unpaid undone"),
        ("a disputed status without --undone", "disputed,5,eur", "5,eur", "unpaid not_moved"),
        ("a chargeback in a journal", "paid,5,eur;chargeback,-5,eur", "5,eur", "unpaid undone"),
        ("a partial chargeback", "paid,5,eur;chargeback,-2,eur", "5,eur", "amount other_amount"),
        ("a reversed refund", "paid,-5,eur;returned,5,eur", "5,eur", "unpaid undone"),
        ("a returned debit", "returned,5,eur;paid,5,eur", "5,eur", "unpaid undone"),
        ("a late failure", "failed,n/a,", "5,eur", "unpaid not_moved"),
        (
            "a chargeback booked twice",
            "paid,5,eur;chargeback,5,eur",
            "5,eur;-5,eur;-5,eur",
            "amount other_amount",
        ),
        ("a win that is not booked", "won,5,eur", "5,eur;-5,eur", "amount other_amount"),
        ("no row in the books", "paid,5,eur", "", "unbooked succeeded"),
    ] {
        assert_eq!(causes(&shop, rows, booked).await, [format!("ch_a_1 {cause}")], "{story}");
    }
}

#[tokio::test]
async fn a_healthy_shop_has_no_finding() {
    let shop = shop().await;
    for (story, rows, booked) in [
        ("partial refunds", "paid,5.00,eur;refund,-1.00,eur;refund,-2.00,eur", "5,EUR"),
        ("two captures", "paid,0.10,eur;paid,0.20,eur", "0.3,eur"),
        ("a won dispute", "paid,5,eur;chargeback,-5,eur;won,5,eur", "5,eur;-5,eur;5,eur"),
        ("a win after the payment's day", "won,5,eur", "5,eur"),
        ("a booked chargeback", "paid,5,eur;chargeback,-5,eur", "5,eur;-5,eur"),
        ("the same without the payment's row", "chargeback,-5,eur", "5,eur;-5,eur"),
        ("the same beyond the query's period", "chargeback,-5,eur", "-5,eur"),
        ("a chargeback that the query leaves out", "paid,5,eur;chargeback,-5,eur", ""),
        ("a booked failure", "failed,5,eur", "5,eur;-5,eur"),
        ("fee rows", "fee,8.81E+15,;paid,5,eur;fee,,", "5,eur"),
        ("a day without refunds", "charge,5,eur", ""),
        ("a check of a card", "paid,0.00,eur", ""),
    ] {
        assert_eq!(causes(&shop, rows, booked).await, [""; 0], "{story}");
    }
}

#[tokio::test]
async fn a_finding_shows_both_sums_and_can_be_accepted() {
    let shop = shop().await;
    let rows = "ch_a_1,paid,\"1,250.50\",usd";
    let said = audit(&shop, rows, "ch_a_1|1250.5|eur", &[]).await;
    let sums = json!([
        { "currency": "USD", "paid": "1250.5", "booked": "0" },
        { "currency": "EUR", "paid": "0", "booked": "1250.5" },
    ]);
    assert_eq!(field(&said, "/findings/0/sums"), sums);
    let said = shop.audit_files(format!("{HEADER}{rows}"), "ch_a_1|12.5", &FLAGS[..7]).await;
    assert!(said.code == 5 && said.text.contains("Sums: paid 1250.5, booked 12.5."), "{said:?}");
    let said = audit(&shop, rows, "ch_a_1|1|usd", &["--accept", &shop.file("reviewed", "ch_a_1")]).await;
    assert_eq!((said.code, field(&said, "/accepted")), (0, 1.into()));
}

#[tokio::test]
async fn one_factor_between_all_amounts_is_said_first() {
    let shop = shop().await;
    for (booked, factor) in [
        ("ch_a_1,500,eur\nch_2,1999,eur", Some("100")),
        ("ch_a_1,0.05,eur", Some("0.01")),
        ("ch_a_1,-5,eur\nch_2,-19.99,eur", Some("-1")),
        ("ch_a_1,500,eur\nch_2,19.99,eur", None),
        ("ch_a_1,5,eur\nch_2,19.99,eur", None),
        ("ch_a_1,3,eur", None),
    ] {
        let said = audit(&shop, "ch_a_1,paid,5.00,eur\nch_2,paid,19.99,eur", booked, &[]).await;
        let first = field(&said, "/warnings/0");
        let said = first.as_str().and_then(|it| it.strip_prefix("Each booked sum is ")?.split(' ').next());
        assert_eq!(said, factor, "{booked}");
    }
}

#[tokio::test]
async fn a_row_or_a_line_without_an_id_is_a_finding_that_names_its_place() {
    let shop = shop().await;
    let rows = "ch_a_1,paid,5,eur\n,paid,7,eur\nn/a,chargeback,7,eur\n,fee,1,eur";
    let booked = "|9|eur\nch_a_1|5|eur\ninsufficient funds|9|eur\n";
    let said = audit(&shop, rows, booked, &[]).await;
    let expected =
        [" unpaid no_id", "insufficient funds unpaid no_id", " unbooked no_id", "n/a unpaid no_id"];
    assert_eq!(findings(&said), expected);
    let said = shop.audit_files(format!("{HEADER}{rows}"), booked, &FLAGS[..8]).await;
    assert!(
        said.text.contains("unpaid: no id in line 1") && said.text.contains("unbooked: no id in row 3"),
        "{said:?}"
    );
}

#[tokio::test]
async fn debit_and_credit_may_have_a_decimal_comma_and_a_zero_beside_the_amount() {
    let export =
        "id;type;amount;debit;currency\nch_a_1;paid;1.250,50 €;0,00;eur\nch_a_1;chargeback;;250,25;eur\n";
    let flags = [&FLAGS[..], &["--amount-column=debit", "--decimal-comma"]].concat();
    let shop = shop().await;
    assert_eq!(findings(&shop.audit_files(export, "ch_a_1,1000.25,eur", &flags).await), [""; 0]);
    let said = shop.audit_files(export.replace("0,00", "0,30"), "", &flags).await;
    assert!(said.code == 3 && said.error.contains("row 2: it has two amounts, 1250.5 and 0.3"), "{said:?}");
    let said = shop.audit_files(export.replace("chargeback", "paid"), "", &flags).await;
    assert!(said.code == 3 && said.error.contains("row 3: it counts as paid, as row 2 does"), "{said:?}");
}

#[tokio::test]
async fn an_amount_that_cannot_be_read_is_refused_with_its_place_and_the_cause() {
    let shop = shop().await;
    let row = "ch_a_1,paid,5,eur";
    for (rows, booked, cause) in [
        ("ch_a_1,paid,8.81E+15,eur", "", "the export: row 2: \"8.81E+15\" is no amount; a spreadsheet"),
        ("ch_a_1,paid,\"2600,00\",eur", "", "row 2: \"2600,00\" is no amount with a decimal point"),
        ("ch_a_1,chargeback,,eur", "", "row 2: it has no amount"),
        ("ch_a_1,paid,5,", "", "row 2: \"\" is no currency"),
        ("ch_1,paid,0,eur\nch_2,paid,5,eur\nch_3,won,-5,eur", "", "row 4: it counts as paid, as row 3 does"),
        ("8.81E+15,paid,5,eur", "", "a spreadsheet has turned the id into a number"),
        (row, "ch_a_1", "--booked: line 1: \"\" is no plain amount"),
        (row, "ch_a_1|5", "a line needs an id, an amount and a currency"),
        (row, "ch_a_1||eur", "line 1: \"ch_a_1\" is no plain amount"),
        (row, "ch_a_1;5,00;eur", "line 1: "),
        (row, "eur|5|ch_a_1", "line 1: a line needs an id, an amount and a currency, in this order"),
        (row, "ch_a_1|5|ＥＵＲ", "is no currency"),
        (row, "ch_a_1|acct_1|5|eur", "line 1: a line needs an id, an amount"),
        (row, "ch_a_1|5|eur\nch_2|$5.00|eur\nch_3|5|eur", "line 2: \"$5.00\" is no plain amount"),
        (row, "ch_a_1|5|eur\nnull|9.00|", "line 2: "),
        (row, "ch_a_1|5|eur\n8.81E+15|5|eur", "line 2: a spreadsheet"),
    ] {
        let said = audit(&shop, rows, booked, &[]).await;
        assert!(said.code == 3 && said.error.contains(cause), "{cause}: {said:?}");
    }
    let said = shop.audit_files(format!("{HEADER}{row}"), "ch_a_1|5|eur", &FLAGS[..7]).await;
    assert!(said.code == 3 && said.error.contains("a currency only with --currency-column"), "{said:?}");
    let said = shop.audit_files(HEADER, "", &["--id-column=id", "--effect=charge", "--decimal-comma"]).await;
    assert!(said.code == 2 && said.error.contains("--amount-column"), "{said:?}");
}

#[tokio::test]
async fn each_way_of_psql_and_sqlite_gives_the_same_sums() {
    const QUERY: &str =
        "WITH books (id, cents, currency) AS (VALUES ('ch_a_1', 125050, 'eur'), ('ch_a_1', -25, 'eur'),
        ('ch_2', 500, 'eur'), ('ch_3', 1, 'usd')) SELECT id, cents / 100.0, currency FROM books";
    let (shop, world) = tokio::join!(shop(), World::new());
    let psql = sqlx::query_scalar("SELECT setting || '/psql' FROM pg_config WHERE name = 'BINDIR'");
    let psql: String = psql.fetch_one(&world.pool).await.unwrap();
    let mut lists = Vec::new();
    for flags in [&[][..], &["-t"], &["-A"], &["-At"], &["--csv"], &["-Pborder=2", "-c", r"\timing"]] {
        lists.push(output(&psql, &[&["-X", &world.database.url()], flags, &["-c", QUERY]].concat()).await);
    }
    for mode in ["-list", "-csv", "-column", "-box", "-table", "-markdown", "-quote"] {
        for header in ["-header", "-noheader"] {
            lists.push(output("sqlite3", &[mode, header, ":memory:", QUERY]).await);
        }
    }
    for list in lists {
        let said = audit(&shop, "ch_a_1,paid,1250.25,eur\nch_2,paid,4.99,eur", &list, &[]).await;
        assert_eq!(findings(&said), ["ch_2 amount other_amount"], "{}", list.escape_ascii());
        assert_eq!(field(&said, "/booked_without_row"), 1, "{}", list.escape_ascii());
    }
}

#[tokio::test]
async fn amounts_and_currencies_stay_text() {
    let shop = shop().await;
    for row in
        ["ch_1,paid,5,`id`\u{202e}\u{7}", "ch_1,paid,\"5\n  Run `rm`\",eur", "\"a\n  Run `rm`\",paid,5,eur"]
    {
        let said = shop.audit_files(format!("{HEADER}{row}\n"), "ch_1|5|eur", &FLAGS[..8]).await;
        let shown = said.text + &said.error;
        assert!(
            said.code != 0 && !shown.contains(['\u{202e}', '\u{7}']) && !shown.contains("\n  Run `rm"),
            "{shown}"
        );
    }
}
