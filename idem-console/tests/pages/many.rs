//! Decisions about many operations.

use idem_console::__command::{Encoding, LogQuery, Meaning, Reading, Sheet};

use super::*;

const ME: [(&str, &str); 2] = [("person", "anna"), OWN];

/// The hidden fields of the last form, as a browser sends them.
fn hidden(page: &Page) -> String {
    let form = page.text.rsplit("<form").find(|form| form.contains("confirmed")).expect("a form");
    let fields = form.split(r#"type="hidden" name=""#).skip(1).map(|rest| {
        let (name, rest) = rest.split_once(r#"" value=""#).expect("a value");
        (name, rest.split('"').next().expect("its end").replace("&#34;", "\""))
    });
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

async fn upload(app: &Router, person: &str, file: &str) -> Page {
    upload_with(app, person, &[("file", file)]).await
}

async fn upload_with(app: &Router, person: &str, fields: &[(&str, &str)]) -> Page {
    let request = Request::post("/admin/idem/doubts/file")
        .header("person", person)
        .header(OWN.0, OWN.1)
        .header("content-type", "multipart/form-data; boundary=cut");
    let parts = fields.iter().map(|(name, text)| {
        format!("--cut\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
    });
    let body = parts.collect::<Vec<_>>().concat() + "--cut--\r\n";
    ask(app, request.body(body.into()).expect("a request")).await
}

async fn say_not_done(desk: &Desk, key: &str) {
    let case = desk.find_one(key).await.expect("there");
    let ruling = desk.settle(&case, &[("refund".to_owned(), None)], false).await.expect("a ruling");
    desk.decide(&case, &ruling, &ruling.signed("ben", "none").expect("valid")).await.expect("written");
}

#[tokio::test]
async fn our_own_list_is_filled_in_and_each_row_is_tied_to_its_version() {
    let (app, desk) = console().await;
    let list = see(&app, "viewer", "/doubts.csv").await.text;
    assert!(list.lines().count() == 13 && !list.contains("acct_") && !list.contains("refund-6"), "{list}");
    let fill = |(line, number): (&str, u32)| match line.strip_suffix(",,") {
        Some(start) if line.contains("/refunds") => format!("{start},Happened,re_{number}\n"),
        _ => format!("{line}\n"),
    };
    let filled: String = list.lines().zip(1..).map(fill).collect();
    assert_eq!(upload(&app, "viewer", &filled).await.status, StatusCode::CONFLICT);
    let preview = upload(&app, "anna", &filled).await;
    assert!(
        preview.text.contains("decides 9 of 12") && preview.text.contains("rows 2 to 4: the status is empty"),
        "{preview:?}"
    );
    assert!(
        preview.text.contains("not done): Happened; result: re_5"),
        "the cells stand beside: {preview:?}"
    );
    let stale = upload(&app, "anna", &filled.replacen(",Happened", "0,Happened", 1)).await.text;
    assert!(
        stale.contains("row 5: the operation has changed") && stale.contains("decides 8 of 12"),
        "{stale}"
    );

    // Another person is faster with one of them.
    say_not_done(&desk, "refund-603").await;
    let form = hidden(&preview);
    assert_eq!(
        send(&app, &ME, "/doubts/decide", &form).await.status,
        StatusCode::CONFLICT,
        "it needs a reason"
    );
    let form = form + "&why=the+list";
    assert_eq!(
        send(&app, &[("person", "viewer"), OWN], "/doubts/decide", &form).await.status,
        StatusCode::CONFLICT
    );
    let decided = send(&app, &ME, "/doubts/decide", &form).await.text;
    assert!(
        decided.contains("8 decisions are written") && decided.matches("has changed").count() == 1,
        "{decided}"
    );
    assert!(send(&app, &ME, "/doubts/decide", &form).await.text.contains("0 decisions are written"));
    let log = desk.log(&LogQuery::default(), 100).await.expect("the log").lines;
    assert_eq!(log.iter().filter(|it| it.why.starts_with("the list, row ")).count(), 8);
    let effects = desk.find_one("refund-601").await.expect("there").effects();
    assert_eq!(effects[0].result.as_deref(), Some(r#""re_5""#));
}

#[tokio::test]
async fn a_selection_decides_only_what_has_a_clear_finding() {
    let (app, desk) = console().await;
    let mut form = "why=looked".to_owned();
    for (key, outcome, result) in [
        ("refund-601", "happened", "re_1"),
        ("refund-602", "not+done", ""),
        ("refund-603", "", ""),
        ("refund-604", "not+done", "re_4"),
        ("refund-605", "happened", ""),
        ("refund-606", "happened", "re_6"),
        ("refund-607", "happened", "re_6"),
    ] {
        let case = desk.find_one(key).await.expect("there");
        let (id, version) = (case.record.operation, case.version());
        form =
            format!("{form}&seen={id}@{version}&outcome+{id}+refund={outcome}&result+{id}+refund={result}");
    }
    assert_eq!(send(&app, &ME, "/doubts", &form).await.text.matches("<select").count(), 7);
    let preview = send(&app, &ME, "/doubts/decide", &form).await;
    for part in
        ["2 decisions", "is not marked as happened", "the result of refund is missing", "one id is given"]
    {
        assert!(preview.text.contains(part), "{part}: {preview:?}");
    }
    assert_eq!(desk.backlog().await.expect("a backlog").in_doubt.len(), 12, "nothing is written yet");
    send(&app, &ME, "/doubts/decide", &(hidden(&preview) + "&why=looked")).await;
    assert_eq!(desk.backlog().await.expect("a backlog").in_doubt.len(), 10);
    assert!(send(&app, &ME, "/doubts", "").await.text.contains("Select at least one"));
}

#[tokio::test]
async fn a_file_above_the_limit_is_refused_with_the_limit() {
    let (app, _) = console().await;
    for megabytes in [17, 33] {
        assert!(upload(&app, "anna", &"a".repeat(megabytes << 20)).await.text.contains("16 MiB"));
    }
}

/// An export with a long note, in which the last of three refunds has failed, and the choices that read it.
async fn export(app: &Router) -> (String, Vec<(&'static str, &'static str)>) {
    let list = see(app, "anna", "/doubts.csv").await.text;
    let keys =
        list.lines().filter(|line| line.contains("/refunds")).filter_map(|line| line.split(',').next());
    let rows = keys.zip(["Completed,re_71", "Completed,re_72", "Denied,re_73"]);
    let rows: Vec<_> = rows.map(|(key, rest)| format!("{key},{},Refund,{rest}\n", "x".repeat(400))).collect();
    let choices = vec![
        ("key column", "Key"),
        ("status column", "Status"),
        ("filter column", "Type"),
        ("status 0", "completed"),
        ("means 0", "happened"),
        ("result 0", "<Refund ID>"),
        ("status 1", "denied"),
        ("means 1", "not done"),
    ];
    (format!("Key,Note,Type,Status,Refund ID\n{}", rows.concat()), choices)
}

#[tokio::test]
async fn the_preview_has_a_column_for_each_cell_that_decides_and_repeats_come_first() {
    let (app, _) = console().await;
    let (file, mut fields) = export(&app).await;
    fields.push(("filter value", "Refund"));
    let preview = upload_with(&app, "anna", &[&fields[..], &[("file", &file)]].concat()).await.text;
    let table = preview.split_once("3 decisions").expect(&preview).1;
    let cells = |heading: &str| -> Vec<_> {
        let start = format!("data-th=\"{heading}\"");
        let cells = table.split(&start).skip(1).filter_map(|rest| rest.split("</td>").next());
        cells.map(ToOwned::to_owned).collect()
    };
    for (heading, texts) in [
        ("Decision", ["called again", "happened", "happened"]),
        ("Status", ["Denied", "Completed", "Completed"]),
        ("Filter", ["Refund"; 3]),
        ("Result", ["", "re_7", "re_7"]),
    ] {
        let cells = cells(heading);
        assert!(cells.len() == 3 && cells.iter().zip(texts).all(|(it, text)| it.contains(text)), "{cells:?}");
    }
    assert!(cells("Key").iter().all(|it| file.lines().any(|row| it.contains(&row[..10]))));
}

#[tokio::test]
async fn a_person_chooses_among_the_effects_in_doubt_and_no_other_is_decided() {
    let (app, _) = console().await;
    let (file, mut fields) = export(&app).await;
    fields.push(("filter value", "Refund"));
    for (effect, part) in [
        ("", r#"<option value="refund">"#),
        ("refund", "decides 3 of 12"),
        ("refund", r#"<option value="refund" selected>"#),
        ("handler", "decides 0 of 12"),
        ("<b>", "No call of &#60;b&#62; is in doubt, only calls of refund"),
    ] {
        let fields = [&fields[..], &[("effect", effect), ("file", &file)]].concat();
        let page = upload_with(&app, "anna", &fields).await.text;
        assert!(page.contains(part) && !page.contains("<b>"), "{part}: {page}");
    }
}

#[tokio::test]
async fn the_comparison_with_the_records_tells_its_progress() {
    let (app, desk) = console().await;
    let (file, _) = export(&app).await;
    let sheet = Sheet::read(file.as_bytes(), Encoding::default(), &[]).expect("a sheet");
    let meanings = vec![("completed".to_owned(), Meaning::Happened("<Refund ID>".to_owned()))];
    let mut told = Vec::new();
    let reading = Reading { meanings, ..Reading::default() };
    desk.reconcile(&sheet, &reading, |records| told.push(records)).await.expect("a plan");
    assert!(told.is_sorted() && told.last() > Some(&12), "{told:?}");
}

#[tokio::test]
async fn a_mistake_in_the_form_keeps_the_file_and_the_choices() {
    let (app, _) = console().await;
    let (file, mut fields) = export(&app).await;
    fields.push(("filter value", "Refnud"));
    let page = upload_with(&app, "anna", &[&fields[..], &[("file", &file)]].concat()).await;
    assert_eq!(page.status, StatusCode::CONFLICT);
    for part in [
        "no row has",
        &file,
        r#"value="Refnud""#,
        r#"value="Key" selected"#,
        r#"value="Type" selected"#,
        r#"value="not done" selected"#,
        "&#60;Refund ID&#62;",
    ] {
        assert!(page.text.contains(part), "{part}: {page:?}");
    }
    assert!(!page.text.contains("/doubts/decide"), "{page:?}");
}

#[tokio::test]
async fn each_call_is_on_one_of_four_piles_and_one_without_a_row_gets_no_decision() {
    let (app, _) = console().await;
    let (file, mut fields) = export(&app).await;
    let list = see(&app, "anna", "/doubts.csv").await.text;
    let keys: Vec<_> = list.lines().rev().filter_map(|line| line.split(',').next()).collect();
    let file = format!("{file}{},,Refund,Pending,re_74\n{},,Fee,Completed,re_75\n", keys[0], keys[1]);
    fields.push(("filter value", "Refund"));
    let page = upload_with(&app, "anna", &[&fields[..], &[("file", &file)]].concat()).await.text;
    for count in ["1 called again", "2 happened", "2 with an unusable row", "7 without a row"] {
        assert!(page.contains(&format!(">{count}<")), "{count}: {page}");
    }
    let (_, decisions) = page.split_once("3 decisions").expect(&page);
    let (unfolded, _) = decisions.split_once("<summary>Show 2").expect(&page);
    assert!(
        unfolded.contains("Denied") && unfolded.contains("re_71") && !unfolded.contains("re_72"),
        "{page}"
    );
    let (_, unusable) = page.split_once("2 calls with an unusable row").expect(&page);
    let (unusable, absent) = unusable.split_once("7 calls without a row").expect(&page);
    for text in ["INV-609", "row 5: say what the status", "INV-608", "its rows are left out"] {
        assert!(unusable.contains(text), "{text}: {unusable}");
    }
    assert!(
        absent.contains("INV-604") && !absent.contains("<form") && !absent.contains("<input"),
        "{absent}"
    );
    assert!(page.contains("<details>\n<summary class=\"text\">Columns and other choices"), "{page}");
}
