//! The manual's procedures for operators, with the commands that its pages print.

mod blocked_tutorial;
mod by_hand;
mod daily_audit;
mod incidents;
mod moving;
mod outage;
mod program;
mod provider_reports;
mod provider_windows;
mod renewals;
mod restoring;
mod reviewing;
mod stopping;
mod tutorial;

use std::{env, path::Path, process::Stdio};

use tokio::process::Command;

use crate::Said;

/// Returns the first code block in this language after the heading.
fn block(page: &'static str, heading: &str, language: &str) -> &'static str {
    let (_, section) = page.split_once(&format!("# {heading}\n")).expect("the heading");
    let (_, code) = section.split_once(&format!("```{language}\n")).expect("a block");
    code.split_once("```").expect("its end").0
}

/// Returns the inline code that begins with these words.
fn inline(page: &'static str, start: &str) -> &'static str {
    page.split('`').find(|code| code.starts_with(start)).expect("the code")
}

/// Runs lines as if they were pasted into a terminal, so a line that fails does not stop the next.
async fn paste(folder: &Path, lines: &str) -> Said {
    let programs = Path::new(env!("CARGO_BIN_EXE_idem")).parent().expect("a folder");
    let path = format!("{}:{}", programs.display(), env::var("PATH").expect("a path"));
    let mut shell = Command::new("sh");
    shell.args(["-c", lines]).current_dir(folder).stdin(Stdio::null());
    shell.env("PATH", path).env("USER", "anna").env("DATABASE_URL", "sqlite://shop.db");
    let output = shell.output().await.expect("it runs");
    Said {
        text: String::from_utf8(output.stdout).expect("text"),
        error: String::from_utf8(output.stderr).expect("text"),
        code: output.status.code().expect("it ends"),
    }
}

/// Returns `NAME@VERSION` from the output of `idem show`.
fn version(shown: &Said) -> &str {
    shown.text.split_whitespace().next().expect("a name")
}
