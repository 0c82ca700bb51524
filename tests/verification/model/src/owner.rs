//! The engine and its handler: the next statement of an attempt, and its reaction to the reply.

use crate::{
    machine::{Journal, Mark, Repeats},
    model::{Handler, Kind, Model},
    promise::Promise,
    rule::Rule,
    sometimes::Sometimes,
    store::RECONCILER,
    verdict,
    world::{At, Attempt, Fence, Reply, Said, Statement, World},
};

/// An attempt's number in `World::attempts`; its id is one more.
pub(crate) type Number = usize;

/// The attempt id. It is also the answer and the result that the attempt produces.
pub(crate) fn id(number: Number) -> u8 {
    u8::try_from(number).expect("three attempts") + 1
}

impl Model {
    /// The next statement of the attempt. `None` if it has ended or waits for a reply.
    pub(crate) fn statement(&self, world: &World, number: Number) -> Option<Statement> {
        let attempt = &world.attempts[number];
        let (by, fence) = (id(number), attempt.fence);
        let checkpoint = |skip, journal, repeat| Statement::Checkpoint {
            by,
            fence,
            number: attempt.checkpoint + 1 + skip,
            journal,
            repeat,
        };
        let repeat_without = |effect: u8| {
            let other = attempt.journal.with(effect, Mark::Blank).open().next().is_some();
            if other && !self.breaks(Rule::ResultKeepsMarks) { Repeats::Keep } else { Repeats::Always }
        };
        Some(match attempt.at {
            At::Claim => Statement::Claim { by },
            At::Take(seen) => Statement::Take { by, seen },
            At::Mark(effect) => {
                let repeat = if attempt.again { Repeats::Again } else { self.first_mark(effect) };
                checkpoint(0, attempt.journal.with(effect, Mark::Open), repeat)
            }
            At::Note(effect) => {
                checkpoint(0, attempt.journal.with(effect, Mark::Result(by)), repeat_without(effect))
            }
            At::Doubt(effect) if self.breaks(Rule::FindingReopens) => {
                checkpoint(0, attempt.journal.with(effect, Mark::Blank), repeat_without(effect))
            }
            At::Doubt(effect) => {
                let repeat = if self.breaks(Rule::UnstoredIsDoubt) { Repeats::Keep } else { Repeats::Never };
                checkpoint(0, attempt.journal.with(effect, Mark::Open), repeat)
            }
            At::Withdraw { effect, skip } => {
                checkpoint(skip, attempt.journal.with(effect, Mark::Blank), repeat_without(effect))
            }
            At::Call(effect) => {
                let key = self.provider_key(number, attempt);
                let due = world.clock + self.bounds.delay;
                let swapped = self.bounds.handler == Handler::OtherInput && number == 1;
                let effect = if swapped { 1 - effect } else { effect };
                Statement::Call { by, effect, key, life: fence.life, due }
            }
            At::Complete => Statement::Complete { by, fence },
            At::Release => Statement::Release { fence, retention: self.bounds.retention },
            At::Free => Statement::Release { fence, retention: 0 },
            At::ReleaseLease => Statement::Renew { fence, lease: 0 },
            At::Answered(_) | At::Dead => return None,
        })
    }

    pub(crate) fn first_mark(&self, effect: u8) -> Repeats {
        let margin = if self.breaks(Rule::Margin) { 0 } else { self.bounds.margin() };
        match self.effects[usize::from(effect)] {
            Kind::Keyed => Repeats::Until(self.bounds.window - margin),
            Kind::Repeatable | Kind::AtMostOnce | Kind::WholeHandler => Repeats::Never,
        }
    }

    /// Computed only from the fingerprint in the record, which never changes.
    fn provider_key(&self, number: Number, attempt: &Attempt) -> u8 {
        let own = self.request(id(number)).print;
        let print = if self.breaks(Rule::KeyOfRecord) { own } else { attempt.print };
        let token = if self.breaks(Rule::KeyWithoutToken) { attempt.fence.token } else { 0 };
        print.version + 4 * print.body + 16 * token
    }

    /// The new plan of an attempt that may not call now. Sends nothing.
    pub(crate) fn turn(&self, world: &World, number: Number) -> Option<At> {
        let attempt = &world.attempts[number];
        let At::Call(effect) = attempt.at else { return None };
        if world.clock >= attempt.lease && !self.breaks(Rule::LeaseBeforeCall) {
            self.reached(Sometimes::LeaseOverBeforeCall);
            // The call was not made, so the mark is withdrawn.
            let uncalled = attempt.journal.0[usize::from(effect)] == Mark::Open && !attempt.again;
            let withdraw = At::Withdraw { effect, skip: 0 };
            return Some(if uncalled { withdraw } else { At::Answered(Said::InProgress) });
        }
        let old = world.clock >= attempt.marked + self.bounds.call_within;
        let marks = self.effects[usize::from(effect)].is_keyed()
            && !self.breaks_any(&[Rule::MarkFirst, Rule::EveryCallMarks]);
        (marks && old).then_some(At::Mark(effect))
    }

