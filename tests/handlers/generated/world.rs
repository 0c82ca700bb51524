//! Runs a generated handler against providers that go down, and data that change.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use fastrand::Rng;
use futures_util::future::BoxFuture;
use idem::{
    Effect, Error, Fault, Operation, StoredResponse,
    admin::Admin,
    engine::{Completed, ProviderKey},
    error::ErrorKind,
    store::transaction::Step,
    testing::{Provider, ProviderError},
};

use super::program::{Action, Kind, Read};
use crate::rig::A_DAY;

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) program: Vec<Action>,
    pub(super) store: Arc<dyn Admin>,
    pub(super) bank: Provider,
    /// Takes the repeatable calls. They leave no mark, so they count only once the handler has their result.
    pub(super) mail: Provider,
    pub(super) facts: Mutex<Facts>,
}

#[derive(Default)]
pub(super) struct Facts {
    /// Decides the data, and which providers are down.
    pub(super) era: u64,
    pub(super) is_calm: bool,
    /// Steps, and repeatable effects with a result.
    booked: BTreeSet<u8>,
}

#[derive(Debug, thiserror::Error)]
#[error("sold out")]
struct SoldOut;

impl World {
    pub(super) fn done(&self) -> BTreeSet<u8> {
        let calls: Vec<u8> = self.bank.ledger().iter().map(|it| it.parse().unwrap()).collect();
        let mut done: BTreeSet<u8> = calls.iter().copied().collect();
        assert_eq!(done.len(), calls.len(), "twice: {calls:?}");
        done.extend(&self.facts.lock().unwrap().booked);
        done
    }

    fn draw(&self, number: u8) -> Rng {
        Rng::with_seed((self.seed << 16) + (self.facts.lock().unwrap().era << 8) + u64::from(number))
    }

    fn is_down(&self, number: u8) -> bool {
        let is_calm = self.facts.lock().unwrap().is_calm;
        !is_calm && self.draw(number).u8(0..3) == 0
    }

    pub(super) async fn handle(self: Arc<Self>, mut op: Operation) -> Result<Completed, Error> {
        self.run(&mut op, &self.program).await?;
        op.complete(StoredResponse::new(201, "done")?).await
    }

    fn run<'a>(
        self: &'a Arc<Self>,
        op: &'a mut Operation,
        actions: &'a [Action],
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            for action in actions {
                let next: &[Action] = match action {
                    Action::Do { kind, numbers, fallback } => {
                        match (self.act(op, *kind, numbers).await, fallback) {
                            (Ok(()), _) => &[],
                            (Err(error), Some(fallback)) if error.kind() == ErrorKind::EffectNotDone => {
                                fallback
                            }
                            (Err(error), Some(fallback)) => error.downcast().map(|SoldOut| fallback)?,
                            (Err(error), None) => return Err(error),
                        }
                    }
                    Action::IfResult { number, sides: [one, other] } => {
                        let call = async |key| self.call(Kind::Keyed, *number, key).await;
                        if op.effect(number.to_string(), A_DAY, call).await? { one } else { other }
                    }
                    Action::IfData { number, read, sides: [one, other] } => {
                        let (name, live) = (number.to_string(), self.draw(*number).bool());
                        let is_first = match read {
                            Read::Live => live,
                            Read::Record => op.record(name, live).await?,
                            Read::RecordWith => op.record_with(name, async || Ok(live)).await?,
                        };
                        if is_first { one } else { other }
                    }
                };
                self.run(op, next).await?;
            }
            Ok(())
        })
    }

    async fn act(self: &Arc<Self>, op: &mut Operation, kind: Kind, numbers: &[u8]) -> Result<(), Error> {
        let number = *numbers.first().unwrap();
        let effect = match kind {
            Kind::Repeatable => Effect::repeatable(),
            Kind::Keyed => A_DAY,
            Kind::Deferred => A_DAY.defer_result(),
            Kind::AtMostOnce => Effect::at_most_once(),
            Kind::Step => return self.step(op, number).await,
        };
        if numbers.len() == 1 {
            op.effect(number.to_string(), effect, async |key| self.call(kind, number, key).await).await?;
        } else {
            let list: Vec<_> = numbers.iter().map(|number| (number.to_string(), *number)).collect();
            op.effects(list, effect, 2, |number, key| self.call(kind, number, key)).await?;
        }
        if kind == Kind::Repeatable {
            self.facts.lock().unwrap().booked.extend(numbers);
        }
        Ok(())
    }

    async fn call(&self, kind: Kind, number: u8, key: ProviderKey) -> Result<bool, Fault> {
        if self.is_down(number) {
            return Err(Fault::not_done("down"));
        }
        let provider = match kind {
            Kind::Repeatable => self.mail.clone().allow_repeats(),
            Kind::AtMostOnce => self.bank.clone().without_keys(),
            Kind::Keyed | Kind::Deferred | Kind::Step => self.bank.clone(),
        };
        match provider.call(key.hex(), number).await {
            Ok(_) => Ok(number.is_multiple_of(2)),
            Err(refused @ ProviderError::Refused) => Err(Fault::not_done(refused)),
            Err(error) => Err(error.into()),
        }
    }

    /// A transaction of one row, which the memory store commits with the checkpoint.
    async fn step(self: &Arc<Self>, op: &mut Operation, number: u8) -> Result<(), Error> {
        let Step::Begun(step) = op.join_step::<()>(&number.to_string()).await? else { return Ok(()) };
        if self.is_down(number) {
            return Err(step.not_done(SoldOut.into()));
        }
        let (world, claim) = (Arc::clone(self), Arc::clone(step.claim()));
        let commit = move |point, repeat| async move {
            world.store.checkpoint(&claim, &point, repeat).await?;
            assert!(world.facts.lock().unwrap().booked.insert(number), "the step {number} ran twice");
            Ok(())
        };
        step.checkpoint((), commit).await
    }
}
