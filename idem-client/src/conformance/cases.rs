//! One case for each rule of [`Journal`].

#![expect(
    clippy::expect_used,
    clippy::disallowed_methods,
    reason = "a case fails where its journal does, and owns its tasks"
)]

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use http::Request;
use idem_core::StoredResponse;

use super::{Harness, Run};
use crate::{
    Draft, Host, Journal,
    draft::random_key,
    journal::{Entry, LockOutcome},
};

/// Makes the table of cases, and the macro that makes a test of each. `$d` is a dollar sign.
macro_rules! table {
    (($d:tt) $($name:ident)+) => {
        pub(super) const ALL: &[(&str, Run)] = &[$((stringify!($name), |harness| Box::pin($name(harness)))),+];

        /// Creates a test for each case, with this [`Harness`](crate::conformance::Harness).
        #[macro_export]
        macro_rules! journal_suite {
            ($d harness:ty) => {
                $(#[test]
                fn $name() {
                    $d crate::conformance::run::<$d harness>(stringify!($name));
                })+
            };
        }
    };
}

table! { ($)
    the_next_process_sees_every_added_entry
    a_name_has_one_entry_after_a_race
    names_are_compared_byte_for_byte
    an_entry_comes_back_as_it_was
    one_of_many_callers_with_the_same_version_writes_the_next
    a_write_that_did_not_see_the_one_before_changes_nothing
    a_removal_has_to_have_seen_the_last_write
    the_next_process_sees_every_write
    unfinished_entries_are_listed_page_by_page
    only_answered_entries_are_swept
    its_clock_does_not_go_back
}

fn entry(journal: &dyn Journal, name: &str) -> Entry {
    let draft = Draft::new(Request::post("https://a.example/").body("a body").expect("a request"));
    Entry {
        account: Some("42".to_owned()),
        ..Entry::new(name, random_key(), draft, &Host::idem(), journal.now())
    }
}

fn begun(journal: &dyn Journal, entry: &Entry) -> Entry {
    let LockOutcome::Locked(entry) = entry.begin(journal.now(), Duration::ZERO) else { panic!("it is free") };
    *entry
}

fn answered(journal: &dyn Journal, entry: &Entry) -> Entry {
    entry.answered(journal.now(), StoredResponse::new(201, "done").expect("a status"))
}

async fn add(journal: &dyn Journal, name: &str) -> Entry {
    let entry = entry(journal, name);
    assert!(journal.add(&entry).await.expect("add answers"), "a new name is free");
    entry
}

async fn there(journal: &dyn Journal, name: &str) -> Option<Entry> {
    journal.find(name).await.expect("find answers")
}

async fn the_next_process_sees_every_added_entry(harness: &dyn Harness) {
    let journal = harness.open().await;
    let entry = add(&*journal, "a").await;
    drop(journal);
    assert_eq!(there(&*harness.open().await, "a").await, Some(entry));
}

async fn a_name_has_one_entry_after_a_race(harness: &dyn Harness) {
    let journal = harness.open().await;
    let adding = (0..16).map(|_| {
        let journal = Arc::clone(&journal);
        tokio::spawn(async move {
            let entry = entry(&*journal, "a");
            let is_added = journal.add(&entry).await.expect("add answers");
            (is_added, entry, there(&*journal, "a").await)
        })
    });
    let added: Vec<_> = join_all(adding).await.into_iter().map(|added| added.expect("no panic")).collect();
    let mut first = added.iter().filter(|(is_added, ..)| *is_added).map(|(_, entry, _)| entry);
    let (first, second) = (first.next().expect("one caller adds it"), first.next());
    assert_eq!(second, None, "and only one");
    assert!(added.iter().all(|(.., there)| there.as_ref() == Some(first)), "all find that one");
}

async fn names_are_compared_byte_for_byte(harness: &dyn Harness) {
    let journal = harness.open().await;
    let names = ["a", "A", "a ", " a", "\u{e4}", "a\u{308}", "a'; --", "%", "_", "a\nb", &"x".repeat(255)];
    for name in names {
        add(&*journal, name).await;
    }
    for name in names {
        assert_eq!(there(&*journal, name).await.expect("there").name, name);
    }
}

async fn an_entry_comes_back_as_it_was(harness: &dyn Harness) {
    let journal = harness.open().await;
    let every_byte: Vec<u8> = (0..=255).cycle().take(300_000).collect();
    for (name, body) in [("empty", vec![]), ("every byte", every_byte)] {
        let request = Request::patch("https://a.example/b?c=d%20e").header("x", "1").header("x", "2");
        let draft = Draft::new(request.body(body.clone()).expect("a request"));
        let entry = Entry::new(name, random_key(), draft, &Host::idem(), journal.now());
        assert!(journal.add(&entry).await.expect("add answers"));
        assert_eq!(there(&*journal, name).await.as_ref(), Some(&entry));
        let entry = begun(&*journal, &entry);
        assert!(journal.replace(&entry, true).await.expect("replace answers"));
        let answer = StoredResponse::new(500, body).expect("a status").header("x", "1").header("x", "2");
        let entry = entry.answered(journal.now(), answer);
        assert!(journal.replace(&entry, true).await.expect("replace answers"));
        assert_eq!(there(&*journal, name).await, Some(entry));
    }
}