    /// Checks the promises about the start of a call.
    pub(crate) fn judge_call(&self, world: &mut World, number: Number, effect: u8) {
        let attempt = &world.attempts[number];
        let (life, ran) = (attempt.fence.life, attempt.ran);
        if self.bounds.handler == Handler::OldRequest && self.is_worker(number) && !attempt.again {
            world.broken.note(Promise::Age);
        }
        let at = usize::from(effect);
        if ran != 0 && ran != life {
            world.broken.note(Promise::OneOperation);
        }
        world.attempts[number].ran = life;
        if life == 0 {
            return world.broken.note(Promise::S2);
        }
        let known = world.known.of[usize::from(life) - 1];
        let marked = known.marked[at] || self.effects[at].is_repeatable();
        if !marked || known.token < world.attempts[number].fence.token {
            world.broken.note(Promise::S2);
        }
        // A copy of the first claim that arrives after the sweep begins a second life, which nobody was told about.
        let was_told = world.attempts[0].at == At::Answered(Said::Failed) && life == 1;
        let is_call =
            self.bounds.handler == Handler::Stored || self.bounds.handler == Handler::Priced && effect == 1;
        if is_call && self.is_worker(number) && was_told {
            world.broken.note(Promise::Told);
        }
        if known.results[at] != 0 {
            world.broken.note(Promise::S17);
        }
    }

    /// Handles the reply to the statement that was sent at the tick `sent`.
    pub(crate) fn take_reply(&self, world: &mut World, number: Number, reply: Reply, sent: u8) {
        if let (At::Doubt(effect), Reply::Done) = (world.attempts[number].at, reply) {
            // From now on only the reconciler may give this effect a result.
            world.life().results[usize::from(effect)] = RECONCILER;
        }
        let (clock, was_told) = (world.clock, world.attempts[0].at == At::Answered(Said::Failed));
        let attempt = &mut world.attempts[number];
        let by = id(number);
        let unknown = std::mem::take(&mut attempt.unknown);
        if unknown && reply == Reply::TooLate && !self.breaks(Rule::NumberOnce) {
            attempt.checkpoint += 1; // the first of the two may have landed, so its number is not used again
        }
        let said = |said| At::Answered(said);
        attempt.at = match (attempt.at, reply) {
            (_, Reply::Claimed { fence, print, checkpoint, journal }) => {
                (attempt.fence, attempt.print) = (fence, print);
                (attempt.checkpoint, attempt.journal) = (checkpoint, journal);
                let counted = if self.breaks(Rule::LeaseCountsFromSent) { clock } else { sent };
                attempt.lease = counted + self.bounds.lease;
                if clock >= attempt.lease {
                    self.reached(Sometimes::ClaimAnsweredLate);
                }
                // Of two attempts, the other one has recorded whatever the claim hands over.
                let differs = self.bounds.handler == Handler::OtherInput && journal != Journal::default();
                let is_own = fence.token == 1 || self.breaks(Rule::EarlyMarkIsOwn);
                if let Some(refusal) = self.refusal(number, attempt, was_told) {
                    refusal
                } else if differs && !self.breaks(Rule::InputCompared) {
                    self.fail(number, attempt)
                } else if self.bounds.handler == Handler::FewerCommits && is_own && journal.0[0] == Mark::Open
                {
                    attempt.marked = attempt.asked.unwrap_or(sent);
                    At::Call(0)
                } else {
                    self.next(number, attempt)
                }
            }
            (_, Reply::Write(seen)) => At::Take(seen),
            (_, Reply::StartAgain) => At::Claim,
            (_, Reply::Completed { life, response }) => said(Said::Replay { life, response }),
            (_, Reply::InProgress) => said(Said::InProgress),
            (_, Reply::InDoubt) => said(Said::InDoubt),
            (_, Reply::Mismatch) => said(Said::Mismatch),
            (_, Reply::Unavailable) => said(Said::Unavailable),
            // The client gets the refusal of the provider, unless the engine knows that the operation has done more.
            (At::ReleaseLease, Reply::Done) if attempt.refused && self.breaks(Rule::ValuesAreNotDone) => {
                said(Said::Failed)
            }
            (At::ReleaseLease, Reply::Done)
                if self.bounds.handler == Handler::Stored && self.hears_not_done(number, attempt) =>
            {
                said(Said::Failed)
            }
            (At::ReleaseLease, _) => said(Said::LeaseReleased),
            (_, Reply::Lost) if self.breaks(Rule::LoserNeverClaims) => At::Claim,
            (_, Reply::Lost) => said(Said::InProgress),
            (At::Mark(_), Reply::TooLate) => {
                self.reached(Sometimes::TooLate);
                self.fail(number, attempt)
            }
            (At::Release | At::Free, Reply::Invalid) => {
                world.broken.note(Promise::S16);
                said(Said::Fault)
            }
            (_, Reply::TooLate | Reply::Invalid | Reply::Fault) => said(Said::Fault),
            (at, Reply::Done) => self.done(at, by, attempt, sent, clock),
        };
        self.judge_answer(world, number);
    }

