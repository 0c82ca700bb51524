//! Runs the program of a purchase, as a user's handler would.

use std::{panic::resume_unwind, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use idem::{
    Effect, Error, Fault, Fingerprint, Operation, StoredResponse,
    engine::{Completed, EffectName, ProviderKey},
    error::ErrorKind,
    fingerprint::Fingerprints,
};

use crate::{
    database::{INSERT, Store, message, on_either},
    facts::{Key, Row},
    features::Feature as F,
    host::Host,
    judge::Symptom,
    program::{Action, Call, Kind, Nature, Read, calls},
    provider::{Reply, Request, WINDOW},
    service::JOB,
    story::{self, Entry, LATE_DEADLINE, Place, Story},
};

/// What the handlers of one process share.
pub(crate) struct App {
    pub(crate) story: Arc<Story>,
    pub(crate) host: Arc<Host>,
    pub(crate) store: Store,
}

/// The body of a request or a message.
#[derive(Clone, Copy)]
pub(crate) struct Order {
    pub(crate) key: Key,
    pub(crate) cents: i64,
}

impl Order {
    pub(crate) fn body(self) -> String {
        format!("{} {}", self.key, self.cents)
    }

    pub(crate) fn read(body: &[u8]) -> Self {
        let (key, cents) = str::from_utf8(body).unwrap().split_once(' ').unwrap();
        Self { key: key.parse().unwrap(), cents: cents.parse().unwrap() }
    }

    /// It leaves out the purchase, so that two accounts that share a key also send the same request.
    pub(crate) fn fingerprints(self) -> Fingerprints {
        Fingerprint::of(JOB).body(&(self.cents - self.key.cents()).to_be_bytes()).finish()
    }

    pub(crate) fn row(self, what: impl Into<String>) -> Row {
        Row { key: self.key, what: what.into(), cents: self.cents }
    }
}

/// Why a program has not reached its end.
pub(crate) struct Failed {
    pub(crate) error: Error,
    /// It had last asked for an effect without a deadline.
    pub(crate) is_plain_call: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("sold out")]
struct SoldOut;

fn effect(kind: Kind) -> Effect {
    match kind {
        Kind::Repeatable => Effect::repeatable(),
        Kind::Keyed => Effect::keyed(WINDOW),
        Kind::Deferred => Effect::keyed(WINDOW).defer_result(),
        Kind::AtMostOnce | Kind::Step => Effect::at_most_once(),
    }
}

pub(crate) fn response(what: &str) -> StoredResponse {
    let status = if what.starts_with("declined") { 402 } else { 201 };
    StoredResponse::new(status, what.to_owned()).unwrap()
}

/// What is booked for the result of a call, if it is the only one or has been declined.
pub(crate) fn booking(result: &str, call: Call) -> String {
    if result == "declined" { format!("declined {}", call.number) } else { result.to_owned() }
}

impl App {
    pub(crate) async fn handle(self: Arc<Self>, op: Operation, order: Order) -> Result<Completed, Error> {
        Ok(self.handle_as(op, order).await?.1.unwrap())
    }

    /// Returns what it has booked, and the proof of the commit unless it is a job or has dropped its transaction.
    pub(crate) async fn handle_as(
        self: Arc<Self>,
        op: Operation,
        order: Order,
    ) -> Result<(String, Option<Completed>), Error> {
        let (op, what) = self.perform(op, order).await;
        self.book(op, order.row(what.map_err(|failed| failed.error)?)).await
    }

    /// Runs the program, and returns what is to be booked.
    pub(crate) async fn perform(&self, op: Operation, order: Order) -> (Operation, Result<String, Failed>) {
        let mut run = Run { app: self, op, order, end: "paid".to_owned(), is_plain_call: false };
        let performed = run.program().await;
        (
            run.op,
            performed.map(|()| run.end).map_err(|error| Failed { error, is_plain_call: run.is_plain_call }),
        )
    }

    pub(crate) async fn book(&self, op: Operation, row: Row) -> Result<(String, Option<Completed>), Error> {
        let purchase = &self.story.purchases[row.key.purchase];
        let _transaction = self.host.transaction(row.key).await;
        let drops = matches!(purchase.entry, Entry::Route | Entry::Job)
            && self.is_odd(F::DroppedTransactions, row.key, 200);
        // A transaction and a write set end with the same methods, but have no common trait.
        macro_rules! end {
            ($writes:expr) => {
                if drops && !row.what.starts_with("declined") {
                    let mut facts = self.host.outside.facts();
                    facts.meet(row.key, F::DroppedTransactions);
                    facts.note(format!(
                        "{}: the handler drops its transaction, and says \"{}\"",
                        row.key, row.what
                    ));
                    return Ok((row.what, None));
                } else if purchase.entry == Entry::Job {
                    $writes.finish(row.what.clone()).await.map(|_| None)?
                } else {
                    Some($writes.complete(response(&row.what)).await?)
                }
            };
        }
        let completed = on_either!(&self.store, store => {
            let insert = sqlx::query(INSERT).bind(row.to_string());
            if self.story.on.has(F::WriteSets) {
                self.host.outside.facts().meet(row.key, F::WriteSets);
                let writes = store.write_set(op).execute_one(insert).emit(message(&row));
                end!(writes)
            } else {
                let mut tx = store.begin(op).await?;
                insert.execute(&mut *tx).await.unwrap();
                tx.emit(message(&row)).await?;
                end!(tx)
            }
        });
        self.host.outside.facts().note(format!("{}: the order is booked as \"{}\"", row.key, row.what));
        Ok((row.what, completed))
    }

    /// A handler without an `Operation`, which makes the first call of its program. Returns what it has booked.
    pub(crate) async fn handle_whole(&self, order: Order) -> Result<String, Fault> {
        let all = calls(&self.story.purchases[order.key.purchase].program);
        let mut what = "paid".to_owned();
        if let Some(call) = all.into_iter().find(|call| call.kind != Kind::Step) {
            let call = Call { kind: Kind::AtMostOnce, ..call };
            what = booking(&self.call(order, call, order.key.to_string(), false).await?, call);
        }
        let _transaction = self.host.transaction(order.key).await;
        Ok(self.store.book_once(order.row(what)).await)
    }

    /// Reads the provider's statuses as the tutorial does, but does not know 422.
    async fn call(
        &self,
        order: Order,
        call: Call,
        reference: String,
        is_repeat: bool,
    ) -> Result<String, Fault> {
        let key = order.key;
        let follows_void = self.host.outside.facts().provider.voids_sent.contains(&(key, call.number));
        let request = Request { key, call, cents: order.cents, reference, follows_void };
        let feature = match call.kind {
            Kind::Repeatable => F::RepeatableCalls,
            Kind::Keyed | Kind::Deferred => F::KeyedCalls,
            Kind::AtMostOnce | Kind::Step => F::UnkeyedCalls,
        };
        self.host.outside.facts().meet(key, feature);
        if self.story.on.has(F::LateDeadlines) && (key.purchase, call.number) == (0, 1) {
            self.host.outside.facts().meet(key, F::LateDeadlines);
        }
        match self.send(key, call.number, Some(request)).await? {
            Reply::Paid => Ok("paid".to_owned()),
            Reply::Pending => Ok("pending".to_owned()),
            Reply::Error(402) => Ok("declined".to_owned()),
            Reply::Error(400) if !is_repeat => Ok("declined".to_owned()),
            Reply::Error(status) => Err(Fault::Unknown(format!("the provider answered {status}").into())),
        }
    }

    /// Takes a charge, or without one the void of this effect, through the network.
    async fn send(&self, key: Key, number: u8, charge: Option<Request>) -> Result<Reply, Fault> {
        let (host, outside) = (&self.host, &self.host.outside);
        let name = if charge.is_some() { format!("call {number}") } else { format!("the void of {number}") };
        let tell = |feature, what: String| {
            outside.facts().meet(key, feature);
            outside.facts().note(format!("{key}: {what}"));
        };
        let timed_out = || Fault::Unknown("timed out".into());
        // No turn before the call. If another key froze the process meanwhile, the call would be later than
        // `provider_max_delay`, and idem holds back only at-most-once effects: docs/reference/twice.md.
        let is_stopped = {
            let mut facts = outside.facts();
            let history = facts.of(key);
            history.calls += 1;
            history.stopped_at == Some(history.sent)
        };
        if is_stopped {
            outside.facts().wrong(
                key,
                Symptom::CalledAfterStop,
                format!("makes {name} although it is stopped"),
            );
        }
        let is_turned_away = charge.as_ref().is_some_and(|it| it.call.nature == Nature::TurnsAway)
            && !outside.facts().is_repaired;
        let is_down = is_turned_away || self.is_odd(F::Outages, key, number);
        let down = is_down.then_some((story::Fault::Refuse(Duration::ZERO), false));
        let mut fault = host.reach(key, Place::Call).or(down);
        // A whole handler has no provider key, and files its charge under the client's.
        let can_be_held = charge
            .as_ref()
            .is_some_and(|it| it.call.kind == Kind::AtMostOnce && it.reference != key.to_string());
        let is_early_freeze =
            |fault: &mut _| can_be_held && matches!(fault, (story::Fault::Freeze(_), false));
        if let Some((freeze, _)) = fault.take_if(is_early_freeze) {
            host.strike(key, freeze, &format!("before {name} has left")).await;
        }
        match (fault, &charge) {
            (Some((story::Fault::Refuse(_), _)), _) => {
                tell(F::Outages, format!("the provider answers {name} with 429"));
                return Err(Fault::not_done("too many requests"));
            }
            (Some((story::Fault::Late, _)), Some(charge)) => {
                tell(F::LostCalls, format!("{name} times out, and is still on its way"));
                outside.facts().arrive_late(charge.clone());
                return Err(timed_out());
            }
            (Some((story::Fault::Lose(_), false)), _) => {
                tell(F::LostCalls, format!("{name} is lost"));
                return Err(timed_out());
            }
            (Some((story::Fault::Kill, false)), _) => {
                host.strike(key, story::Fault::Kill, &format!("before {name}")).await;
            }
            _ => {}
        }
        let reply = if let Some(charge) = charge {
            outside.facts().arrive(charge)
        } else {
            tell(F::Voids, format!("the provider voids call {number}"));
            let mut facts = outside.facts();
            let now = facts.now;
            facts.provider.void(key, number, now);
            Reply::Paid
        };
        host.turn(key).await;
        match fault {
            Some((story::Fault::Lose(_), _)) => {
                tell(F::LostCalls, "the answer is lost".to_owned());
                return Err(timed_out());
            }
            Some((story::Fault::Slow(delay), _)) => {
                tell(F::SlowAnswers, format!("the answer takes {} seconds", delay.as_secs()));
                tokio::time::sleep(delay).await;
            }
            Some((fault, _)) => host.strike(key, fault, &format!("during {name}")).await,
            None => {}
        }
        Ok(reply)
    }

    /// Whether a feature strikes in this era. `number` is that of a call, or any other that differs between places.
    pub(crate) fn is_odd(&self, feature: F, key: Key, number: u8) -> bool {
        let facts = self.host.outside.facts();
        self.story.on.has(feature) && !facts.is_calm && facts.draw(self.story.seed, key, number).u8(0..4) == 0
    }
}

/// The result of a call that was given up. The handler treats it as a decline.
const GIVEN_UP: &str = "given up";

struct Run<'a> {
    app: &'a App,
    op: Operation,
    order: Order,
    /// What it will book.
    end: String,
    is_plain_call: bool,
}

