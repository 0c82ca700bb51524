//! The name of a recovery point. It is stored as plain text beside the journal, so that a list of operations, or a
//! reader without the keyring, can tell what an operation waits for.

use std::fmt;

use crate::values::checkpoint::RecoveryPoint;

const BLOCKED: &str = "idem:blocked ";
/// Follows [`BLOCKED`].
const STOPPED: &str = "idem:stopped ";
const SETTLED: &str = "settled";
const REPEATABLE: &str = "idem:repeatable";
/// The stored name of [`Point::Answered`], for statements that leave such records out.
pub const ANSWERED: &str = "idem:answered";

/// A name as it is stored. `parse` and `Display` are inverse to each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointName {
    /// Whether the operation can go on by itself.
    pub hold: Hold,
    /// How far it has come.
    pub point: Point,
}

/// Why an operation does not go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hold {
    /// Nothing holds it.
    None,
    /// Retries cannot finish it.
    Blocked,
    /// It is blocked, and no worker runs it.
    Stopped,
}

/// What a checkpoint was written for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Point {
    /// The first open effect, or else the last effect or step.
    Effect(String),
    /// A decision, or a failed run that has left no call open. **An effect named `settled` is read back as this
    /// too,** so look an effect up by [`as_str`](Self::as_str).
    Settled,
    /// A handler runs that may be repeated. The journal has no entry for it, so every release takes the record for
    /// one in which nothing is recorded.
    Repeatable,
    /// That handler has given a success that is not kept.
    Answered,
}

impl PointName {
    /// Reads a stored name. Each text is one.
    pub fn parse(name: &str) -> Self {
        let (hold, rest) = match name.strip_prefix(BLOCKED) {
            None => (Hold::None, name),
            Some(rest) => rest.strip_prefix(STOPPED).map_or((Hold::Blocked, rest), |it| (Hold::Stopped, it)),
        };
        let point = match rest {
            SETTLED => Point::Settled,
            REPEATABLE => Point::Repeatable,
            ANSWERED => Point::Answered,
            effect => Point::Effect(effect.to_owned()),
        };
        Self { hold, point }
    }

    /// Reads the name of a checkpoint.
    pub fn of(point: &RecoveryPoint) -> Self {
        Self::parse(point.name())
    }

    /// Returns the point, unless the operation is blocked or stopped.
    pub fn unheld(self) -> Option<Point> {
        (self.hold == Hold::None).then_some(self.point)
    }
}

impl fmt::Display for PointName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let point = self.point.as_str();
        match self.hold {
            Hold::None => f.write_str(point),
            Hold::Blocked => write!(f, "{BLOCKED}{point}"),
            Hold::Stopped => write!(f, "{BLOCKED}{STOPPED}{point}"),
        }
    }
}

impl Point {
    pub(crate) fn effect(name: &str) -> Self {
        Self::Effect(name.to_owned())
    }

    /// Returns the stored text.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Effect(name) => name,
            Self::Settled => SETTLED,
            Self::Repeatable => REPEATABLE,
            Self::Answered => ANSWERED,
        }
    }

    /// Returns whether a repeatable handler was the last to run.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Repeatable | Self::Answered => true,
            Self::Effect(_) | Self::Settled => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stored_name_is_read_and_printed_with_the_same_bytes() {
        for (stored, hold, point) in [
            ("charge", Hold::None, Point::effect("charge")),
            ("settled", Hold::None, Point::Settled),
            ("idem:repeatable", Hold::None, Point::Repeatable),
            ("idem:answered", Hold::None, Point::Answered),
            ("idem:blocked void charge", Hold::Blocked, Point::effect("void charge")),
            ("idem:blocked idem:stopped settled", Hold::Stopped, Point::Settled),
            ("idem:blocked idem:stopped idem:repeatable", Hold::Stopped, Point::Repeatable),
            ("idem:stopped charge", Hold::None, Point::effect("idem:stopped charge")),
        ] {
            let name = PointName { hold, point };
            assert_eq!((PointName::parse(stored), name.to_string()), (name, stored.to_owned()));
        }
    }
}