    fn done(&self, at: At, by: u8, attempt: &mut Attempt, sent: u8, clock: u8) -> At {
        match at {
            At::Mark(effect) => {
                attempt.checkpoint += 1;
                attempt.journal = attempt.journal.with(effect, Mark::Open);
                attempt.marked = if self.breaks(Rule::MarkCountsFromSent) { clock } else { sent };
                At::Call(effect)
            }
            At::Call(effect) if self.effects[usize::from(effect)] == Kind::WholeHandler => {
                // The handler has returned. Its return value is the answer, and no result is recorded before it.
                attempt.journal = attempt.journal.with(effect, Mark::Result(by));
                self.next(usize::from(by) - 1, attempt)
            }
            At::Call(0) if self.bounds.handler == Handler::Batch => {
                attempt.calling = true;
                self.next(usize::from(by) - 1, attempt)
            }
            At::Call(effect) if self.bounds.handler == Handler::UnstorableResult && by == 1 => {
                At::Doubt(effect)
            }
            At::Call(effect)
                if self.bounds.handler == Handler::FewerCommits
                    && self.effects[usize::from(effect)..] == [Kind::Keyed] =>
            {
                attempt.journal = attempt.journal.with(effect, Mark::Result(by));
                self.next(usize::from(by) - 1, attempt)
            }
            At::Doubt(_) => self.fail(usize::from(by) - 1, attempt),
            At::Call(effect) => At::Note(effect),
            At::Note(effect) => {
                attempt.checkpoint += 1;
                attempt.journal = attempt.journal.with(effect, Mark::Result(by));
                self.next(usize::from(by) - 1, attempt)
            }
            At::Withdraw { effect, skip } => {
                attempt.checkpoint += 1 + skip;
                attempt.journal = attempt.journal.with(effect, Mark::Blank);
                if self.bounds.handler == Handler::Fallback && effect == 0 && attempt.refused {
                    return self.next(usize::from(by) - 1, attempt);
                }
                let number = usize::from(by) - 1;
                if self.is_whole_handler() {
                    self.nothing_done(number, attempt)
                } else {
                    self.fail(number, attempt)
                }
            }
            At::Complete => At::Answered(Said::Success { life: attempt.fence.life, response: by }),
            At::Release => At::Answered(Said::Failed),
            At::Free => At::Answered(Said::Freed),
            At::ReleaseLease => At::Answered(Said::LeaseReleased),
            At::Claim | At::Take(_) | At::Answered(_) | At::Dead => at,
        }
    }

    /// The next effect without a result, or the end.
    pub(crate) fn next(&self, number: Number, attempt: &mut Attempt) -> At {
        (attempt.again, attempt.marked) = (false, 0);
        let count = self.effects.len();
        let [first, second] = attempt.journal.0;
        let falls_back = first == Mark::Blank
            && (attempt.refused || second != Mark::Blank && !self.breaks(Rule::PathKept));
        for turn in 0..count {
            if self.bounds.handler == Handler::Fallback && turn != usize::from(falls_back) {
                continue;
            }
            let at = if self.bounds.reversed && number % 2 == 1 { count - 1 - turn } else { turn };
            let effect = u8::try_from(at).expect("two effects");
            match attempt.journal.0[at] {
                Mark::Result(RECONCILER) if self.bounds.handler == Handler::UnreadableFinding => {
                    return At::Doubt(effect);
                }
                Mark::Result(_) => continue,
                _ if attempt.passed[at] || at == 0 && attempt.calling => continue,
                Mark::Open if self.breaks(Rule::MarkIsNoResult) => continue,
                Mark::Open => {
                    let kind = self.effects[at];
                    if !kind.is_keyed() && !self.breaks(Rule::OpenNotRepeated) {
                        return self.fail(number, attempt);
                    }
                    attempt.again = kind.is_keyed();
                }
                Mark::Blank if !self.may_call(number, attempt) => return self.fail(number, attempt),
                Mark::Blank => {}
            }
            let unmarked = self.effects[at].is_repeatable() || self.breaks(Rule::MarkFirst);
            return if unmarked { At::Call(effect) } else { At::Mark(effect) };
        }
        if std::mem::take(&mut attempt.calling) {
            return At::Note(0);
        }
        self.end(number, attempt, verdict::WorkResult::Success)
    }

