//! A word reaches a handler as text only if it is an id, or if a real call has returned it, through every entrance.

use super::{
    operator::{Operator, has},
    *,
};
use crate::incident::{mixed::Reply, slips::NONE};

on_both! {
    each_entrance_reads_twenty_texts_alike_without_earlier_results
    each_entrance_reads_twenty_texts_alike_after_plain_ids
    each_entrance_reads_twenty_texts_alike_after_typed_results
    a_decline_is_booked_as_the_refusal_of_its_word_says
    a_variant_is_booked_as_the_refusal_of_its_word_says
    a_template_takes_only_ids_and_names_the_way_out
    a_field_that_had_ids_takes_only_ids_and_other_cells_stay_free
    an_id_without_a_digit_has_a_way_through_each_entrance
    a_text_with_the_pattern_of_earlier_ones_is_taken
    an_id_is_compared_with_the_prefix_of_earlier_ones
    a_refusal_advises_by_the_type_of_earlier_results
    results_that_are_no_text_are_read_as_a_spreadsheet_saves_them
    the_preview_shows_each_shape_and_each_result_without_an_id
}

#[derive(Clone, Copy, PartialEq)]
enum Taken {
    Never,
    WithAnyShape,
    Always,
}
use Taken::{Always, Never, WithAnyShape};

const DONE: &str = r#"{"Done":{"id":"ch_78"}}"#;

