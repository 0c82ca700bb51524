//! Requests that the worker gives up, and those that it must not.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{
    Effect, Engine, Fault, Job, MemoryStore, Operation, Policy, StoredResponse,
    engine::{Answer, Completed, EffectName},
    error::ErrorKind,
    memory::ManualClock,
    store::StoredRequest,
    worker::{Finding, Handler, Worker},
};

use crate::{
    gateway::{KEYED, ONCE},
    rig::{Result, id, same},
};

const AGE: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, PartialEq)]
enum Next {
    IsRefused,
    IsLost,
    LosesReply,
    /// The run ends before it asks for the effect.
    IsNotReached,
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Single,
    /// A deposit is charged first.
    AfterDeposit,
    /// After a result that is no payment, a second provider is tried.
    Fallback,
    Batch,
}

#[derive(Clone)]
struct Shop {
    store: MemoryStore,
    clock: ManualClock,
    engine: Engine,
    effect: Effect,
    shape: Shape,
    script: Arc<Mutex<Vec<Next>>>,
    ledger: Arc<Mutex<Vec<String>>>,
}

impl Shop {
    fn new(effect: Effect, shape: Shape, script: &[Next]) -> Self {
        let clock = ManualClock::new();
        let store = MemoryStore::with_clock(clock.clone());
        let script = Arc::new(Mutex::new(script.iter().rev().copied().collect()));
        Self {
            engine: Engine::new(store.clone()),
            store,
            clock,
            effect,
            shape,
            script,
            ledger: Arc::default(),
        }
    }

    fn ledger(&self) -> Vec<String> {
        self.ledger.lock().expect("no panic").clone()
    }

    fn book(&self, name: &str) {
        if !self.ledger().iter().any(|it| it == name) {
            self.ledger.lock().expect("no panic").push(name.to_owned());
        }
    }

    fn call(&self, name: &str) -> std::result::Result<bool, Fault> {
        let next = self.script.lock().expect("no panic").pop();
        if matches!(next, None | Some(Next::LosesReply)) {
            self.book(name);
        }
        match next {
            None => Ok(true),
            Some(Next::IsRefused) => Err(Fault::not_done("429")),
            Some(_) => Err(Fault::unknown("timed out")),
        }
    }

    async fn pay(&self, op: &mut Operation) -> Result<bool> {
        // Like a step, this result makes the worker finish the request.
        op.effect("quote", Effect::repeatable(), async |_| Ok(())).await?;
        if self.script.lock().expect("no panic").pop_if(|next| *next == Next::IsNotReached).is_some() {
            return Err("the run ends early".into());
        }
        let name = |name: &'static str| EffectName::new(name).give_up_after(AGE, &false);
        if self.shape == Shape::Batch {
            let items = ["charge", "second"].map(|it| (name(it), it));
            let paid = op.effects(items, self.effect, 1, async |it, _| self.call(it)).await?;
            return Ok(paid.contains(&true));
        }
        if self.shape == Shape::AfterDeposit {
            op.effect("deposit", KEYED, async |_| Ok(true)).await?;
            self.book("deposit");
        }
        let is_paid = op.effect(name("charge"), self.effect, async |_| self.call("charge")).await?;
        if !is_paid && self.shape == Shape::Fallback {
            return Ok(op.effect(name("second"), self.effect, async |_| self.call("second")).await?);
        }
        Ok(is_paid)
    }

    async fn handle(self, mut op: Operation) -> Result<Completed> {
        let status = if self.pay(&mut op).await? { 201 } else { 402 };
        Ok(op.complete(StoredResponse::new(status, "")?).await?)
    }

    async fn send(&self) -> Option<u16> {
        let (shop, request, policy) =
            (self.clone(), StoredRequest::new("buy", "").expect("valid"), Policy::default());
        match self
            .engine
            .prepare(id(), same(), &policy)
            .store_request(request)
            .run(|op| shop.handle(op))
            .await
        {
            Ok(Answer::Executed(answer) | Answer::Replayed(answer)) => Some(answer.status()),
            _ => None,
        }
    }

    fn worker(&self) -> Worker {
        let (shop, asked) = (self.clone(), self.clone());
        let handler = Handler::new(&self.engine, Policy::default(), Ok, move |op, _| shop.clone().handle(op));
        Worker::new(&self.store).finish("buy", handler).reconcile(
            EffectName::new("charge"),
            async move |open| {
                Ok(if asked.ledger().contains(&open.name) {
                    Finding::Happened(true)
                } else {
                    Finding::DidNotHappen
                })
            },
        )
    }