    pub(crate) fn fail(&self, number: Number, attempt: &Attempt) -> At {
        self.end(number, attempt, verdict::WorkResult::Error)
    }

    /// The outcome of the statement is unknown, so it is sent again if this is allowed.
    pub(crate) fn outcome_unknown(&self, world: &mut World, number: Number) {
        let (clock, lives) = (world.clock, world.known.lives);
        let attempt = &mut world.attempts[number];
        attempt.unknown = true;
        if attempt.at == At::Claim && self.bounds.handler == Handler::FewerCommits {
            attempt.asked.get_or_insert(clock);
        }
        attempt.at = match attempt.at {
            At::Claim if self.breaks(Rule::ClaimAcknowledged) => {
                attempt.fence = Fence { operation: 1, token: 1, life: lives };
                attempt.lease = clock + self.bounds.lease;
                self.next(number, attempt)
            }
            At::Take(_) => At::Claim,
            At::Mark(effect) if self.breaks(Rule::MarkAcknowledged) => {
                attempt.checkpoint += 1;
                attempt.journal = attempt.journal.with(effect, Mark::Open);
                attempt.marked = clock;
                At::Call(effect)
            }
            At::Call(effect) => self.call_unknown(number, attempt, effect),
            At::Complete if self.breaks(Rule::UnknownIsNoFailure) => At::Answered(Said::Failed),
            At::Complete if self.breaks(Rule::UnknownIsNoSuccess) => {
                At::Answered(Said::Success { life: attempt.fence.life, response: id(number) })
            }
            at => at,
        };
        self.judge_answer(world, number);
    }

    fn call_unknown(&self, number: Number, attempt: &mut Attempt, effect: u8) -> At {
        match self.effects[usize::from(effect)] {
            Kind::Repeatable => At::Call(effect),
            Kind::Keyed if self.breaks(Rule::EveryCallMarks) => At::Call(effect),
            Kind::Keyed => {
                attempt.again = true;
                At::Mark(effect)
            }
            Kind::AtMostOnce | Kind::WholeHandler if self.breaks(Rule::ReleaseNotUnknown) => {
                At::Withdraw { effect, skip: 0 }
            }
            Kind::AtMostOnce | Kind::WholeHandler if self.breaks(Rule::OpenNotRepeated) => At::Call(effect),
            Kind::WholeHandler if self.breaks(Rule::DoubtAtOnce) => At::Answered(Said::LeaseReleased),
            // The mark stays open, so the operation is in doubt at once.
            Kind::AtMostOnce | Kind::WholeHandler => self.fail(number, attempt),
        }
    }

    /// Checks the promises about answers to clients.
    fn judge_answer(&self, world: &mut World, number: Number) {
        let Attempt { at: At::Answered(said), fence, lease, .. } = world.attempts[number] else { return };
        let row = world.row.filter(|row| (row.operation, row.token) == (fence.operation, fence.token));
        let kept = match said {
            Said::LeaseReleased => row.is_some_and(|row| row.is_live(world.clock)),
            Said::Freed => row.is_some_and(|row| !row.is_over(world.clock)),
            _ => false,
        };
        if kept {
            world.broken.note(Promise::L1);
        }
        let running = world.clock < lease;
        if running && self.is_whole_handler() && row.is_some_and(|row| row.is_doubtful(world.clock)) {
            self.reached(Sometimes::DoubtAtOnce);
        }
        match said {
            Said::Replay { .. } => self.reached(Sometimes::Replayed),
            Said::InProgress => self.reached(Sometimes::InProgress),
            Said::Mismatch => self.reached(Sometimes::Mismatch),
            Said::InDoubt => self.reached(Sometimes::InDoubt),
            Said::Unavailable => self.reached(Sometimes::NotComparable),
            Said::Freed => self.reached(Sometimes::Freed),
            Said::Success { .. } | Said::Failed | Said::LeaseReleased | Said::Unknown | Said::Fault => {}
        }
    }
}
