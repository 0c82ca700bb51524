//! Keeps `copies/` equal to the pages. `IDEM_WRITE_COPIES=1` writes it anew.

use std::{env, fs, path::Path};

const HEAD: &str = "// Generated from the page of this name by ../pages.rs.\n\n";

#[test]
fn every_handler_of_a_page_is_tested_as_it_stands_there() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let copies = root.join("tests/handlers/manual/copies");
    let guides = fs::read_dir(root.join("docs/guides")).unwrap().map(|entry| entry.unwrap().path());
    let tests = [include_str!("effects.rs"), include_str!("transactions.rs")].concat();
    let mut pages = 0;
    for page in guides.chain([root.join("README.md")]) {
        let items: Vec<_> =
            fs::read_to_string(&page).unwrap().split("```rust").skip(1).flat_map(copied).collect();
        if items.is_empty() {
            continue;
        }
        let name = format!("{}.rs", page.file_stem().unwrap().display()).to_lowercase();
        let copy = format!("{HEAD}{}", items.join("\n"));
        if env::var_os("IDEM_WRITE_COPIES").is_some() {
            fs::write(copies.join(&name), &copy).unwrap();
        }
        let tested = fs::read_to_string(copies.join(&name)).unwrap_or_default();
        assert!(tested == copy, "{} has changed; run this test with IDEM_WRITE_COPIES=1", page.display());
        assert!(tests.contains(&format!("include!(\"copies/{name}\")")), "no test includes {name}");
        pages += 1;
    }
    assert_eq!(fs::read_dir(copies).unwrap().count(), pages, "a copy has no page");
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
        if !line.starts_with(' ') && line.split(" //").next().unwrap().ends_with([';', '}']) {
            items.push(std::mem::take(&mut item));
        }
    }
    let is_tested = |item: &String| {
        [": Operation", "&mut Operation", "&Trial<", ".finisher("].iter().any(|sign| item.contains(sign))
    };
    let is_left_out = |line: &str| ["use ", "fn ", "async fn "].iter().any(|start| line.starts_with(start));
    let has_handler = items.iter().any(is_tested);
    items.retain(|item| is_tested(item) || (has_handler && !item.lines().any(is_left_out)));
    items
}
