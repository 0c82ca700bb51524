//! Keys, results and bodies as terminals, editors and chats hand them over.

use std::assert_matches;

use super::*;

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

/// Runs the command on the demo, with these bytes in standard input and in the file `input`.
async fn demo(arguments: &[&str], input: &[u8]) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("input");
    fs::write(&path, input).expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_idem"));
    command.arg("--demo").args(arguments).env("USER", "anna").current_dir(&folder);
    let output = command.stdin(fs::File::open(path).expect("there")).output().await.expect("it runs");
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).expect("text"))
}

async fn found(input: &[u8]) -> Vec<String> {
    let (_, text) = demo(&["find", "-", "--json"], input).await;
    let found: Vec<Value> =
        serde_json::Deserializer::from_str(&text).into_iter().next().expect("JSON").expect(&text);
    let mut names: Vec<_> =
        found.iter().filter_map(|it| Some(it.get("name")?.as_str()?.to_owned())).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_pasted_word_finds_what_the_clean_one_finds() {
    let words =
        ["\u{feff}@\r\n", "@\u{200b}", "“@”", "`@`,", "'@'", "<@>", "**@**", "@.", "\x1b[1;31m\x1b[K@\x1b[m"];
    let lines = [
        "INFO \x1b[3mkey\x1b[0m\x1b[2m=\x1b[0m@ done",
        r#"{"log":"key=\"@\""}"#,
        r#"{"log":"\u001b[2m=\u001b[0m@\n"}"#,
        "Idempotency-Key:@",
        "the key is @. Can you look?",
        "POST /pay?idempotency_key=@&a=1",
    ];
    let name = found(b"order-1041").await.concat();
    for (word, lines) in [("order-1041", &lines[..]), (&name, &lines), ("ch_3QK1", &[])] {
        let (clean, marked) = (found(word.as_bytes()).await, format!("\u{feff}{word}\r\n"));
        assert!(!clean.is_empty(), "{word}");
        let texts = words.iter().chain(lines).map(|form| form.replace('@', word).into_bytes());
        let wide = [u16::to_le_bytes, u16::to_be_bytes].map(|unit| utf16(&marked, unit));
        for input in texts.chain(wide) {
            assert_eq!(found(&input).await, clean, "{}", input.escape_ascii());
        }
    }
    assert!(found(b"refund:order-1001").await.is_empty(), "that is another key");
    assert_eq!(
        demo(&["show", "refund:order-1041"], b"").await.0,
        Some(4),
        "only a search takes a part of a word"
    );
    assert!(demo(&["find", "-"], b"\x1f\x8b\x08").await.1.contains("compressed"));
}

#[tokio::test]
async fn a_key_with_punctuation_is_not_taken_for_its_neighbour() {
    let world = World::new().await;
    let keys = [
        "order-7",
        "order-7.",
        "<order-7>",
        "key:order-7",
        r"order\-7",
        "b3JkZXI=",
        "\"order-7",
        "\"order-7\"",
    ];
    for key in keys {
        assert_matches!(world.retry(key).await, Answer::Executed(_));
    }
    for (text, key) in keys.map(|key| (key, key)).into_iter().chain([("INFO key=b3JkZXI= done", "b3JkZXI=")])
    {
        let said = world.idem(&["show", text, "--reveal", "--json"]).await;
        let shown: Value = serde_json::from_str(&said.text).expect(&said.error);
        assert_eq!(shown["revealed"]["key"], key);
    }
}

#[tokio::test]
async fn a_pasted_result_is_cleaned_or_refused() {
    let settle = async |result: &str| {
        let finding = format!("charge={result}");
        demo(&["settle", "order-1041@1", "--happened", &finding, "--why", "seen", "--dry-run"], b"").await
    };
    let clean = settle("ch_9").await;
    assert_eq!(clean.0, Some(0), "{clean:?}");
    for result in ["\u{feff}ch_9\r\n", "ch_9\u{200b}", "\u{a0}ch_9", "\x1b[32m\"ch_9\"\x1b[0m"] {
        assert_eq!(settle(result).await, clean, "{result:?}");
    }
    for (result, cause) in [
        ("ch_\u{200b}9", "U+200B at position 4"),
        ("\"\u{feff}ch_9\"", "U+FEFF at position 2"),
        ("id\nch_9", "U+000A"),
        ("“ch_9”", "quote"),
        ("ch_9,", "punctuation"),
    ] {
        let (code, text) = settle(result).await;
        assert!(code == Some(3) && text.contains(cause) && !text.contains("ch_"), "{text}");
    }
    assert_eq!(settle(r#""ch_\u200b9.""#).await.0, Some(0), "JSON says that it is meant");
}

#[tokio::test]
async fn a_saved_body_is_read_or_its_fault_is_named() {
    let arguments = ["answer", "order-1041@1", "201", "--body", "@input", "--why", "seen", "--dry-run"];
    let (body, marked) = (r#"{"by":"Zoë"}"#, "\u{feff}{\"by\":\"Zoë\"}");
    let clean = demo(&arguments, body.as_bytes()).await;
    assert!(clean.1.contains(body), "{clean:?}");
    for saved in [marked.into(), utf16(marked, u16::to_le_bytes), utf16(marked, u16::to_be_bytes)] {
        assert_eq!(demo(&arguments, &saved).await, clean);
    }
    for (saved, cause) in [
        (&b"{\"by\":\"Zo\xeb\"}"[..], "save it as UTF-8"),
        (b"{\"by\":\"Zoe\",\n}", "trailing comma at line 2"),
        ("{“by”:“Zoe”}".as_bytes(), "straight double quotes"),
        ("{\"by\":\u{a0}\"Zoe\"}".as_bytes(), "U+00A0"),
        (b"```json\n{}\n```", "backticks"),
        (b"// paid\n{}", "comments"),
        (b"\xff\xfe1\x002", "save it as UTF-8"),
    ] {
        let (code, text) = demo(&arguments, saved).await;
        assert!(code == Some(3) && text.contains(cause) && !text.contains("Zo"), "{text}");
    }
}

#[tokio::test]
async fn no_error_repeats_a_key_or_a_body() {
    for line in [
        "hidden",
        "show hidden",
        "show a hidden",
        "settle hidden",
        "settle a@1 --happened hidden",
        "answer a@1 hidden",
    ] {
        let (code, text) = demo(&line.split(' ').collect::<Vec<_>>(), b"").await;
        assert!(code != Some(0) && !text.contains("hidden"), "{text}");
    }
}

#[tokio::test]
async fn no_debug_output_of_the_desk_has_a_key_or_a_body() {
    let desk = idem_console::Desk::new(idem_console::Demo::start().await.expect("a demo"));
    for key in ["order-1001", "order-1041", "order-1044"] {
        let case = desk.find_one(key).await.expect("there");
        let answer = desk.answer(&case, 201, br#""ch_3QK1""#.into(), "application/json");
        let shown =
            format!("{:?}", (&desk, &case, desk.report(&case, true).await, desk.backlog().await, answer));
        assert!(["order-10", "ch_3QK", "order\\\""].iter().all(|secret| !shown.contains(secret)), "{shown}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn an_endless_input_is_refused_at_its_limit() {
    let answer = ["answer", "order-1041@1", "201", "--body=@/dev/zero", "--why=seen", "--dry-run"];
    for (arguments, limit) in [
        (&["find", "-"][..], "100000 bytes"),
        (&answer, "16777216 bytes"),
        (&["reconcile", "/dev/zero", "--why=seen"], "16 MiB"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_idem"));
        command
            .arg("--demo")
            .args(arguments)
            .env("USER", "anna")
            .stdin(fs::File::open("/dev/zero").expect("there"));
        let output = command.output().await.expect("it runs");
        assert!(
            output.status.code() == Some(3) && String::from_utf8_lossy(&output.stderr).contains(limit),
            "{output:?}"
        );
    }
    let large = format!("\"{}\"", "x".repeat(2 << 20));
    let (code, text) = demo(
        &["answer", "order-1041@1", "201", "--body=@input", "--why=seen", "--dry-run"],
        large.as_bytes(),
    )
    .await;
    assert!(code == Some(0) && text.len() < 5000 && text.contains("2093058 more bytes"), "{}", text.len());
}

#[tokio::test]
async fn the_demo_takes_an_order_with_the_version_that_it_has_shown() {
    let (_, shown) = demo(&["show", "order-1043"], b"").await;
    let seen = shown.split(' ').next().filter(|it| it.contains('@')).expect("NAME@VERSION");
    for (order, done) in [("stop", "Stopped (1)"), ("retry", "Given back to the worker (1)")] {
        let (code, text) = demo(&[order, seen, "--why=fraud", "--yes"], b"").await;
        assert!(code == Some(0) && text.contains(done), "{order}: {text}");
    }
}

/// The command asks only on a terminal, which `script` of util-linux gives it.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_declined_file_is_previewed_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let export = "reference,status,id\nINV-501,happened,ch_3QK9\n";
    fs::write(folder.path().join("export.csv"), export).expect("written");
    fs::write(folder.path().join("typed"), "n\n").expect("written");
    let mut script = Command::new("script");
    script.args([
        "-qec",
        r#""$IDEM" --demo reconcile export.csv --effect=charge --all-rows --why=export --by=anna"#,
        "/dev/null",
    ]);
    script.env("IDEM", env!("CARGO_BIN_EXE_idem")).env("SHELL", "/bin/sh").current_dir(&folder);
    script.stdin(fs::File::open(folder.path().join("typed")).expect("there"));
    let output = script.output().await.expect("it runs");
    let text = String::from_utf8(output.stdout).expect("text");
    assert!(text.contains("[y/N]") && text.contains("Nothing was written"), "{text}");
    assert_eq!((output.status.code(), text.matches("the file decides 1 of").count()), (Some(3), 1), "{text}");
}
