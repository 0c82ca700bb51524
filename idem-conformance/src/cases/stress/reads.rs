//! One caller takes a key through every kind of write, while others read it in every way.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem_core::{
    KeyId,
    admin::{Admin, Decision},
    error::{StoreError, StoreErrorKind},
    store::{Claim, ClaimOutcome, Record, Repeat},
};
use tokio::task::yield_now;

use super::{is_overload, large_request, spawn};
use crate::{
    bench::{Bench, Deadline, LEASE, RETENTION, answer, point, request},
    cases::storage::{LIMIT, find, insist, several, take},
    judge::{Window, agree},
    show,
    step::{Random, Reply, Step},
    trail::Trail,
};

const ROUNDS: usize = 200;
/// The expired records that vanish under the scans of each round.
const EXPIRED: usize = 6;
/// Each is made by one caller, again and again.
const READS: [Read; 5] = [Read::Find, Read::Look, Read::Stuck, Read::Sweep, Read::Decisions];
/// Of each caller in a round. It bounds the memory, and the work on a clock that stands still.
const MOST_READS: usize = 500;
const TORN: &str =
    "is a record overwritten in place, or deleted and inserted again, where a read does not wait for it?";
const TRIPPED: &str = "does a scan fail if an entry vanishes or changes under it?";

#[derive(Clone, Copy, Debug)]
enum Read {
    Find,
    Look,
    Stuck,
    Sweep,
    Decisions,
}

/// What the writer and the readers of a round share.
struct Round {
    id: KeyId,
    /// It stays stuck, and no call touches it.
    bystander: KeyId,
    /// The number of writes that have returned.
    written: AtomicUsize,
    is_over: AtomicBool,
}

/// A read of the key, with the number of writes that had returned before it and after it.
struct Sight {
    step: Step,
    reply: Reply,
    written: [usize; 2],
}

pub(in crate::cases) async fn stress_of_reads_sees_only_whole_writes(bench: &Bench) {
    let (bystander, _) = bench.abandoned().await;
    for _ in bench.rounds_until(ROUNDS, Deadline::after(Duration::from_millis(1500))) {
        let (written, is_over) = Default::default();
        let round = Arc::new(Round { id: bench.id(), bystander: bystander.clone(), written, is_over });
        let opened = bench.now().await;
        let readers =
            spawn(bench, READS.len(), |number, store| read(store, READS[number], Arc::clone(&round)));
        // In a task, the writer shares the runtime's workers with the readers.
        let writer = spawn(bench, 1, |_, store| write(store, Arc::clone(&round)));
        several((0..EXPIRED).map(|_| expire(bench)).collect()).await;
        let records = writer.join_all().await.concat();
        round.is_over.store(true, Ordering::SeqCst);
        let verdicts = readers.join_all().await;
        let window = bench.window_since(opened).await;
        for verdict in verdicts {
            for sight in &verdict.unwrap_or_else(|why| panic!("{why}")) {
                judge(sight, &records, window);
            }
        }
        assert!(find(bench, &bystander).await.is_some(), "a sweep beside writes has deleted an open record");
    }
}

async fn expire(bench: &Bench) {
    let owner = take(&*bench.other, &request(&bench.id())).await;
    match insist(|| bench.other.release(&owner, Duration::ZERO)).await {
        // A repeat after a lost reply may find the record swept.
        Ok(()) | Err(StoreErrorKind::ClaimLost) => {}
        Err(kind) => panic!("a release failed beside reads: {kind:?}\n  likely cause: {TRIPPED}"),
    }
}

/// Returns the key's record before the first write and after each one, until a write gets no answer.
async fn write(store: Arc<dyn Admin>, round: Arc<Round>) -> Vec<Option<Record>> {
    let mut writer = Writer { store, round, records: vec![None] };
    let _has_ended = writer.write_all().await;
    writer.records
}

struct Writer {
    store: Arc<dyn Admin>,
    round: Arc<Round>,
    records: Vec<Option<Record>>,
}