impl Run<'_> {
    fn meet(&self, feature: F) {
        self.app.host.outside.facts().meet(self.order.key, feature);
    }

    async fn program(&mut self) -> Result<(), Error> {
        let app = self.app;
        app.host.outside.facts().of(self.order.key).has_begun = true;
        let purchase = &app.story.purchases[self.order.key.purchase];
        if purchase.is_large {
            self.meet(F::LargeValues);
            self.op.record("basket", "an item, ".repeat(150)).await?;
        }
        self.all(&purchase.program).await
    }

    fn all<'a>(&'a mut self, actions: &'a [Action]) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            for action in actions {
                if !self.end.starts_with("declined") {
                    let next = self.one(action).await?;
                    self.all(next).await?;
                }
            }
            Ok(())
        })
    }

    /// Returns the actions that follow from this one.
    async fn one<'a>(&mut self, action: &'a Action) -> Result<&'a [Action], Error> {
        let (app, key) = (self.app, self.order.key);
        Ok(match action {
            Action::Do { calls, fallback } => match (self.act(calls).await, fallback) {
                (Ok(()), _) => &[],
                (Err(error), Some(fallback)) => {
                    if error.kind() != ErrorKind::EffectNotDone {
                        error.downcast::<SoldOut>()?;
                    }
                    self.meet(F::Fallbacks);
                    fallback
                }
                (Err(error), None) => return Err(error),
            },
            Action::DoOrVoid { call, then } => match self.act(&[*call]).await {
                Err(error) if error.kind() == ErrorKind::EffectUnknown => {
                    self.meet(F::Voids);
                    let void = async |_| {
                        app.host.outside.facts().provider.voids_sent.insert((key, call.number));
                        app.send(key, call.number, None).await.map(|_| "voided".to_owned())
                    };
                    let voided = self.op.void(&call.number.to_string(), void).await;
                    if let Some(then) = then {
                        self.act(&[*then]).await?;
                    } else {
                        voided?;
                        self.end = booking("declined", *call);
                    }
                    &[]
                }
                other => other.map(|()| &[])?,
            },
            Action::IfResult { call, sides: [one, other] } => {
                if self.effects(&[*call]).await? == ["declined"] { other } else { one }
            }
            Action::IfData { number, read, sides: [one, other] } => {
                let live = app.host.outside.facts().draw(app.story.seed, key, *number).bool();
                let is_first = match read {
                    Read::Live => live,
                    Read::Record => self.op.record(number.to_string(), live).await?,
                    Read::RecordWith => self.op.record_with(number.to_string(), async || Ok(live)).await?,
                };
                if is_first { one } else { other }
            }
            Action::Panic if app.is_odd(F::Panics, key, 201) || app.is_odd(F::Panics, key, 202) => {
                self.meet(F::Panics);
                app.host.outside.facts().note(format!("{key}: the handler panics"));
                // Unlike `panic!`, this prints nothing.
                resume_unwind(Box::new("a bug"))
            }
            Action::Panic => &[],
            Action::Abort => {
                app.host.turn(key).await;
                app.host.outside.facts().of(key).aborts += 1;
                app.host
                    .outside
                    .facts()
                    .note(format!("{key}: the handler aborts process {}", app.host.number));
                app.host.die(F::Aborts).await;
                &[]
            }
        })
    }

    async fn act(&mut self, calls: &[Call]) -> Result<(), Error> {
        if calls[0].kind == Kind::Step {
            return self.step(calls[0].number).await;
        }
        for (result, call) in self.effects(calls).await?.iter().zip(calls) {
            if result != "paid" && !self.end.starts_with("declined") {
                self.end = booking(result, *call);
            }
        }
        Ok(())
    }

    async fn effects(&mut self, calls: &[Call]) -> Result<Vec<String>, Error> {
        let (app, order, kind) = (self.app, self.order, calls[0].kind);
        let has_deadline = app.story.on.has(F::GiveUps) && kind != Kind::Repeatable && calls.len() == 1;
        let deadline =
            if app.story.on.has(F::LateDeadlines) { LATE_DEADLINE } else { Duration::from_mins(5) };
        self.is_plain_call = !has_deadline;
        let name = |call: &Call| {
            let mut name = EffectName::from(call.number.to_string());
            if has_deadline {
                name = name.give_up_after(deadline, &GIVEN_UP.to_owned());
            }
            let is_large = app.story.purchases[order.key.purchase].is_large;
            if is_large { name.input(&order.cents).reference(order.body()) } else { name }
        };
        let send = move |call: Call, key: ProviderKey| app.call(order, call, key.hex(), key.is_repeat());
        for call in calls.iter().filter(|_| kind != Kind::Repeatable) {
            let mut facts = app.host.outside.facts();
            let now = facts.now;
            facts.of(order.key).asked.entry(call.number).or_insert(now);
        }
        let mut results = if let [call] = calls {
            vec![self.op.effect(name(call), effect(kind), |key| send(*call, key)).await?]
        } else {
            self.meet(F::Batches);
            let list: Vec<_> = calls.iter().map(|call| (name(call), *call)).collect();
            self.op.effects(list, effect(kind), 2, send).await?
        };
        let mut facts = app.host.outside.facts();
        for result in results.iter_mut().filter(|result| *result == GIVEN_UP) {
            facts.meet(order.key, F::GiveUps);
            "declined".clone_into(result);
        }
        if kind == Kind::Repeatable {
            facts.of(order.key).results.extend(calls.iter().map(|call| call.number));
        }
        for (result, call) in results.iter().zip(calls) {
            let is_charged = facts.provider.ledger.iter().any(|it| {
                (it.request.key, it.request.call.number, it.is_voided) == (order.key, call.number, false)
            });
            if is_charged == (result == "declined") {
                let words = format!(
                    "gets the result \"{result}\" for call {}, and the ledger disagrees",
                    call.number
                );
                facts.wrong(order.key, Symptom::WrongResult, words);
            }
        }
        Ok(results)
    }

    async fn step(&mut self, number: u8) -> Result<(), Error> {
        self.meet(F::Steps);
        self.is_plain_call = false;
        let (app, row) = (self.app, self.order.row(format!("step {number}")));
        let (_transaction, is_sold_out) =
            (app.host.transaction(row.key).await, app.is_odd(F::Outages, row.key, number));
        on_either!(&app.store, store => {
            let step = store.step(&mut self.op, number.to_string(), async move |tx| {
                sqlx::query(INSERT).bind(row.to_string()).execute(&mut **tx).await?;
                tx.emit(message(&row)).await?;
                if is_sold_out { Err(SoldOut.into()) } else { Ok(()) }
            });
            step.await
        })
    }
}
