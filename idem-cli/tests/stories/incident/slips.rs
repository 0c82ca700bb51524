//! Files with the slips of people, providers and spreadsheets.

use super::*;

on_both! {
    a_status_is_never_taken_for_a_result
    a_row_that_contradicts_itself_decides_nothing
    the_row_of_another_call_decides_nothing
    rows_are_left_out_by_their_status_or_a_filter
    a_named_status_that_no_row_has_is_a_warning
    encodings_footers_and_ragged_rows
    what_a_spreadsheet_has_damaged_is_named
    a_row_that_contradicts_a_decision_is_named
    an_untidy_export_of_a_true_ledger_moves_no_money_twice
}

impl Incident {
    /// Previews a file in which `K1` and so on stand for provider keys. Checks its text, and returns its findings.
    pub(super) async fn preview(
        &self,
        file: impl AsRef<[u8]>,
        flags: &[&str],
        parts: &[&str],
    ) -> Vec<String> {
        let mut file = file.as_ref().to_vec();
        while let Some(at) = file.windows(3).position(|it| matches!(it, [b'\n', b'K', b'1'..=b'9'])) {
            file.splice(at + 1..at + 3, self.key(u32::from(file[at + 2] - b'0')).into_bytes());
        }
        let said = self.reconcile(&file, &[flags, &["--dry-run"]].concat()).await;
        for part in parts {
            assert!(said.text.contains(part) || said.error.contains(part), "{part}: {said:?}");
        }
        let finding =
            |line: &str| Some(line.split_once("  charge ")?.1.split(',').take(2).collect::<String>());
        let findings = said.text.lines().filter_map(finding);
        let short =
            |it: String| it.replace("happened with ", "").replace(" 25 EUR) did not happen", ") again");
        let mut findings: Vec<_> = findings.map(|it| short(it).replace(['"', '(', ')'], "")).collect();
        findings.sort();
        findings
    }

    pub(super) async fn with_earlier(self, ids: [&str; 2], lost: u32) -> Self {
        for (order, id) in (1001..).zip(ids) {
            self.pay(order, json!(id)).await.expect("paid");
        }
        self.lose(1..=lost).await;
        self
    }
}

pub(super) const NONE: [&str; 0] = [];