impl Writer {
    /// `None` if the store was too busy, or a cache has called the key busy.
    async fn write_all(&mut self) -> Option<()> {
        let first = self.claim().await?;
        self.write(Step::Renew(Arc::clone(&first), LEASE * 2)).await?;
        self.write(Step::Release(first, RETENTION)).await?;
        let retry = self.claim().await?;
        self.write(Step::Checkpoint(Arc::clone(&retry), point(1, "charging"), Repeat::Never)).await?;
        self.write(Step::Renew(retry, Duration::ZERO)).await?;
        let seen = Box::new(self.records.last()?.clone()?);
        self.write(Step::Resolve(seen, Decision::Resume(point(2, "charged")), RETENTION)).await?;
        let takeover = self.claim().await?;
        self.write(Step::Complete(takeover, answer("done"), RETENTION)).await.map(drop)
    }

    async fn claim(&mut self) -> Option<Arc<Claim>> {
        match self.write(Step::Claim(large_request(&self.round.id, 200_000))).await? {
            Reply::Claim(Ok(ClaimOutcome::Claimed(claim))) => Some(Arc::new(claim)),
            _ => None,
        }
    }

    async fn write(&mut self, step: Step) -> Option<Reply> {
        yield_now().await;
        let reply = step.insist(&*self.store).await;
        if let Some(kind) = reply.error() {
            assert!(
                is_overload(kind),
                "{:?} failed beside reads: {kind:?}\n  likely cause: {TRIPPED}",
                step.method()
            );
            return None;
        }
        self.records.push(insist(|| self.store.find(step.id())).await.expect("find answers"));
        self.round.written.fetch_add(1, Ordering::SeqCst);
        Some(reply)
    }
}

/// Returns the sights of the key, or what a scan has done wrong.
async fn read(store: Arc<dyn Admin>, read: Read, round: Arc<Round>) -> Result<Vec<Sight>, String> {
    let mut sights = Vec::new();
    for _ in 0..MOST_READS {
        match read {
            Read::Find => sights.push(see(&*store, Step::Find(round.id.clone()), &round).await),
            Read::Look => sights.push(see(&*store, Step::Look(request(&round.id)), &round).await),
            Read::Stuck => {
                let listed = scanned(read, store.stuck(LIMIT).await)?;
                let count = listed.map_or(1, |all| all.iter().filter(|it| it.id == round.bystander).count());
                if count != 1 {
                    return Err(format!(
                        "beside writes to other keys, `stuck` lists a stuck record {count} times\n  likely cause: \
                         does it read pages by their offset, or stop at an entry that has vanished?"
                    ));
                }
            }
            Read::Sweep => drop(scanned(read, store.sweep(LIMIT).await)?),
            Read::Decisions => drop(scanned(read, store.decisions(&round.id).await)?),
        }
        if round.is_over.load(Ordering::SeqCst) {
            break;
        }
        yield_now().await;
    }
    Ok(sights)
}

async fn see(store: &dyn Admin, step: Step, round: &Round) -> Sight {
    let before = round.written.load(Ordering::SeqCst);
    let reply = step.call(store).await;
    Sight { step, reply, written: [before, round.written.load(Ordering::SeqCst)] }
}

/// `None` if the store was too busy.
fn scanned<T>(read: Read, result: Result<T, StoreError>) -> Result<Option<T>, String> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(error) => {
            Trail::current().error(&error);
            if is_overload(error.kind()) {
                return Ok(None);
            }
            Err(format!("{read:?} failed beside writes: {:?}\n  likely cause: {TRIPPED}", error.kind()))
        }
    }
}

/// The reply has to be that for one of the records that the key had during the read.
fn judge(
    Sight { step, reply, written: [before, after] }: &Sight,
    records: &[Option<Record>],
    window: Window,
) {
    // The write after the last record has an unknown result, unless it was the last of all.
    let is_known = after + 1 < records.len()
        || records.last().and_then(Option::as_ref).is_some_and(|it| it.state.name() == "completed");
    if !is_known || reply.error().is_some_and(is_overload) || window.may_be_stale(reply) {
        return;
    }
    let possible = &records[*before..records.len().min(after + 2)];
    let fits = |record: &Option<Record>| {
        let (_, expected) = step.decide(record.clone(), window.after, &Random::afresh());
        // The rest of a lease depends on the moment of the look.
        agree(reply, &expected, &expected, window)
            || matches!(step, Step::Look(_)) && reply.word(false) == expected.word(false)
    };
    let shown: Vec<_> = possible.iter().map(|record| show::record(record.as_ref())).collect();
    assert!(
        possible.iter().any(fits),
        "{:?} beside a write answered {}\n  the record was one of {shown:#?}\n  likely cause: {TORN}",
        step.method(),
        show::reply(reply)
    );
}
