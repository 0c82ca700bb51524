//! Leaves out of a story whatever its failure does not need.

use crate::{
    program::{Action, Call, Nature},
    story::{Entry, Story},
};

pub(crate) fn shrink(mut story: Story, mut still_fails: impl FnMut(&Story) -> bool) -> Story {
    let mut has_shrunk = true;
    while std::mem::take(&mut has_shrunk) {
        // After a success, the same place in the list holds the next candidate.
        let mut place = 0;
        while let Some(smaller) = smaller(&story).into_iter().nth(place) {
            if still_fails(&smaller) {
                (story, has_shrunk) = (smaller, true);
            } else {
                place += 1;
            }
        }
    }
    story
}

fn smaller(story: &Story) -> Vec<Story> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Story)| {
        all.push(story.clone());
        change(all.last_mut().unwrap());
    };
    for at in 0..story.events.len() {
        add(&|story| drop(story.events.remove(at)));
    }
    for (at, event) in story.events.iter().enumerate() {
        for trouble in 0..event.troubles.len() {
            add(&|story| _ = story.events[at].troubles.remove(trouble));
        }
    }
    for feature in story.on.iter() {
        add(&|story| story.on = story.on.without(feature));
    }
    for (at, purchase) in story.purchases.iter().enumerate() {
        if purchase.is_large {
            add(&|story| story.purchases[at].is_large = false);
        }
        if purchase.loses_claim {
            add(&|story| story.purchases[at].loses_claim = false);
        }
        for program in simpler(&purchase.program) {
            if !program.is_empty() || purchase.entry != Entry::WholeHandler {
                add(&|story| story.purchases[at].program.clone_from(&program));
            }
        }
    }
    all
}

/// The programs that differ from this one in one action.
fn simpler(actions: &[Action]) -> Vec<Vec<Action>> {
    let with = |at: usize, new: Vec<Action>| [&actions[..at], &new, &actions[at + 1..]].concat();
    let each = actions.iter().enumerate();
    each.flat_map(|(at, action)| replacements(action).into_iter().map(move |new| with(at, new))).collect()
}

fn replacements(action: &Action) -> Vec<Vec<Action>> {
    let only = |call: Call| vec![Action::Do { calls: vec![call], fallback: None }];
    let mut all = vec![Vec::new()];
    match action {
        Action::Do { calls, fallback: None } if calls.len() == 1 => {
            if calls[0].nature != Nature::Accepts {
                all.push(only(Call { nature: Nature::Accepts, ..calls[0] }));
            }
        }
        Action::Do { calls, fallback } => {
            all.extend(calls.iter().copied().map(only));
            for simpler in fallback.as_deref().map_or_default(simpler) {
                all.push(vec![Action::Do { calls: calls.clone(), fallback: Some(simpler) }]);
            }
            all.extend(fallback.as_ref().map(|_| vec![Action::Do { calls: calls.clone(), fallback: None }]));
        }
        Action::DoOrVoid { call, .. } => all.push(only(*call)),
        Action::IfResult { call, sides } => {
            all.extend(sides.iter().map(|side| [only(*call), side.clone()].concat()));
        }
        Action::IfData { number, read, sides: [one, other] } => {
            all.extend([one.clone(), other.clone()]);
            let sides = simpler(one).into_iter().map(|one| [one, other.clone()]);
            let sides = sides.chain(simpler(other).into_iter().map(|other| [one.clone(), other]));
            all.extend(sides.map(|sides| vec![Action::IfData { number: *number, read: *read, sides }]));
        }
        Action::Abort | Action::Panic => {}
    }
    all
}
