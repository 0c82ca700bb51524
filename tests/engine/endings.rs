//! How a run ends, for each combination of record, caller, work and result. `endings/table.txt` has the outcomes.

mod case;
mod cases;

use std::{collections::BTreeMap, fmt::Write as _};

use case::Case;
use cases::{Caller, Does, Earlier, Returns};
use expect_test::expect_file;
use idem_test_kit::cores;

const HEAD: &str = "\
# How each run ends. A heading names the record before the run, and what the work does. An indented line has
# what the caller gets, the record afterwards, the status of its key, and the notes in its journal. After the
# arrow come the results of the work that lead there, and the callers, unless it holds for all of them.
";

fn names(list: impl IntoIterator<Item = impl std::fmt::Debug>) -> String {
    list.into_iter().map(|it| format!("{it:?}")).collect::<Vec<_>>().join(" ")
}

async fn section(earlier: Earlier, does: Does) -> String {
    // A worker takes up only what is abandoned.
    let callers: Vec<_> =
        Caller::ALL.iter().filter(|it| **it != Caller::Worker || earlier.is_open()).collect();
    let mut outcomes = BTreeMap::<String, BTreeMap<Returns, Vec<Caller>>>::new();
    for &returns in Returns::ALL {
        for &&caller in &callers {
            let outcome = Case { earlier, caller, does, returns }.outcome().await;
            outcomes.entry(outcome).or_default().entry(returns).or_default().push(caller);
        }
    }
    let mut text = String::new();
    for (outcome, cases) in outcomes {
        let mut by_callers = BTreeMap::<_, Vec<_>>::new();
        for (returns, callers) in cases {
            by_callers.entry(callers).or_default().push(returns);
        }
        for (some, returns) in by_callers {
            let who = if some.len() == callers.len() { String::new() } else { format!(" ({})", names(some)) };
            let returns = if returns == Returns::ALL { "any".to_owned() } else { names(returns) };
            writeln!(text, "  {outcome} <- {returns}{who}").expect("a string");
        }
    }
    text
}

#[test]
fn each_run_ends_as_the_table_says() {
    let pairs = Earlier::ALL.iter().flat_map(|&earlier| Does::ALL.iter().map(move |&does| (earlier, does)));
    let pairs: Vec<_> = pairs.filter(|(earlier, does)| earlier.allows(*does)).collect();
    let all_lines = cores::map(&pairs, async |&(earlier, does)| section(earlier, does).await);
    let mut sections: Vec<(String, String)> = Vec::new();
    for ((earlier, does), lines) in pairs.into_iter().zip(all_lines) {
        let heading = format!("{earlier:?}, then {does:?}\n");
        match sections.iter_mut().find(|(_, same)| *same == lines) {
            Some((headings, _)) => *headings += &heading,
            None => sections.push((heading, lines)),
        }
    }
    let table =
        sections.iter().fold(HEAD.to_owned(), |table, (headings, lines)| table + "\n" + headings + lines);
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/endings/table.txt")].assert_eq(&table);
}
