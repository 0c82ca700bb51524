//! One state: the row, the clock, the attempts, the messages on their way, and the checker's own knowledge.

mod attempt;
mod known;

use crate::{
    machine::{ALWAYS, How, Journal, Mark, OVER, Print, Repeats, Row, RowState, Settled, at},
    promise::Broken,
};

pub(crate) use attempt::{At, Attempt, Said};
pub(crate) use known::{Known, Life, Window};

/// The largest numbers of attempts, effects and lives in a configuration.
pub(crate) const ATTEMPTS: usize = 3;
pub(crate) const EFFECTS: usize = 2;
pub(crate) const LIVES: usize = 2;
/// The number of statements and calls on their way whose senders no longer wait.
pub(crate) const LATE: usize = 2;

/// The complete state, in a few hundred bytes without a pointer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World {
    pub(crate) row: Option<Row>,
    pub(crate) clock: u8,
    pub(crate) attempts: [Attempt; ATTEMPTS],
    pub(crate) late: [Option<Statement>; LATE],
    /// A sweep has selected the row and not yet deleted it.
    pub(crate) picked: bool,
    pub(crate) reconciler: Reconciler,
    /// The memory of each effect's provider: the key, and the time of its first use.
    pub(crate) provider: [Option<(u8, u8)>; EFFECTS],
    pub(crate) faults: u8,
    pub(crate) failures: u8,
    pub(crate) known: Known,
    pub(crate) broken: Broken,
}

/// The result of the first statement of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Seen {
    pub(crate) how: How,
    pub(crate) operation: u8,
    pub(crate) token: u8,
    /// Stored only if a broken rule returns it.
    pub(crate) checkpoint: u8,
    pub(crate) journal: Option<Journal>,
}

/// A fence, and the life for which it was given. Only the checker knows the life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Fence {
    pub(crate) operation: u8,
    pub(crate) token: u8,
    pub(crate) life: u8,
}

/// A message: a statement to the store, or a call to a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Statement {
    Claim { by: u8 },
    Take { by: u8, seen: Seen },
    Checkpoint { by: u8, fence: Fence, number: u8, journal: Journal, repeat: Repeats },
    Renew { fence: Fence, lease: u8 },
    Complete { by: u8, fence: Fence },
    Release { fence: Fence, retention: u8 },
    Resolve { seen: Row, decision: Settled },
    Call { by: u8, effect: u8, key: u8, life: u8, due: u8 },
}

/// The reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reply {
    Claimed {
        fence: Fence,
        print: Print,
        checkpoint: u8,
        journal: Journal,
    },
    /// The matching row of the table needs a write, which must be sent next.
    Write(Seen),
    /// The row has changed, so the claim starts again at the first row of the table.
    StartAgain,
    Completed {
        life: u8,
        response: u8,
    },
    InProgress,
    InDoubt,
    Mismatch,
    Done,
    Lost,
    TooLate,
    Invalid,
    Unavailable,
    /// The statement raised an unexpected error.
    Fault,
}

/// The one reconciler, which acts once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reconciler {
    Waiting,
    /// The reconciler has the record and the providers' answers for each effect.
    Looked {
        seen: Row,
        happened: [bool; EFFECTS],
    },
    /// The decision was sent, and its outcome is unknown. The same call is sent again.
    Unknown {
        seen: Row,
        decision: Settled,
    },
    Over,
}

impl World {
    pub(crate) fn new(attempts: usize) -> Self {
        let absent = Attempt::ended(At::Dead, 0);
        let mut world = Self {
            row: None,
            clock: 0,
            attempts: [absent; ATTEMPTS],
            late: [None; LATE],
            picked: false,
            reconciler: Reconciler::Waiting,
            provider: [None; EFFECTS],
            faults: 0,
            failures: 0,
            known: Known::default(),
            broken: Broken::default(),
        };
        world.attempts[..attempts].fill(Attempt::new());
        world
    }

    /// The life of the row, or of the last row before it was deleted.
    pub(crate) fn life(&mut self) -> &mut Life {
        &mut self.known.of[usize::from(self.known.lives.max(1)) - 1]
    }

