//! Scripts that were written for a release keep working: commands, flags, exit codes and `--json` fields.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail like the test itself")]

#[path = "../../tests/compat/release.rs"]
mod release;

use std::{fs, process::Command};

use release::{Release, Snapshot};
use serde_json::Value;

/// Fields whose values scripts compare. Of the others, only the type is pinned.
const VALUES: [&str; 4] = [".state", ".decision", ".status", ".provider_key[]"];
const COMMANDS: [&str; 33] = [
    "",
    "--check",
    "doubts",
    "doubts --all",
    "show order-in-doubt --reveal",
    "show order-completed --reveal",
    "show order-failed",
    "show order-running",
    "show refund-answered",
    "show charge-cancelled",
    "show sealed-in-doubt",
    "show job-in-doubt",
    "show void-open",
    "show order-new-key",
    "show charge-stopped",
    "show nothing",
    "list",
    "list --state in_doubt",
    "erase --scope 42 --dry-run",
    "find order-in-charge",
    "find nothing",
    "log",
    "jobs",
    "jobs --state scheduled",
    "jobs --state failing",
    "jobs retry queued-held --dry-run",
    "jobs cancel queued-delayed --dry-run",
    "show queued-delayed",
    "outbox",
    "outbox discard --topic dead --dry-run",
    "outbox retry --topic dead --limit 1 --yes",
    "sweep",
    "no-such-command",
];

#[test]
fn commands_and_flags_stay() {
    let mut seen = Snapshot::default();
    let help = idem("", "-h").1;
    let commands = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let commands = commands.map_while(|line| line.split_whitespace().next()).filter(|it| *it != "help");
    for command in commands.chain([""]) {
        let help = idem("", &format!("{command} -h")).1;
        for line in help.lines().map(str::trim).filter(|line| line.starts_with('-')) {
            let usage = line.split("  ").next().unwrap();
            for flag in usage.split([' ', ',']).filter(|word| word.starts_with('-')) {
                seen.add(
                    format!("{command} {flag}").trim(),
                    if usage.contains('<') { "value" } else { "switch" },
                );
            }
        }
    }
    seen.compare_with_shared("flags.txt");
}

#[tokio::test]
async fn exit_codes_and_json_fields_stay() {
    for release in Release::all() {
        let (database, mut seen) = (release.restore().await, Snapshot::default());
        // A decision needs a keyring if the database has sealed content. This is the key of tests/compat.
        let keyring = tempfile::NamedTempFile::new().unwrap();
        fs::write(&keyring, format!("{}, read-only", "07".repeat(32))).unwrap();
        let is_sealed = release.is_at_least("0.1.2");
        let with_key =
            if is_sealed { format!("--keyring {}", keyring.path().display()) } else { String::new() };
        let mut run = |name: &str, command: &str| {
            let (code, text) = idem(&database.url(), &format!("{command} --json"));
            let name = format!("idem {name}");
            seen.add(format!("{}: exit code", name.trim()), code);
            let json = if text.is_empty() { Value::Null } else { serde_json::from_str(&text).unwrap() };
            fields(&format!("{}: $", name.trim()), &json, &mut seen);
            json
        };
        for command in ["migrate"].into_iter().chain(COMMANDS) {
            run(command, command);
        }
        // Each release records more operations, which push those of earlier ones off the first page.
        run("list", "list --limit 1000");
        for (command, key, decision) in [
            ("settle", "order-in-doubt", "--happened mail=\"mail_4f2a91\""),
            ("settle", "order-window-over", "--not-done charge"),
            ("answer", "refund-in-doubt", "200 --body {}"),
            ("answer", "refund-completed", "200"),
        ] {
            let shown = run("show", &format!("show {key}"));
            let [name, version] = ["name", "version"].map(|field| shown[field].as_str().unwrap());
            let line = format!("{command} {name}@{version} {decision} --why checked --by operator --yes");
            run(&format!("{command} {key}"), &format!("{line} {with_key}"));
        }
        for command in ["stop", "retry"] {
            run(command, &format!("{command} order-in-charge --why checked --by operator --yes {with_key}"));
        }
        release.compare("json.txt", &seen);
    }
}

fn idem(url: &str, arguments: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_idem"));
    let output = command.env("DATABASE_URL", url).args(arguments.split_whitespace()).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn fields(path: &str, value: &Value, seen: &mut Snapshot) {
    match value {
        Value::Object(members) => {
            for (name, it) in members {
                fields(&format!("{path}.{name}"), it, seen);
            }
        }
        Value::Array(items) => {
            seen.add(path, "array");
            for item in items {
                fields(&format!("{path}[]"), item, seen);
            }
        }
        Value::Null => {}
        Value::String(_) | Value::Number(_) if VALUES.iter().any(|it| path.ends_with(it)) => {
            seen.add(path, value);
        }
        Value::String(_) => seen.add(path, "string"),
        Value::Number(_) => seen.add(path, "number"),
        Value::Bool(_) => seen.add(path, "boolean"),
    }
}
