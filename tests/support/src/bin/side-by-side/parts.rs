//! Divides the tests into two parts, as `tests/quick.txt` says. Each test is in exactly one of them.

use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Part {
    Quick,
    Slow,
}

/// The programs of the quick part, each with the filters of the tests that it leaves to the slow part.
pub(crate) struct Parts<'a>(BTreeMap<&'a str, Vec<&'a str>>);

impl<'a> Parts<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let mut programs = BTreeMap::<_, Vec<_>>::new();
        let mut program = "";
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let filter = line.strip_prefix("without ");
            if filter.is_none() {
                program = line;
            }
            programs.entry(program).or_default().extend(filter);
        }
        Self(programs)
    }

    pub(crate) fn quick_programs(&self) -> impl Iterator<Item = &str> {
        self.0.keys().copied()
    }

    /// The arguments that select the tests of this part, or `None` if the program has none in it.
    pub(crate) fn arguments(&self, program: &str, part: Part) -> Option<Vec<&str>> {
        match (self.0.get(program), part) {
            (Some(slow), Part::Quick) => Some(slow.iter().flat_map(|filter| ["--skip", filter]).collect()),
            (Some(slow), Part::Slow) => (!slow.is_empty()).then(|| slow.clone()),
            (None, Part::Quick) => None,
            (None, Part::Slow) => Some(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slow_part_has_what_the_quick_part_leaves_out() {
        let parts = Parts::parse("# why\nsome.rs\n    # why\n    without a::\n    without b\n\nwhole.rs\n");
        let both = |program| [Part::Quick, Part::Slow].map(|part| parts.arguments(program, part));
        assert_eq!(both("some.rs"), [Some(vec!["--skip", "a::", "--skip", "b"]), Some(vec!["a::", "b"])]);
        assert_eq!(both("whole.rs"), [Some(vec![]), None]);
        assert_eq!(both("unlisted.rs"), [None, Some(vec![])]);
    }
}