async fn one_of_many_callers_with_the_same_version_writes_the_next(harness: &dyn Harness) {
    let journal = harness.open().await;
    let mut seen = add(&*journal, "a").await;
    for _ in 0..8 {
        let writing = (0..8).map(|_| {
            let (journal, next) = (Arc::clone(&journal), begun(&*journal, &seen));
            tokio::spawn(async move { (journal.replace(&next, false).await.expect("replace answers"), next) })
        });
        let written: Vec<_> =
            join_all(writing).await.into_iter().map(|written| written.expect("no panic")).collect();
        let winners: Vec<_> =
            written.iter().filter(|(is_written, _)| *is_written).map(|(_, next)| next).collect();
        assert_eq!(winners.len(), 1);
        seen = there(&*journal, "a").await.expect("there");
        assert_eq!(Some(&&seen), winners.first(), "the entry is the one that the winner wrote");
    }
}

async fn a_write_that_did_not_see_the_one_before_changes_nothing(harness: &dyn Harness) {
    let journal = harness.open().await;
    let first = add(&*journal, "a").await;
    let second = begun(&*journal, &first);
    assert!(journal.replace(&second, true).await.expect("replace answers"));
    let mut other_key = begun(&*journal, &second);
    other_key.key = random_key();
    let mut too_far = begun(&*journal, &second);
    too_far.progress.version += 1;
    for (why, late) in [
        ("it saw the first version", begun(&*journal, &first)),
        ("it is of another operation of this name", other_key),
        ("it saw a version that is not there yet", too_far),
        ("its name has no entry", begun(&*journal, &entry(&*journal, "b"))),
    ] {
        assert!(!journal.replace(&late, true).await.expect("replace answers"), "{why}");
    }
    assert_eq!(there(&*journal, "a").await, Some(second));
    assert_eq!(there(&*journal, "b").await, None);
}

async fn a_removal_has_to_have_seen_the_last_write(harness: &dyn Harness) {
    let journal = harness.open().await;
    let first = add(&*journal, "a").await;
    let second = begun(&*journal, &first);
    assert!(journal.replace(&second, true).await.expect("replace answers"));
    assert!(!journal.remove(&first).await.expect("remove answers"), "it has changed since");
    assert!(journal.remove(&second).await.expect("remove answers"));
    assert!(!journal.remove(&second).await.expect("remove answers"), "it is gone");
    let anew = add(&*journal, "a").await;
    assert!(!journal.replace(&begun(&*journal, &second), true).await.expect("replace answers"));
    drop(journal);
    assert_eq!(there(&*harness.open().await, "a").await, Some(anew));
}

async fn the_next_process_sees_every_write(harness: &dyn Harness) {
    let journal = harness.open().await;
    let (a, b) = (add(&*journal, "a").await, add(&*journal, "b").await);
    let a = answered(&*journal, &begun(&*journal, &a));
    // This entry is two versions ahead, so the write must fail.
    assert!(!journal.replace(&a, false).await.expect("replace answers"));
    let b = answered(&*journal, &b);
    assert!(journal.replace(&b, false).await.expect("replace answers"));
    drop(journal);
    assert_eq!(there(&*harness.open().await, "b").await, Some(b));
}

async fn unfinished_entries_are_listed_page_by_page(harness: &dyn Harness) {
    let journal = harness.open().await;
    for (place, name) in ["d", "a", "c", "b", "answered"].into_iter().enumerate() {
        let mut entry = entry(&*journal, name);
        entry.progress.noted_at -= Duration::from_secs(60 - place as u64);
        assert!(journal.add(&entry).await.expect("add answers"));
    }
    let ended = there(&*journal, "answered").await.expect("there");
    assert!(journal.replace(&answered(&*journal, &ended), false).await.expect("replace answers"));
    let (mut seen, mut after) = (Vec::new(), String::new());
    loop {
        let page = journal.unfinished(&after, 3).await.expect("unfinished answers");
        assert!(page.len() <= 3, "no more than the limit");
        let Some(last) = page.last() else { break };
        after.clone_from(last);
        // A change does not move an entry to another page.
        let entry = there(&*journal, last).await.expect("there");
        assert!(journal.replace(&begun(&*journal, &entry), false).await.expect("replace answers"));
        seen.extend(page);
        assert!(seen.len() <= 4, "each entry once: {seen:?}");
    }
    seen.sort();
    assert_eq!(seen, ["a", "b", "c", "d"]);
}

async fn only_answered_entries_are_swept(harness: &dyn Harness) {
    let journal = harness.open().await;
    for name in ["open", "a", "b", "c"] {
        let entry = add(&*journal, name).await;
        if name != "open" {
            assert!(journal.replace(&answered(&*journal, &entry), true).await.expect("replace answers"));
        }
    }
    let (now, later) = (journal.now(), journal.now() + Duration::from_mins(1));
    let sweep = async |before, limit| journal.sweep(before, limit).await.expect("sweep answers");
    assert_eq!(sweep(now - Duration::from_mins(1), 9).await, 0, "they are younger");
    assert_eq!(sweep(later, 2).await, 2, "no more than the limit");
    assert_eq!(sweep(later, 9).await, 1);
    assert_eq!(sweep(later, 9).await, 0);
    assert!(there(&*journal, "open").await.is_some(), "it may have happened, so its key stays");
}

async fn its_clock_does_not_go_back(harness: &dyn Harness) {
    let journal = harness.open().await;
    let times: Vec<_> = (0..1000).map(|_| journal.now()).collect();
    assert!(times.is_sorted());
    drop(journal);
    let later = harness.open().await.now();
    assert!(times.last().is_some_and(|last| later + Duration::from_secs(1) >= *last));
}