    /// The effects in the window of a life.
    pub(crate) fn window(&mut self, life: u8) -> &mut Window {
        let window = self.known.of[usize::from(life) - 1].window;
        &mut self.known.windows[usize::from(window)]
    }

    /// Keeps a statement on its way without its sender.
    pub(crate) fn send_late(&mut self, statement: Statement) {
        let free = self.late.iter_mut().find(|late| late.is_none()).expect("a free place was checked for");
        *free = Some(statement);
    }

    /// The latest arrival time of each call to a provider that is on its way.
    pub(crate) fn calls_due(&self) -> impl Iterator<Item = u8> + '_ {
        self.late.iter().filter_map(|late| match late {
            Some(Statement::Call { due, .. }) => Some(*due),
            _ => None,
        })
    }

    /// Removes details that no later step can distinguish, so that equal worlds compare as equal.
    pub(crate) fn forget(&mut self, window: u8, reconciled: bool) {
        let clock = self.clock;
        self.late.sort_unstable();
        for attempt in &mut self.attempts {
            match attempt.at {
                At::Answered(_) | At::Dead => *attempt = Self::over(attempt),
                At::Claim | At::Take(_) => {
                    *attempt = Attempt { reply: attempt.reply, asked: attempt.asked, ..Self::over(attempt) };
                }
                At::Mark(_) => {}
                // Its handler may go on.
                At::Withdraw { .. } if attempt.refused => {}
                At::Call(_) => attempt.unknown = false,
                At::Note(_) | At::Doubt(_) | At::Complete | At::ReleaseLease => {
                    (attempt.marked, attempt.again) = (0, false);
                }
                At::Withdraw { .. } => {
                    let Attempt { fence, checkpoint, journal, .. } = *attempt;
                    *attempt = Attempt { fence, checkpoint, journal, ..Self::over(attempt) };
                }
                At::Release | At::Free => {
                    *attempt = Attempt { fence: attempt.fence, ..Self::over(attempt) };
                }
            }
            if attempt.lease <= clock {
                attempt.lease = 0;
            }
        }
        for provider in &mut self.provider {
            *provider = provider.filter(|(_, first)| clock < first + window);
        }
        self.forget_row(reconciled);
        let lives = usize::from(self.known.lives);
        for (number, life) in self.known.of.iter_mut().enumerate() {
            if life.until <= clock {
                life.until = 0;
            }
            if self.row.is_none() || number + 1 != lives {
                life.results = [0; EFFECTS];
            }
        }
    }

    /// An attempt reduced to its position and the life that it ran in.
    fn over(attempt: &Attempt) -> Attempt {
        Attempt::ended(attempt.at, attempt.ran)
    }

    /// Whether a resolution is on its way. It compares versions.
    pub(crate) fn is_watched(&self) -> bool {
        matches!(self.reconciler, Reconciler::Looked { .. } | Reconciler::Unknown { .. })
            || self.late.iter().flatten().any(|late| matches!(late, Statement::Resolve { .. }))
    }

    /// Removes past ticks, but never the present one: only the shipped functions decide whether an end at the present tick is
    /// over.
    fn forget_row(&mut self, reconciled: bool) {
        let clock = self.clock;
        // Only resolutions compare versions. The other version may come from an earlier life.
        let watched = reconciled && self.reconciler != Reconciler::Over || self.is_watched();
        let Some(row) = &mut self.row else { return };
        if row.lease < clock || row.state != RowState::InProgress {
            row.lease = 0;
        }
        if row.repeat != ALWAYS && row.repeat > OVER && row.repeat < at(clock) {
            row.repeat = OVER;
        }
        if row.expires < clock {
            row.expires = 0;
        }
        if !watched {
            row.version = 1;
        }
    }

    /// The journal of the row. Empty if there is none.
    pub(crate) fn journal(&self) -> Journal {
        self.row.map_or_default(|row| row.journal())
    }

    /// Whether the row has a mark without a result.
    pub(crate) fn is_open(&self) -> bool {
        self.journal().0.contains(&Mark::Open)
    }
}