    /// The request fails, and its client comes back after the worker has run it at this age.
    async fn left_for(&self, age: Duration) -> (Option<u16>, Vec<String>) {
        assert_eq!(self.send().await, None);
        self.clock.advance(age);
        for _ in 0..2 {
            self.worker().grace(Duration::ZERO).pass().await.expect("a pass");
        }
        let ledger = self.ledger();
        let status = self.send().await;
        assert_eq!(self.ledger(), ledger, "the worker has finished the request");
        (status, ledger)
    }
}

fn paid(calls: &[&str]) -> (Option<u16>, Vec<String>) {
    (Some(201), calls.iter().map(|it| (*it).to_owned()).collect())
}

#[tokio::test(start_paused = true)]
async fn the_worker_gives_up_an_old_request_whose_call_was_not_done() {
    for (effect, first) in [(KEYED, Next::IsRefused), (ONCE, Next::IsRefused), (ONCE, Next::IsLost)] {
        let shop = || Shop::new(effect, Shape::Single, &[first]);
        assert_eq!(shop().left_for(AGE).await, (Some(402), vec![]));
        assert_eq!(shop().left_for(AGE.saturating_sub(Duration::from_secs(1))).await, paid(&["charge"]));
        // Beyond `max_age` too, where the worker would otherwise leave the reservation to a person.
        assert_eq!(shop().left_for(Duration::from_hours(48)).await, (Some(402), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_fallback_and_the_rest_of_a_batch_give_up_too() {
    for shape in [Shape::Fallback, Shape::Batch] {
        assert_eq!(Shop::new(KEYED, shape, &[Next::IsRefused]).left_for(AGE).await, (Some(402), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_client_never_gives_up() {
    let shop = Shop::new(KEYED, Shape::Single, &[Next::IsRefused]);
    assert_eq!(shop.send().await, None);
    shop.clock.advance(AGE * 2);
    assert_eq!((shop.send().await, shop.ledger()), paid(&["charge"]));
}

#[tokio::test(start_paused = true)]
async fn a_call_without_an_entry_is_made() {
    // A failover may have lost its start record, and then only the call finds the charge.
    assert_eq!(Shop::new(KEYED, Shape::Single, &[Next::IsNotReached]).left_for(AGE).await, paid(&["charge"]));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_may_have_happened_is_not_given_up() {
    for (effect, first) in [(KEYED, Next::IsLost), (KEYED, Next::LosesReply), (ONCE, Next::LosesReply)] {
        assert_eq!(Shop::new(effect, Shape::Single, &[first]).left_for(AGE).await, paid(&["charge"]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_after_a_charge_is_not_given_up() {
    let shop = Shop::new(KEYED, Shape::AfterDeposit, &[Next::IsRefused]);
    assert_eq!(shop.left_for(AGE).await, paid(&["deposit", "charge"]));
}

#[tokio::test(start_paused = true)]
async fn after_a_restore_the_worker_makes_the_call() {
    let mut shop = Shop::new(KEYED, Shape::Single, &[Next::IsRefused]);
    shop.engine = shop.engine.after_restore();
    assert_eq!(shop.left_for(AGE).await, paid(&["charge"]));
}

#[tokio::test(start_paused = true)]
async fn a_job_never_gives_up() {
    let shop = Shop::new(KEYED, Shape::Single, &[Next::IsRefused]);
    let state = shop.clone();
    let job = Job::new(&shop.engine, "renewal", async move |mut op: Operation, ()| state.pay(&mut op).await);
    assert!(job.run(1, ()).await.is_err());
    shop.clock.advance(AGE * 2);
    assert_eq!(Worker::new(&shop.store).job(&job).pass().await.expect("a pass").settled, 1);
    assert_eq!((shop.ledger(), job.run(1, ()).await.ok()), (vec!["charge".to_owned()], Some(true)));
}

#[tokio::test(start_paused = true)]
async fn a_repeatable_effect_cannot_give_up() {
    let shop = Shop::new(Effect::repeatable(), Shape::Single, &[]);
    let state = shop.clone();
    let job = Job::new(&shop.engine, "renewal", async move |mut op: Operation, ()| {
        let error = state.pay(&mut op).await.expect_err("refused");
        Ok(error.downcast_ref::<idem::Error>().is_some_and(|it| it.kind() == ErrorKind::Invalid))
    });
    assert_eq!((job.run(1, ()).await.ok(), shop.ledger()), (Some(true), vec![]));
}