/// Each text, its JSON, and whether it is taken with no, plain and typed earlier results.
const TEXTS: [(&str, &str, [Taken; 3]); 20] = [
    ("None", "", [Never; 3]),
    ("NULL", "", [Never; 3]),
    ("Null", "", [Never; 3]),
    ("nil", "", [Never; 3]),
    ("undefined", "", [Never; 3]),
    ("declined", "", [Never; 3]),
    ("Failed", "", [Never; 3]),
    ("insufficient_funds", "", [Never; 3]),
    ("not found", "", [Never; 3]),
    ("N/A", "", [Never; 3]),
    ("-", "", [Never; 3]),
    (r#""""#, "", [Never; 3]),
    (r#"" ""#, "", [Never; 3]),
    ("0", "0", [WithAnyShape; 3]),
    ("null", "null", [WithAnyShape; 3]),
    ("TRUE", "true", [WithAnyShape; 3]),
    (r#""Declined""#, r#""Declined""#, [Always, Never, WithAnyShape]),
    ("ch_77", r#""ch_77""#, [Always, Always, WithAnyShape]),
    ("ch_abc", r#""ch_abc""#, [Never, Always, WithAnyShape]),
    (DONE, DONE, [Always, WithAnyShape, Always]),
];

fn encoded(text: &str) -> String {
    let mut address = reqwest::Url::parse("http://form").expect("an address");
    address.query_pairs_mut().append_key_only(text);
    address.query().unwrap_or_default().to_owned()
}

/// The JSON that a preview says the call `charge` has returned.
fn finding_in(preview: &str) -> Option<String> {
    let (_, rest) = preview.split_once("charge happened, with ")?;
    Some(rest.split(" (invoice").next()?.replace("&#34;", "\""))
}

impl Incident {
    /// Previews a file with a row for each cell, and returns the result of each row.
    async fn results_of(
        &self,
        header: &str,
        status: &str,
        cells: &[&str],
        flags: &[&str],
    ) -> Vec<Option<String>> {
        let row = |(order, cell): (u32, &&str)| {
            format!("{},{status},\"{}\"\n", self.key(order), cell.replace('"', "\"\""))
        };
        let file = format!("{header}\n{}", (1..).zip(cells).map(row).collect::<String>());
        let said = self.reconcile(file, &[flags, &["--dry-run", "--json"]].concat()).await;
        let plan: Value = serde_json::from_str(&said.text).expect(&said.error);
        let result = |number: usize| {
            let mut decisions = plan["decisions"].as_array()?.iter();
            finding_in(decisions.find(|it| it["rows"] == format!("row {number}"))?["finding"].as_str()?)
        };
        (2..2 + cells.len()).map(result).collect()
    }

    async fn reads_twenty_texts(&self, earlier: usize) {
        self.lose(1..=20).await;
        let (anna, (path, version)) = (Operator::at(self, "anna", "0s").await, self.page_of("order-1").await);
        let (id, texts) = (path.trim_start_matches("/operation/"), TEXTS.map(|it| it.0));
        let (seen, mut wrong) = (format!("{id}@{version}"), Vec::new());
        for any_shape in [false, true] {
            let flag = Vec::from_iter(any_shape.then_some("--any-shape"));
            let ticked = if any_shape { "&any+shape=on" } else { "" };
            let listed = self.results_of("key,status,result", "happened", &texts, &flag).await;
            let in_id_column = self.results_of("key,status,id", "happened", &texts, &flag).await;
            let paid = [&flag[..], &["--happened=Paid"]].concat();
            let exported = self.results_of("key,status,Psp Reference", "Paid", &texts, &paid).await;
            let template = [&flag[..], &[r#"--happened=happened={"Done":{"id":"<result>"}}"#]].concat();
            let in_template = self.results_of("key,status,result", "happened", &texts, &template).await;
            for (at, (text, json, taken)) in TEXTS.into_iter().enumerate() {
                let is_taken = taken[earlier] == Always || any_shape && taken[earlier] == WithAnyShape;
                let typed = is_taken.then(|| json.to_owned());
                // Digits in a cell are an id unless the results are numbers, and only a person writes `null`.
                let cell = typed.clone().filter(|_| text != "0");
                let of_provider = cell.clone().filter(|_| text != "null");
                let is_id = text == "ch_77" || text == "ch_abc" && earlier > 0;
                let filled = (is_id && (earlier != 1 || any_shape)).then(|| DONE.replace("ch_78", text));

                let value = encoded(text);
                let one =
                    format!("version={version}&why=x&outcome+charge=happened&result+charge={value}{ticked}");
                let many =
                    format!("seen={seen}&outcome+{id}+charge=happened&result+{id}+charge={value}{ticked}");
                let happened = format!("--happened=charge={text}");
                let settle = [&["settle", &seen, "--why=x", "--dry-run", &happened], &flag[..]].concat();
                let happened = format!("--happened=Failed={text}");
                let of_status = [&flag[..], &[&happened]].concat();
                let of_status =
                    self.results_of("key,status,note", "Failed", &[""], &of_status).await.remove(0);
                for (entrance, result, expected) in [
                    ("the form", finding_in(&anna.sends(&path, &one).await), &typed),
                    ("the form of many", finding_in(&anna.sends("/doubts/decide", &many).await), &typed),
                    ("idem settle", finding_in(&self.idem(&settle).await.text), &typed),
                    ("the result of a status", of_status, &typed),
                    ("the list", listed[at].clone(), &cell),
                    ("a column of ids", in_id_column[at].clone(), &of_provider),
                    ("an export", exported[at].clone(), &of_provider),
                    ("a template", in_template[at].clone(), &filled),
                ] {
                    if result != *expected {
                        wrong.push(format!("{text} in {entrance}, any shape {any_shape}: {result:?}"));
                    }
                }
            }
        }
        assert!(wrong.is_empty(), "{} are wrong:\n{}", wrong.len(), wrong.join("\n"));
        assert_eq!(self.json(&[]).await["in_doubt"], 20);
    }
}

async fn each_entrance_reads_twenty_texts_alike_without_earlier_results(it: Incident) {
    it.reads_twenty_texts(0).await;
}

async fn each_entrance_reads_twenty_texts_alike_after_plain_ids(it: Incident) {
    // The tenth order has another route.
    for order in [1001, 1010] {
        it.pay(order, json!(format!("ch_{order}"))).await.expect("paid");
    }
    it.reads_twenty_texts(1).await;
}

async fn each_entrance_reads_twenty_texts_alike_after_typed_results(it: Incident) {
    for order in [1001, 1010] {
        it.pay(order, json!({ "Done": { "id": format!("ch_{order}") } })).await.expect("paid");
    }
    it.reads_twenty_texts(2).await;
}

async fn a_decline_is_booked_as_the_refusal_of_its_word_says(it: Incident) {
    let it = it.with_earlier(["ch_1001", "ch_1002"], 3).await;
    let advice =
        ["For a decline, write what your code returns, such as null", "reaches your handler as an id"];
    let refused = it.settle(1, &["--happened=charge=declined"], "--yes").await;
    has(&refused.error, &[advice[0], advice[1], "--any-shape"]);
    assert!(refused.code == 3 && !refused.error.contains("\"declined\""), "{refused:?}");
    assert_eq!(it.settle(1, &["--happened=charge=null", "--any-shape"], "--yes").await.code, 0);

    assert_eq!(it.preview("key,status,result\nK2,happened,None", &["--any-shape"], &advice).await, NONE);
    it.reconcile(format!("key,status,result\n{},happened,null", it.key(2)), &["--any-shape", "--yes"]).await;

    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-3").await);
    let form = format!("version={version}&why=x&outcome+charge=happened&result+charge");
    has(&anna.sends(&path, &format!("{form}=None")).await, &advice);
    let asked = anna.sends(&path, &format!("{form}=null&any+shape=on")).await;
    anna.submits(&path, &asked, "confirmed", "").await;
    for order in 1..=3 {
        assert_eq!(it.retry(order).await, Some(Value::Null), "{order}");
    }
}

async fn a_variant_is_booked_as_the_refusal_of_its_word_says(it: Incident) {
    it.pay(1001, json!({ "Paid": { "id": "ch_1001" } })).await.expect("paid");
    it.lose(1..=5).await;
    let refused = it.settle(1, &["--happened=charge=Declined"], "--yes").await;
    has(&refused.error, &[r#"'charge="Declined"'"#, "--any-shape"]);
    it.settle(1, &[r#"--happened=charge="Declined""#, "--any-shape"], "--yes").await;

    let file = |order, cell| format!("key,status,result\n{},happened,{cell}\n", it.key(order));
    has(&it.reconcile(file(2, "Declined"), &["--yes"]).await.text, &[r#""""Declined""""#, "--any-shape"]);
    it.reconcile(file(2, r#""""Declined""""#), &["--any-shape", "--yes"]).await;

    let refused = it.reconcile(file(3, ""), &["--happened=happened=Declined", "--yes"]).await;
    has(&refused.text, &[r#"'happened="Declined"'"#]);
    it.reconcile(file(3, ""), &[r#"--happened=happened="Declined""#, "--any-shape", "--yes"]).await;

    // Once a call has returned the variant, it needs no quotes, and another spelling is corrected.
    it.pay(1002, json!("Declined")).await.expect("declined");
    has(&it.settle(4, &["--happened=charge=declined"], "--yes").await.error, &[r#"'charge="Declined"'"#]);
    it.settle(4, &[r#"--happened=charge="Declined""#], "--yes").await;
    it.settle(5, &["--happened=charge=Declined"], "--yes").await;
    for order in 1..=5 {
        assert_eq!(it.retry(order).await, Some(json!("Declined")), "{order}");
    }
}

async fn a_template_takes_only_ids_and_names_the_way_out(it: Incident) {
    it.pay(1001, json!({ "Done": { "id": "ch_1001" } })).await.expect("paid");
    it.pay(1002, json!({ "Failed": { "code": "declined" } })).await.expect("declined");
    it.lose(1..=2).await;
    let template = [r#"--happened=happened={"Done":{"id":"<result>"}}"#];
    let file = "key,status,result\nK1,happened,declined\nK2,happened,ch_2";
    let advice = ["row 2: ", "leave the template empty, and write the whole JSON in each cell"];
    assert_eq!(it.preview(file, &template, &advice).await, ["{Done:{id:ch_2}} invoice 2"]);
    let whole = r#"key,status,result
K1,happened,"{""Failed"":{""code"":""declined""}}""#;
    assert_eq!(it.preview(whole, &[], &[]).await, ["{Failed:{code:declined}} invoice 1"]);

    // A code is no id, and need not be known.
    let export = "key,status,Reason\nK1,Failed,stolen card";
    let flags = [r#"--happened=Failed={"Failed":{"code":"<Reason>"}}"#];
    assert_eq!(it.preview(export, &flags, &[]).await, ["{Failed:{code:stolen card}} invoice 1"]);
}

/// Such ids have the length and the letters of `declined`.
async fn an_id_without_a_digit_has_a_way_through_each_entrance(it: Incident) {
    let it = it.with_earlier(["k7m2x9qp", "4fw8hzt1"], 3).await;
    for word in ["declined", "kxqpwzrt", r#""Declined""#] {
        assert_eq!(it.settle(1, &[&format!("--happened=charge={word}")], "--yes").await.code, 3, "{word}");
    }
    let refused = it.settle(1, &["--happened=charge=kxqpwzrt"], "--yes").await;
    has(&refused.error, &["quote it only if the call has returned that very word"]);
    it.settle(1, &[r#"--happened=charge="kxqpwzrt""#], "--yes").await;

    let export = format!("key,status,Transaction ID\n{},Settled,mbtrqvxd", it.key(2));
    it.reconcile(export, &["--happened=Settled", "--yes"]).await;

    let (anna, (path, version)) = (Operator::at(&it, "anna", "0s").await, it.page_of("order-3").await);
    let form = format!("version={version}&why=x&outcome+charge=happened&result+charge=%22hzwpqkfn%22");
    anna.submits(&path, &anna.sends(&path, &form).await, "confirmed", "").await;
    for (order, id) in (1..).zip(["kxqpwzrt", "mbtrqvxd", "hzwpqkfn"]) {
        assert_eq!(it.retry(order).await, Some(json!(id)));
    }
}

async fn results_that_are_no_text_are_read_as_a_spreadsheet_saves_them(it: Incident) {
    let kinds = [
        ("flag", json!(true), "FALSE", "false"),
        ("count", json!(7), "0", "0"),
        ("unit", Value::Null, "null", "null"),
        ("state", json!("Approved"), "Approved", "\"Approved\""),
        ("text", json!(""), r#""""""""#, r#""""#),
    ];
    for (order, (effect, earlier, cell, json)) in (1..).zip(kinds) {
        it.operate(1000 + order, vec![(effect, None, Reply::Value(earlier))]).await;
        it.operate(order, vec![(effect, None, Reply::Silence)]).await;
        let file = format!("\u{feff}key;status;result\r\n{};happened;{cell}\r\n", it.key(order));
        has(&it.reconcile(file, &["--yes"]).await.text, &[&format!("{effect} happened, with {json}")]);
    }
    assert_eq!(it.json(&[]).await["in_doubt"], 0);

    it.lose([9]).await;
    let flags = [r#"--happened=ok={"id":"<id>","captured":<Captured>}"#];
    it.preview("key,status,id,Captured\nK9,ok,ch_9,TRUE", &flags, &[r#""captured":true"#]).await;
}

async fn the_preview_shows_each_shape_and_each_result_without_an_id(it: Incident) {
    it.lose(1..=6).await;
    let cells = ["ch_1", "ch_2", "null", "null", r#""""Declined""""#, r#""{""Done"":""ch_6""}""#];
    let rows = (1..).zip(cells).map(|(order, cell)| format!("{},happened,{cell}\n", it.key(order)));
    let file = format!("key,status,result\n{}", rows.collect::<String>());
    let anna = Operator::at(&it, "anna", "0s").await;
    let page = anna.uploads(&[("any shape", "on"), ("file", &file)]).await.replace("&#34;", "\"");
    let (_, decisions) = page.split_once("6 decisions").expect(&page);
    let (unfolded, _) = decisions.split_once("<details").expect(&page);
    has(unfolded, &["2 rows", "<code>null", r#"<code>"Declined""#, r#"<code>{"Done":"ch_6"}"#]);
    assert_eq!(unfolded.matches(r#"<code>"ch_"#).count(), 1, "{unfolded}");
}

async fn a_field_that_had_ids_takes_only_ids_and_other_cells_stay_free(it: Incident) {
    it.pay(1001, json!({ "Ok": "ch_1001" })).await.expect("paid");
    it.lose(1..=3).await;
    let file = "key,status,Psp Reference\nK1,Paid,None\nK2,Paid,declined\nK3,Paid,ch_3";
    let flags = [r#"--happened=Paid={"Ok":"<Psp Reference>"}"#];
    let cause = r#"rows 2 to 3: the result has the cell of "Psp Reference" in the place of an id"#;
    assert_eq!(it.preview(file, &flags, &[cause]).await, ["{Ok:ch_3} invoice 3"]);

    let file = "key,status,Psp,Result,Customer ID\nK1,Paid,ch_1,Authorised,guest user";
    let flags = [r#"--happened=Paid={"id":"<Psp>","code":"<Result>","by":"<Customer ID>"}"#, "--any-shape"];
    it.preview(file, &flags, &["decides 1 of 3"]).await;
}

async fn a_text_with_the_pattern_of_earlier_ones_is_taken(it: Incident) {
    let it = it.with_earlier(["PMT 2027 0001", "13.50"], 4).await;
    let file = "key,status,result\nK1,happened,PMT 2027 0003\nK2,happened,7.25\nK3,happened,7.25\nK4,happened,error 402";
    assert_eq!(
        it.preview(file, &[], &[]).await,
        ["7.25 invoice 2", "7.25 invoice 3", "PMT 2027 0003 invoice 1"]
    );
}

async fn an_id_is_compared_with_the_prefix_of_earlier_ones(it: Incident) {
    let it = it.with_earlier(["ch_1001", "ch_1002"], 2).await;
    let file = "key,status,id\nK1,done,declined\nK2,done,py_abcdef";
    assert_eq!(it.preview(file, &["--happened=done"], &[]).await, ["py_abcdef invoice 2"]);
    assert_eq!(it.settle(1, &[r#"--happened=charge=Some("ch_1")"#], "--dry-run").await.code, 3);
    for (result, is_unlike) in [("402", true), ("declined-51", true), ("ch_1003", false)] {
        let said = it.settle(1, &[&format!("--happened=charge={result}")], "--dry-run").await;
        assert!(said.code == 0 && said.text.contains("unlike the earlier ids") == is_unlike, "{said:?}");
    }
}

async fn a_refusal_advises_by_the_type_of_earlier_results(it: Incident) {
    for (order, (effect, earlier, advice, wrong)) in (1..).zip([
        ("flag", json!(true), "Earlier calls returned true or false", "null"),
        ("state", json!("Approved"), r#"'state="Declined"'"#, "null"),
        (
            "struct",
            json!({ "id": "ch_1", "paid": true }),
            r#"{"id": string, "paid": true or false}"#,
            "variant",
        ),
    ]) {
        it.operate(1000 + order, vec![(effect, None, Reply::Value(earlier))]).await;
        it.operate(order, vec![(effect, None, Reply::Silence)]).await;
        let error = it.settle(order, &[&format!("--happened={effect}=Declined")], "--yes").await.error;
        assert!(error.contains(advice) && !error.contains(wrong), "{error}");
    }
    assert_eq!(it.settle(1, &["--happened=flag=false"], "--yes").await.code, 0);
    assert_eq!(it.settle(2, &[r#"--happened=state="Declined""#], "--yes").await.code, 0);
}
