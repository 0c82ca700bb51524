//! The steps that can follow a state.

use crate::{
    machine::Settled,
    model::{Handler, Model},
    owner::Number,
    rule::Rule,
    world::{At, Reconciler, World},
};

/// One step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Action {
    /// The attempt sends its next statement, the statement lands, and the reply arrives. Or the attempt changes its plan.
    Step(Number),
    /// The statement lands, and the reply is lost.
    LoseReply(Number),
    /// The statement never arrives.
    LoseRequest(Number),
    /// The statement may land at any later time. Its sender no longer waits for it.
    Delay(Number),
    /// The statement lands now, and the reply arrives later.
    Slow(Number),
    /// The slow reply arrives.
    Arrive(Number),
    /// The store confirms a keyed result without a sync, and loses it before the next write.
    LoseUnsynced(Number),
    Crash(Number),
    Heartbeat(Number),
    DelayHeartbeat(Number),
    /// The claim is sent again in the middle of a run, for example to settle a transaction whose commit is unknown.
    Reissue(Number),
    /// The handler never started, or reports that it did nothing.
    DoNothing(Number),
    /// The handler fails before its next effect or its end.
    Fail(Number),
    /// The handler cannot write its rows after a result, and refuses its request.
    Refuse(Number),
    /// The call was definitely not done.
    NotDone(Number),
    /// The engine has to stop.
    ReleaseLease(Number),
    /// The attempt withdraws a mark that cannot be settled, or reports that an end is unknown.
    GiveUp(Number),
    /// The handler does not know the outcome of an effect, and continues after it.
    GoPast(Number),
    /// A late statement or call lands.
    Land(usize),
    Tick,
    Pick,
    Sweep,
    Look,
    Resolve(Settled),
    LoseResolveReply(Settled),
    DelayResolve(Settled),
}

impl Model {
    /// All steps that can follow.
    pub(crate) fn may_follow(&self, world: &World, actions: &mut Vec<Action>) {
        for number in 0..self.requests.len() {
            self.actions_of(world, number, actions);
        }
        actions.extend((0..world.late.len()).filter(|&place| world.late[place].is_some()).map(Action::Land));
        if world.clock < self.bounds.clock && world.calls_due().all(|due| due > world.clock) {
            actions.push(Action::Tick);
        }
        if world.picked {
            actions.push(Action::Sweep);
        } else if world.row.is_some_and(|row| self.may_sweep(&row, world.clock)) {
            actions.push(Action::Pick);
        }
        if self.bounds.reconciler {
            self.reconciler_actions(world, actions);
        }
    }

    fn actions_of(&self, world: &World, number: Number, actions: &mut Vec<Action>) {
        let attempt = &world.attempts[number];
        if attempt.is_over() {
            return;
        }
        let (fault, free) = (world.faults < self.bounds.faults, world.late.contains(&None));
        if fault {
            actions.push(Action::Crash(number));
        }
        if attempt.reply.is_some() {
            return actions.push(Action::Arrive(number));
        }
        actions.push(Action::Step(number));
        if fault && self.turn(world, number).is_none() {
            actions.extend([Action::LoseReply(number), Action::LoseRequest(number)]);
            if free {
                actions.push(Action::Delay(number));
            }
            if matches!(attempt.at, At::Claim | At::Take(_) | At::Mark(_)) {
                actions.push(Action::Slow(number));
            }
            if matches!(attempt.at, At::Note(effect) if self.effects[usize::from(effect)].is_keyed()) {
                actions.push(Action::LoseUnsynced(number));
            }
        }
        let beats = matches!(attempt.at, At::Mark(_) | At::Call(_) | At::Note(_) | At::Complete);
        if self.bounds.heartbeat && beats && !attempt.renewed {
            actions.extend([Action::Heartbeat(number), Action::Reissue(number)]);
            if fault && free {
                actions.push(Action::DelayHeartbeat(number));
            }
        }
        if attempt.at == At::Complete && attempt.unknown {
            actions.push(Action::GiveUp(number));
        }
        if world.failures < self.bounds.failures {
            self.failures_of(world, number, actions);
        }
    }

    /// The possible failures of a handler, and of an engine that has to stop.
    fn failures_of(&self, world: &World, number: Number, actions: &mut Vec<Action>) {
        let attempt = &world.attempts[number];
        match attempt.at {
            At::Mark(_) => {
                if !attempt.unknown && !attempt.again {
                    actions.push(Action::DoNothing(number));
                    if !self.is_whole_handler() {
                        actions.push(Action::Fail(number));
                    }
                }
                if attempt.unknown && !attempt.again {
                    actions.push(Action::GiveUp(number));
                }
                if attempt.again && self.effects.len() > 1 && !attempt.passed.contains(&true) {
                    actions.push(Action::GoPast(number));
                }
                actions.push(Action::ReleaseLease(number));
            }
            At::Call(effect) => {
                let kind = self.effects[usize::from(effect)];
                if kind.is_repeatable() {
                    actions.extend([Action::DoNothing(number), Action::Fail(number)]);
                } else if !attempt.again {
                    actions.push(Action::NotDone(number));
                }
            }
            At::Note(_) => actions.push(Action::ReleaseLease(number)),
            At::Complete => {
                actions.push(Action::ReleaseLease(number));
                if !attempt.unknown {
                    actions.extend([Action::DoNothing(number), Action::Fail(number)]);
                    if !self.is_whole_handler() {
                        actions.push(Action::Refuse(number));
                    }
                }
            }
            At::ReleaseLease if self.effects.len() > 1 && !attempt.passed.contains(&true) => {
                // Once the lease may be released, no more calls are made.
                let may_call = !attempt.unknown || self.breaks(Rule::ReleaseIsLast);
                // Nor after another input, even if the handler ignores the error.
                let is_blocked = self.bounds.handler == Handler::OtherInput && attempt.ran == 0;
                if may_call && (!is_blocked || self.breaks(Rule::InputBlocksRun)) {
                    actions.push(Action::GoPast(number));
                }
            }
            At::Claim
            | At::Take(_)
            | At::Doubt(_)
            | At::Withdraw { .. }
            | At::Release
            | At::Free
            | At::ReleaseLease
            | At::Answered(_)
            | At::Dead => {}
        }
    }

    fn reconciler_actions(&self, world: &World, actions: &mut Vec<Action>) {
        let fault = world.faults < self.bounds.faults;
        match world.reconciler {
            Reconciler::Waiting if self.may_look(world) => actions.push(Action::Look),
            Reconciler::Looked { seen, happened } => {
                for decision in self.decisions(&seen, happened) {
                    actions.push(Action::Resolve(decision));
                    if fault {
                        actions.push(Action::LoseResolveReply(decision));
                    }
                    if fault && world.late.contains(&None) {
                        actions.push(Action::DelayResolve(decision));
                    }
                }
            }
            Reconciler::Unknown { decision, .. } => actions.push(Action::Resolve(decision)),
            Reconciler::Waiting | Reconciler::Over => {}
        }
    }
}
