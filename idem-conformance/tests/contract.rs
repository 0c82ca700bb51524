//! Generates `docs/reference/contract.md` from the list of cases and checks that the file is current.

use std::{env, fs};

use idem_conformance::cases;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/contract.md");
const COMMAND: &str = "IDEM_WRITE_CONTRACT=1 cargo test -p idem-conformance --test contract";

/// The groups in the order of the file, with their headings. The test fails if a group is missing here.
const GROUPS: [(&str, &str); 15] = [
    ("claim", "Taking a key"),
    ("lease", "Keeping the lease"),
    ("fence", "Late writes"),
    ("complete", "Ending with an answer"),
    ("replay", "Replaying the answer"),
    ("fingerprint", "One key, one request"),
    ("checkpoint", "Checkpoints, and whether the operation may be repeated"),
    ("failure", "Releasing the key for a retry"),
    ("request", "The captured request"),
    ("resolve", "Settling an operation in doubt"),
    ("sweep", "Forgetting"),
    ("ambiguity", "Lost requests, lost replies, late arrivals"),
    ("cancel", "Dropped calls"),
    ("wait", "Asking again"),
    ("admin", "Looking at records"),
];

fn contract() -> String {
    let mut text = include_str!("contract/rules.md").to_owned();
    let mut listed = 0;
    text.extend([format!("\n## The {} cases\n", cases().len())]);
    for (group, about) in GROUPS {
        let cases: Vec<_> = cases().iter().filter(|case| case.group == group).collect();
        listed += cases.len();
        text.extend([format!("\n### {about}\n\n| case | promise |\n|---|---|\n")]);
        text.extend(cases.iter().map(|case| format!("| `{}` | {} |\n", case.name, case.promise)));
    }
    assert_eq!(listed, cases().len(), "a case is of a group that the file does not list");
    text
}

#[test]
fn contract_is_current() {
    let expected = contract();
    if env::var_os("IDEM_WRITE_CONTRACT").is_some() {
        fs::write(PATH, &expected).expect("contract.md can be written");
    }
    let found = fs::read_to_string(PATH).unwrap_or_default();
    assert!(found == expected, "contract.md is out of date. Write it again with\n\n    {COMMAND}\n");
}
