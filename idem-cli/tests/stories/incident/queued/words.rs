//! Each pasted text leads to its order in at most one more click.

use super::{
    guesses::form,
    operator::{Operator, has},
    *,
};

on_both! {
    a_word_that_was_not_tried_is_a_button_that_finds_the_order
    an_account_inside_a_longer_text_comes_last_and_folded
    a_waiting_reference_matches_in_any_case
    the_log_has_the_entries_of_all_operations_of_an_order
}

async fn a_word_that_was_not_tried_is_a_button_that_finds_the_order(it: Incident) {
    let long = "order 7302, 4999 EUR";
    for (order, reference) in (1..).zip(["ORD-1005", "ORD-ABCDEF", long, "Müller 7"]) {
        it.send(order, reference, Some(json!(format!("ch_{order}")))).await.expect("paid");
    }
    it.send(9, "refund 88, 4999 EUR", None).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    let traced = r#"{"host":"web-01","version":"1.42.0","trace_id":"4bf92f35","span_id":"00f067aa","order":"ORD-1005"}"#;
    for (text, reference) in [
        (r#"Where is my order "ORD-1005"?"#, "ORD-1005"),
        ("order=ORD-ABCDEF", "ORD-ABCDEF"),
        (traced, "ORD-1005"),
        (r#"reference="order 7302, 4999 EUR" amount=4999"#, long),
        (r#"{"msg":"failed reference=\"order 7302, 4999 EUR\""}"#, long),
        ("It's about “order 7302, 4999 EUR”, she wrote", long),
        ("/orders/ORD-1005/refund?force=1", "ORD-1005"),
        ("order:ORD-ABCDEF", "ORD-ABCDEF"),
        ("GET /pay/M%C3%BCller%207 503", "Müller 7"),
        (r#"{"payer":"M\u00fcller 7"}"#, "Müller 7"),
        ("Hello,\nmy order ORD-1005.\n<b>Thanks", "ORD-1005"),
    ] {
        assert_eq!(anna.leads_to("/find", &form(text)).await, "/find", "no address has the text");
        let page = anna.sends("/find", &form(text)).await;
        let (start, _) = page.split_once("</form>").expect(text);
        let button = format!(r#"<button name="text" value="{reference}">"#);
        has(start, &["not tried on", r#"method="post" action="/find""#, &button]);
        assert!(!start.contains("<table") && !page.contains("retention") && !page.contains("<b>"), "{page}");
        has(&anna.sends("/find", &form(reference)).await, &["Timeline", reference]);
    }
    let said = it.tells(&["find", "reference=7302 amount=4999"], 0, &[]).await;
    has(said.lines().next().expect("a line"), &["not tried on", "bare reference"]);
}

async fn an_account_inside_a_longer_text_comes_last_and_folded(it: Incident) {
    it.send(1, "ORD-1", None).await;
    it.send(2, "ORD-2", None).await;
    let anna = Operator::at(&it, "anna", "0s").await;
    for text in ["acct_1 GET /orders/ORD-2 503", "failed account=acct_1 order=ORD-2"] {
        let page = anna.sends("/find", &form(text)).await;
        let (open, folded) = page.split_once("<details class=\"card\">").expect(text);
        has(open, &["1 found", &Incident::id(2).name()]);
        assert!(!open.contains(&Incident::id(1).name()) && folded.contains("ORD-1"), "{page}");
    }
    let page = anna.sends("/find", "text=acct_1").await;
    assert!(page.contains("ORD-1") && !page.contains("<details"), "{page}");
}

async fn a_waiting_reference_matches_in_any_case(it: Incident) {
    it.send(1, "ORD-2001", None).await;
    it.send(2, "ORD-2001", Some(json!("ch_2"))).await.expect("paid");
    it.send(3, "ORD-2002", Some(json!("ch_3"))).await.expect("paid");
    let [waiting, paid] = [1, 2].map(|order| Incident::id(order).name());
    let found = it.tells(&["find", "ord-2001"], 0, &[&waiting, &paid]).await;
    assert!(!found.contains("only a part"), "{found}");
    it.tells(&["find", "where is ord-2001?"], 0, &[&waiting]).await;
    it.tells(&["find", "ord-2002"], 4, &["same spelling"]).await;
    has(&Operator::at(&it, "anna", "0s").await.sends("/find", "text=ord-2002").await, &["same spelling"]);
}

async fn the_log_has_the_entries_of_all_operations_of_an_order(it: Incident) {
    for (order, reference) in [(1, "ORD-7"), (2, "ORD-7"), (3, "ORD-8")] {
        it.send(order, reference, None).await;
        it.settle(order, &[&format!("--happened=charge=ch_{order}")], "--yes").await;
        it.retry(order).await.expect("booked");
    }
    let [charge, refund, other] = [1, 2, 3].map(|order| Incident::id(order).name());
    let anna = Operator::at(&it, "anna", "0s").await;
    let page = anna.sends("/decisions", "operation=ORD-7").await;
    for text in [&it.tells(&["log", "--operation=ORD-7"], 0, &[]).await, &page] {
        assert!(text.contains(&charge) && text.contains(&refund) && !text.contains(&other), "{text}");
    }
    let first = it.json(&["log", "--operation=ORD-7", "--limit=1"]).await;
    let cursor = format!("--cursor={}", first[0]["cursor"].as_str().expect("a cursor"));
    let older = it.json(&["log", "--operation=ORD-7", &cursor]).await;
    assert_eq!(
        [&first[0]["name"], &older[0]["name"], &older[1]],
        [&json!(refund), &json!(charge), &Value::Null]
    );

    assert_eq!(anna.leads_to("/decisions", "operation=ORD-9").await, "/decisions");
    has(&anna.sends("/decisions", "operation=ORD-9").await, &[r#"value="ORD-9""#, "No entry matches"]);
}