async fn a_status_is_never_taken_for_a_result(incident: Incident) {
    incident.lose([9]).await;
    assert_eq!(incident.preview("key,Error\nK9,E4012", &[], &["every row (*)"]).await, NONE);
    assert_eq!(incident.preview("key,id\nK9,re_9", &["--happened=*"], &[]).await, ["re_9 invoice 9"]);
    let it = incident.with_earlier(["re_1001", "re_1002"], 8).await;
    let statuses = "Idempotency key,Result\nK1,succeeded\nK2,failed";
    assert_eq!(
        it.preview(statuses, &["--not-done=failed"], &[r#"no row has the status "failed""#]).await,
        NONE
    );
    assert_eq!(it.preview(statuses, &["--happened=*"], &["rows 2 to 3: the result is no id"]).await, NONE);
    for file in [
        statuses,
        "key,Error\nK1,\nK2,insufficient_funds",
        "key,Amount\nK1,25.00\nK2,2500",
        "key;result\nK1;#NV\nK2;#N/D\nK3;0\nK4;null\nK5;not found\nK6;n/a\nK7;E4012",
    ] {
        assert_eq!(it.preview(file, &[], &["decides 0 of 9"]).await, NONE, "{file}");
    }
    let said = "key,status,id\nK1,happened,#NV\nK2,happened,not found\nK3,happened,0\nK4,happened,re_4";
    assert_eq!(it.preview(said, &[], &["placeholder", "is no id"]).await, ["re_4 invoice 4"]);
    assert_eq!(
        it.preview("key,result,\nK1,re_1,\nK2,failed,", &["--happened=*"], &[]).await,
        ["re_1 invoice 1"]
    );
}

async fn a_row_that_contradicts_itself_decides_nothing(incident: Incident) {
    let it = incident.with_earlier(["7AB12345CD678901A", "7AB12345CD678901B"], 5).await;
    let file = "key,status,result\nK1,not done,re_1\nK2,not done,#N/A\nK3,happened,8AB12345CD678901E\n\
                K4,happened,8AB12345CD678901E\nK5,happened,7AB12345CD678901B";
    let causes = ["row 2: it has a result", "rows 4 to 5: one id is given", "row 6: its id is a result of"];
    assert_eq!(it.preview(file, &[], &causes).await, ["invoice 2 again"]);
    // A provider gives an id also to what has failed.
    let failed = it.preview("key,status,id\nK1,Failed,ch_1", &["--not-done=failed"], &[]).await;
    assert_eq!(failed, ["invoice 1 again"]);
}

async fn the_row_of_another_call_decides_nothing(incident: Incident) {
    let run = async |order: u32, effect: &'static str, reply: Option<&'static str>| {
        let work = async move |mut op: Operation| {
            let refusal = || idem::Fault::not_done(std::io::Error::other("refused"));
            let call = async move |_| reply.map(ToOwned::to_owned).ok_or_else(refusal);
            let id: String = op.effect(effect, Effect::at_most_once(), call).await?;
            Ok::<_, BoxError>(op.complete(StoredResponse::json(201, &id)?).await?)
        };
        let (engine, policy) = (Engine::new(Arc::clone(&incident.store)), Policy::default());
        drop(engine.prepare(Incident::id(order), Fingerprint::of("a").finish(), &policy).run(work).await);
    };
    run(100, "payment", Some("5TY05013RG002845M")).await;
    run(101, "charge", None).await;
    incident.lose(1..=4).await;
    let row = |kind, status, id, order| format!("{kind},{status},{id},\"invoice {order}, 25 EUR\"\n");
    let rows = [
        row("Payment", "Completed", "5TY05013RG002845M", 1),
        row("Refund", "Completed", "1JU08902781691411", 2),
        row("Refund", "Denied", "2JU08902781691411", 3),
        row("Payment", "Denied", "9CD05013RG002899P", 4),
    ];
    let file = "Type,Status,Transaction ID,Reference\n".to_owned() + &rows.concat();
    let flags = [
        "--happened=Completed=<Transaction ID>",
        "--not-done=Denied",
        "--where=Type=Refund",
        "--effect=charge",
    ];
    let causes = ["row 2: its id is a result of", "rows of other calls"];
    assert_eq!(incident.preview(&file, &flags[..2], &causes).await, NONE);
    let causes = ["row 4: it matches only by its reference", "Type: Refund; Status: Completed"];
    assert_eq!(incident.preview(&file, &flags, &causes).await, ["1JU08902781691411 invoice 2"]);
    // A capture returns the id of its payment, and a provider key proves which call a row is about.
    let capture = incident
        .preview("key,id\nK1,5TY05013RG002845M", &["--happened=*"], &["Warning: row 2: its id"])
        .await;
    assert_eq!(capture, ["5TY05013RG002845M invoice 1"]);
}

async fn rows_are_left_out_by_their_status_or_a_filter(incident: Incident) {
    let it = incident.with_earlier(["re_1001", "re_1002"], 3).await;
    let file =
        "key,status,id\nK1,Received,re_1\nK1,Paid,re_1\nK2,Received,re_2\nK2,Refused,re_2\nK3,Received,re_3";
    let flags = ["--happened=paid", "--not-done=refused", "--ignore=received"];
    assert_eq!(it.preview(file, &flags[..2], &["from --ignore received, --happened"]).await, NONE);
    let totals = "Of the decided calls, 1 happened and 1 did not. 3 rows are left out.";
    assert_eq!(it.preview(file, &flags, &[totals]).await, ["invoice 2 again", "re_1 invoice 1"]);
    assert_eq!(it.preview(file, &["--happened=paid", "--where=STATUS=paid"], &[]).await, ["re_1 invoice 1"]);
    assert_eq!(it.preview(file, &["--where=status=Payd"], &["no row has \"Payd\""]).await, NONE);

    let file = "key,status,id\nK1,Refused,re_0\nK1,Paid,re_1";
    assert_eq!(it.preview(file, &flags[..2], &["and another that it did not"]).await, NONE);
}

async fn a_named_status_that_no_row_has_is_a_warning(incident: Incident) {
    let it = incident.with_earlier(["re_1001", "re_1002"], 2).await;
    let flags = ["--happened=succeeded", "--not-done=canceled"];
    let absent = r#"no row has the status "canceled""#;
    for (file, cause) in [
        ("key,status,id\nK1,paid,re_1", r#"no row has the status "succeeded": its column is "status""#),
        ("key,id\nK1,re_1", "no column is read as the status"),
    ] {
        assert_eq!(it.preview(file, &flags, &[cause]).await, NONE);
    }
    assert_eq!(it.preview("key,id\nK1,re_1", &["--happened=*", flags[1]], &[absent]).await, NONE);

    // The rows of a misspelt status have no meaning, and hold their call up.
    let file = "key,status,id\nK1,canceled,\nK1,succeeded,re_1";
    let misspelt = ["--happened=succeded", flags[1]];
    assert_eq!(it.preview(file, &misspelt, &[r#"Warning: no row has the status "succeded""#]).await, NONE);

    let file = format!("key,status,id\n{},succeeded,re_1\n{},succeeded,re_2", it.key(1), it.key(2));
    let said = it.reconcile(file, &[flags[0], flags[1], "--yes"]).await;
    assert_eq!(said.code, 0, "{said:?}");
    assert!(said.text.contains(&format!("Warning: {absent}")), "{said:?}");
    assert!(said.text.contains("2 decisions are written"), "{said:?}");
}

async fn encodings_footers_and_ragged_rows(incident: Incident) {
    let it = incident.with_earlier(["re_1001", "re_1002"], 2).await;
    let both = ["invoice 2 again", "re_1 invoice 1"];
    let french = b"key;\xc9tat;N\xb0\r\nK1;Ex\xe9cut\xe9;re_1\r\nK2;Rejet\xe9;re_2\r\n";
    let flags = ["--status-column=État", "--happened=Exécuté=<N°>", "--not-done=Rejeté"];
    assert_eq!(it.preview(french, &flags, &["--encoding windows-1252"]).await, NONE);
    assert_eq!(it.preview(french, &[&flags[..], &["--encoding=windows-1252"]].concat(), &[]).await, both);
    let unused = b"key;status;id;Geb\xfchr\nK1;happened;re_1;\x80\nK2;not done;;\x80";
    assert_eq!(it.preview(unused, &[], &[]).await, both);
    let stored = ["row 2: the result has another encoding"];
    assert_eq!(it.preview(b"key;status;id\nK1;happened;re_\xe91\n", &[], &stored).await, NONE);
    let russian =
        b"key;status;id\nK1;\xc8\xf1\xef\xee\xeb\xed\xe5\xed;re_1\nK2;\xce\xf2\xea\xeb\xee\xed\xe5\xed;re_2";
    for flag in ["--happened=Исполнен", "--happened=��������"] {
        assert_eq!(it.preview(russian, &[flag], &["has another encoding"]).await, NONE);
    }
    let flags = ["--encoding=windows-1251", "--happened=Исполнен", "--not-done=Отклонен"];
    assert_eq!(it.preview(russian, &flags, &[]).await, both);
    for file in [
        "key,status,id\nK1,happened,re_1,\nK2,not done,,",
        "key,status,id\nK1,happened,re_1\nK2,not done\nTotal,2\nBalance,1,2,3",
    ] {
        assert_eq!(it.preview(file, &[], &[]).await, both, "{file}");
        let mut keys = file.replace("K1", &it.key(1));
        keys = keys.replace("K2", &it.key(2));
        assert_eq!(it.reconcile(keys, &["--dry-run"]).await.code, 0, "{file}");
    }
    let moved = "key,status,sum,id,note\nK1,happened,25,50,re_1,\nK2,not done,25,,";
    assert_eq!(it.preview(moved, &[], &["row 2: it does not have the 5 cells"]).await, ["invoice 2 again"]);
}

async fn what_a_spreadsheet_has_damaged_is_named(incident: Incident) {
    let it = incident.with_earlier(["8835511210680001", "8835511210680002"], 6).await;
    let file = "key;status;id\nK1;happened;8,83551E+15\nK2;happened;8835511210681230\nK3;happened;8.835511210681234E15\n\
                K4;happened;4711.0\nK5;happened;8,835,511,210,681,240\nK6;happened;########";
    assert_eq!(it.preview(file, &[], &["rows 2 to 7: a spreadsheet has rounded"]).await, NONE);
    let file = "key,status,id\nK1,happened,8835511210681230\nK2,happened,8835511210681234\nK3,happened,88355";
    assert_eq!(it.preview(file, &[], &["Warning: row 4: its id is unlike"]).await.len(), 3);

    it.send(7, "000417", None).await;
    let file = "reference,status,id\n8.83551E+15,happened,re_1\n417,happened,re_2";
    assert_eq!(it.preview(file, &[], &["rows 2 to 3: a spreadsheet has turned the key"]).await, NONE);
}

async fn a_row_that_contradicts_a_decision_is_named(incident: Incident) {
    let it = incident.with_earlier(["re_1001", "re_1002"], 4).await;
    let [one, two, three] = [1, 2, 3].map(|order| it.key(order));
    let file = format!("key,status,id\n{one},not done,\n{two},not done,\n{three},happened,re_3");
    assert_eq!(it.reconcile(&file, &["--yes"]).await.code, 5);
    assert!(!it.reconcile(&file, &["--dry-run"]).await.text.contains("Warning"), "they agree");
    let warning = |order, row, what| {
        format!("Warning: {} (row {row}): by the file, charge {what}", Incident::id(order).name())
    };
    let warnings = [warning(1, 2, "happened"), warning(3, 3, "did not happen")];
    let file = "key,status,id\nK1,happened,re_1\nK3,not done,\nK4,happened,re_4";
    assert_eq!(it.preview(file, &[], &[&warnings[0], &warnings[1]]).await, ["re_4 invoice 4"]);
    let file = "reference,status,id\n\"invoice 2, 25 EUR\",happened,re_2";
    it.preview(file, &[], &[&warning(2, 2, "happened")]).await;
}

#[tokio::test]
async fn a_row_that_is_left_out_or_ragged_hides_nothing() {
    let it = Incident::on_sqlite().await.with_earlier(["re_1001", "re_1002"], 2).await;
    let (meanings, again) = (["--happened=paid", "--not-done=failed"], ["invoice 1 again"]);
    let file = "key,status,id,Type\nK1,failed,re_5,Refund\nK1,paid,re_1,\n";
    for filter in ["--where=Type=Refund", "--where=status=failed"] {
        let flags = [&meanings[..], &[filter]].concat();
        assert_eq!(it.preview(file, &flags, &["row 3: the filter leaves it out"]).await, NONE);
    }
    let file = "key,status,id,Type\nK1,failed,re_5,Refund\nK1,sent,re_1,\n";
    let warning = "Warning: row 3 is left out, and its call is made again: status: sent";
    assert_eq!(it.preview(file, &[meanings[1], "--ignore=sent"], &[warning]).await, again);

    for file in [
        "key,status,sum,id,note\nK1,paid,25,50,re_1,\nK2,paid,19,99,re_2,\n",
        "key,status,id,sum\nK1,paid,re_",
        "key,status,id,fee id\nK1,paid,fee_1\n",
    ] {
        assert_eq!(it.preview(file, &meanings[..1], &["cells of the header"]).await, NONE, "{file}");
    }
    let file = "key,status,Refund ID,sum\nK1,not done,re_1,25\nK2,happened,re_2,25";
    let flags = ["--happened=happened=<Refund ID>"];
    assert_eq!(it.preview(file, &flags, &["row 2: it has a result"]).await, ["re_2 invoice 2"]);
}

#[tokio::test]
async fn a_shared_customer_is_no_repeated_id_and_a_double_charge_is_named() {
    let it = Incident::on_sqlite().await;
    it.lose(1..=2).await;
    let file = "key,status,Psp,Merchant ID\nK1,ok,NC6HT9CRT65ZGN82,m_77\nK2,ok,B5MLW2KPD7QX3N44,m_77";
    let flags = [r#"--happened=ok={"psp":"<Psp>","merchant":"<Merchant ID>"}"#];
    it.preview(file, &flags, &["decides 2 of 2", "Warning: rows 2 to 3: one of its ids"]).await;
    let file =
        "reference,status,id\n\"invoice 1, 25 EUR\",happened,re_1\n\"invoice 1, 25 EUR\",happened,re_2";
    assert_eq!(
        it.preview(file, &["--effect=charge", "--all-rows"], &["may have been done twice"]).await,
        NONE
    );
}

#[tokio::test]
async fn a_rare_variant_is_known_and_one_refusal_stands_once() {
    let it = Incident::on_sqlite().await;
    it.pay(1001, json!("Declined")).await.expect("declined");
    for order in 1002..=1009 {
        it.pay(order, json!({ "Paid": format!("ch_{order}") })).await.expect("paid");
    }
    it.lose(1..=3).await;
    let file = "key,status\nK1,no\nK2,typo\nK3,typo";
    let flags = ["--happened=no=Declined", "--happened=typo=Declind"];
    assert_eq!(it.preview(file, &flags, &["rows 3 to 4: the result is no id"]).await, ["Declined invoice 1"]);
}

/// Each order with an even number was charged. A file may leave any in doubt, but must not decide one wrongly.
async fn an_untidy_export_of_a_true_ledger_moves_no_money_twice(incident: Incident) {
    const ORDERS: u32 = 12;
    let id = |order: u32| format!("8AB{order:05}CD678901E");
    let it = incident.with_earlier([&id(1001), &id(1002)], ORDERS).await;
    let seeds = env::var("IDEM_SEEDS").map_or(40, |it| it.parse().expect("a number"));
    let (mut decided, mut deciding) = (0, 0);
    for seed in 0..seeds {
        let mut random = fastrand::Rng::with_seed(seed);
        let (has_status, by_reference) = (random.u8(..4) > 0, random.bool());
        let (paid, failed) = if random.bool() { ("Paid", "Failed") } else { ("happened", "not done") };
        let mut rows = Vec::new();
        for order in 1..=ORDERS {
            let key = if by_reference { format!("\"invoice {order}, 25 EUR\"") } else { it.key(order) };
            let mut row = |status: &str, id: &str| {
                rows.push(if has_status { format!("{key};{status};{id}") } else { format!("{key};{id}") });
            };
            let nothing =
                ["failed", "#NV", "0", "null", "not found", "", "25.00", "E4012"][random.usize(..8)];
            match (order % 2 == 0, random.u8(..8)) {
                (_, 0) => {}
                (true, 1) if failed == "not done" => row(failed, &id(order)),
                (true, 2) => row(paid, ["8,83551E+15", "########", "4711.0"][random.usize(..3)]),
                (true, 3) => {
                    row(failed, "");
                    row(paid, &id(order));
                }
                (true, _) => row(paid, &id(order)),
                (false, 1) if random.u8(..3) == 0 => row(paid, &id(1001)),
                (false, 2) if has_status => row("Received", &id(order)),
                (false, 3) if nothing != "E4012" => row(paid, nothing),
                (false, _) => row(failed, if has_status { "" } else { nothing }),
            }
        }
        // A row is filled down into the next one.
        if let Some(at) = rows.iter().position(|it| it.ends_with(&id(2))).filter(|_| random.u8(..4) == 0) {
            let key = if by_reference { "\"invoice 3, 25 EUR\"".to_owned() } else { it.key(3) };
            rows.push(format!("{key};{}", rows[at].split_once(';').expect("cells").1));
        }
        random.shuffle(&mut rows);
        let end = ["\n", "\r\n", ";\n"][random.usize(..3)];
        let head = format!(
            "{};{}\n",
            if by_reference { "Reference" } else { "Key" },
            if has_status { "Status;Result" } else { "Result" }
        );
        let file =
            ["", "Report\n\n"][random.usize(..2)].to_owned() + &head + &rows.join(end) + end + "Total\n";
        let flags =
            [("Paid", "--happened=Paid"), ("Failed", "--not-done=Failed"), ("Received", "--ignore=Received")];
        let flags = flags.iter().filter(|(status, _)| file.contains(status)).map(|(_, flag)| *flag);
        deciding += u64::from(has_status && !by_reference);
        for finding in it.preview(&file, &flags.collect::<Vec<_>>(), &[]).await {
            assert!(has_status, "seed {seed}: {finding}\n{file}");
            let is_true = |order| match order % 2 {
                0 => finding == format!("{} invoice {order}", id(order)),
                _ => finding == format!("invoice {order} again"),
            };
            assert!((1..=ORDERS).any(is_true), "seed {seed}: {finding}\n{file}");
            decided += 1;
        }
    }
    assert!(decided > 3 * deciding && deciding > seeds / 4, "only {decided} decisions");
}

#[tokio::test]
async fn our_own_list_has_no_formula_behind_a_semicolon() {
    use tower::ServiceExt as _;
    let it = Incident::on_sqlite().await;
    it.send(1, "a;=2+3; \"@b;c", None).await;
    let store = SqliteStore::connect(&it.url).await.expect("a store");
    let desk = idem_console::Desk::new(store).longest_call(Duration::ZERO);
    let console = idem_console::Console::new(desk, |_| Some(idem_console::Person::new("anna")));
    let request = axum::http::Request::get("/doubts.csv").body(String::new()).expect("a request");
    let list = console.router().oneshot(request).await.expect("a response").into_body();
    let list = axum::body::to_bytes(list, 1 << 20).await.expect("a body");
    assert!(String::from_utf8_lossy(&list).contains(r#"a;'=2+3;' ""@b;c"#), "{list:?}");
}

#[tokio::test]
async fn a_search_that_finds_part_of_a_reference_says_what_it_leaves_out() {
    let it = Incident::on_sqlite().await;
    it.send(1, "300 cents of order-77", None).await;
    for (text, has_note) in [("order-77", true), ("300 cents of order-77", false), ("order-1", false)] {
        let said = it.idem(&["find", text]).await;
        assert!(said.code == 0 && said.text.contains("only by its whole reference") == has_note, "{said:?}");
    }
    assert!(it.idem(&["find", "order-78"]).await.text.contains("whole reference"));
}
