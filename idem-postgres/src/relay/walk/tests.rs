use std::assert_matches;

use super::*;

const NOW: i64 = 1_000;

fn walk(watermark: Option<i64>) -> Walk {
    let mut walk = Walk::new(watermark, 400, Instant::now());
    walk.note_store_time(NOW);
    walk
}

fn message(due_at: i64, seq: i64) -> Position {
    Position { due_at, seq, id: Uuid::nil() }
}

fn claimed(walk: Walk, window: Window, first_due_at: Option<i64>) -> Claimed {
    Claimed { window, first_due_at, was_quick: false, ended: walk.began }
}

fn continued(next: Next) -> Walk {
    match next {
        Next::Continue(walk) => walk,
        Next::End(_) | Next::EndWithoutBacklog(_) => panic!("the walk has ended: {next:?}"),
    }
}

#[test]
fn a_walk_stays_in_a_window_until_it_has_nothing_to_claim() {
    let first = walk(None);
    let window = Window::up_to_message(first.after, message(50, 7));
    let second = continued(first.step(claimed(first, window, Some(20))));
    let rest = second.known_window().unwrap();
    assert_eq!((rest.after, rest.until), (Position::start_of(20), Position::end_of(49)));

    let third = continued(second.step(claimed(second, rest, None)));
    assert_eq!((third.after, third.known_window()), (Position::start_of(50), None));
    assert_eq!((third.walked.first, third.walked.passed), (Some(20), 400));
}

#[test]
fn a_walk_divides_the_messages_of_one_due_time() {
    let walk = walk(Some(50));
    let window = Window::up_to_message(walk.after, message(50, 7));
    assert!(window.is_one_instant());
    assert_eq!(continued(walk.step(claimed(walk, window, None))).after, message(50, 7));
}

#[test]
fn a_window_doubles_after_a_quick_claim_and_shrinks_after_a_timeout() {
    let walk = walk(None);
    let slow = claimed(walk, Window::up_to_message(walk.after, message(50, 7)), None);
    let quick = Claimed { was_quick: true, ..slow };
    assert_eq!(continued(walk.step(slow)).size, 400);
    assert_eq!(continued(walk.step(quick)).size, 800);
    assert_eq!(continued(Walk { size: MAX_WINDOW, ..walk }.step(quick)).size, MAX_WINDOW);
    assert_eq!(Walk { size: 1_000, ..walk }.with_smaller_window().size, 250);
    assert!(Walk { size: 250, ..walk }.with_smaller_window().has_smallest_window());
}

#[test]
fn only_a_walk_that_has_skipped_nothing_finds_that_there_is_no_backlog() {
    let at_the_present = |walk: Walk| walk.step(claimed(walk, Window::up_to_now(walk.after, NOW), None));
    assert_matches!(at_the_present(walk(None)), Next::EndWithoutBacklog(_));
    assert_matches!(at_the_present(walk(Some(50))), Next::End(Some(_)));

    let first = walk(None);
    let window = Window::up_to_message(first.after, message(50, 7));
    let second = continued(first.step(claimed(first, window, None)));
    assert_matches!(at_the_present(second), Next::End(Some(Walked { passed: 400, began_at: NOW, .. })));
}

#[test]
fn a_walk_ends_with_a_new_message_or_with_any_message_after_a_minute() {
    let walk = walk(Some(50));
    let window = Window::up_to_now(walk.after, NOW + 10);
    assert_matches!(walk.step(claimed(walk, window, Some(NOW))), Next::End(_));

    let old_message = claimed(walk, window, Some(NOW - 1));
    assert_eq!(continued(walk.step(old_message)).known_window(), None);
    assert_matches!(walk.step(Claimed { ended: walk.began + MAX_AGE, ..old_message }), Next::End(_));
}

#[test]
fn a_walk_that_has_left_keys_out_leaves_no_watermark() {
    let mut walk = walk(Some(50));
    walk.note_left_out_keys();
    assert_matches!(walk.step(claimed(walk, Window::up_to_now(walk.after, NOW), None)), Next::End(None));
}
