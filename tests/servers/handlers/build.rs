//! Copies the handlers of the README and the guides into `OUT_DIR`, so that they are tested as they stand there.

use std::{env, error::Error, fs, path::PathBuf};

/// Pages of the rustdoc. Their crates cannot compile the blocks, which are therefore marked `ignore`.
const RUSTDOC: &[&str] =
    &["../../../idem-core/src/service/backends.md", "../../../idem-postgres/src/store/tenants.md"];

/// Begins a block whose example runs only on SQLite, and without a kill.
const QUOTED_JOB: &str = "```rust,ignore\n// examples/queued_job.rs";

fn main() -> Result<(), Box<dyn Error>> {
    let (copies, mut names) = (PathBuf::from(env::var("OUT_DIR")?), Vec::new());
    let mut pages = vec![PathBuf::from("../../../README.md")];
    for entry in fs::read_dir("../../../docs/guides")? {
        pages.push(entry?.path());
    }
    for page in RUSTDOC {
        pages.push(PathBuf::from(page));
        println!("cargo::rerun-if-changed={page}");
    }
    // A copy must not outlive its page.
    fs::remove_dir_all(&copies)?;
    fs::create_dir(&copies)?;
    for page in pages {
        let mut text = fs::read_to_string(&page)?;
        let is_rustdoc = RUSTDOC.iter().any(|path| page.as_os_str() == *path);
        if is_rustdoc {
            text = text.replace("```rust,ignore", "```rust");
        }
        text = text.replace(QUOTED_JOB, "```rust");
        let items: Vec<_> = text.split("```rust").skip(1).flat_map(copied).collect();
        if let Some(name) = page.file_stem().filter(|_| !items.is_empty()) {
            // A guide may have the same name.
            let prefix = if is_rustdoc { "rustdoc_" } else { "" };
            let name = format!("{prefix}{}", name.to_string_lossy().to_lowercase());
            fs::write(copies.join(format!("{name}.rs")), items.join("\n"))?;
            names.push(name);
        }
    }
    println!("cargo::rustc-env=PAGES={}", names.join(" "));
    println!("cargo::rerun-if-changed=../../../README.md\ncargo::rerun-if-changed=../../../docs/guides");
    Ok(())
}

/// Returns the handlers of a code block, and their types. The tests replace its other functions with fakes.
fn copied(block: &str) -> Vec<String> {
    // Such a fragment needs crates that only examples/stacks has.
    if block.starts_with(",ignore") {
        return Vec::new();
    }
    let (mut items, mut item) = (Vec::new(), String::new());
    let lines = block.lines().skip(1).take_while(|line| !line.starts_with("```"));
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with("//")) {
        item.extend([line, "\n"]);
        if !line.starts_with(' ') && line.split(" //").next().is_some_and(|code| code.ends_with([';', '}'])) {
            items.push(std::mem::take(&mut item));
        }
    }
    let is_tested = |item: &String| {
        let signs = [
            ": Operation",
            "&mut Operation",
            "&Trial<",
            "fn wire(",
            ".route_under(",
            ".restore(",
            ".message_at(",
            ".is_repeat(",
            "::without_outbox(",
            "Arc<dyn Backend>",
        ];
        signs.iter().any(|sign| item.contains(sign))
    };
    let is_left_out = |line: &str| ["use ", "fn ", "async fn "].iter().any(|start| line.starts_with(start));
    let has_handler = items.iter().any(is_tested);
    items.retain(|item| is_tested(item) || (has_handler && !item.lines().any(is_left_out)));
    items
}
