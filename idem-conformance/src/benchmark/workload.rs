//! The calls that are measured, and the check of their answers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem_core::{
    BoxError, Fingerprint, KeyId, Scope, StoredResponse,
    fingerprint::Fingerprints,
    store::{Claim, ClaimOutcome, ClaimRequest, OperationId},
};
use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, timeout},
};

use super::{Charge, Handle, Measurement, Workload};

const MAX_OPERATIONS: usize = 200_000;
const CLAIMS_PER_CONTENDED_KEY: usize = 1000;
const PATIENCE: Duration = Duration::from_mins(1);
const RETENTION: Duration = Duration::from_hours(24);

/// Measures each workload for `time`.
pub(super) async fn round(
    name: &str,
    handle: Handle,
    in_flight: usize,
    time: Duration,
) -> Result<[Measurement; 3], BoxError> {
    let new = Load::of_new_keys(handle, in_flight, time)?;
    new.warm_up(name).await?;
    let written = new.measure(name).await?;
    let replays = Load { workload: Workload::Replays, keys: written.operations, ..new.clone() };
    let contended = Load { workload: Workload::Contended, seed: seed(), ..new };
    Ok([written, replays.measure(name).await?, contended.measure(name).await?])
}

/// Measures whole charges of one kind for `time`.
pub(super) async fn charges(
    name: &str,
    handle: Handle,
    (workload, charge): (Workload, Charge),
    in_flight: usize,
    time: Duration,
) -> Result<Measurement, BoxError> {
    let load = Load { workload, charge: Some(charge), ..Load::of_new_keys(handle, in_flight, time)? };
    load.warm_up(name).await?;
    load.measure(name).await
}

fn seed() -> u128 {
    u128::from_be_bytes(OperationId::random().to_bytes())
}

#[derive(Clone)]
struct Load {
    handle: Handle,
    /// Takes the place of the calls to the store.
    charge: Option<Charge>,
    workload: Workload,
    in_flight: usize,
    time: Duration,
    /// The same seed gives the same keys.
    seed: u128,
    /// After so many keys they repeat.
    keys: usize,
    scope: Scope,
    same: Fingerprints,
    answer: StoredResponse,
}

impl Load {
    fn of_new_keys(handle: Handle, in_flight: usize, time: Duration) -> Result<Self, BoxError> {
        Ok(Self {
            handle,
            charge: None,
            workload: Workload::NewKeys,
            in_flight,
            time,
            seed: seed(),
            keys: MAX_OPERATIONS,
            scope: Scope::new("bench")?,
            same: Fingerprint::of("bench").body(b"{\"amount\":1000}").finish(),
            answer: StoredResponse::new(201, vec![b'x'; 200])?,
        })
    }

    /// Opens connections and prepares statements.
    async fn warm_up(&self, name: &str) -> Result<(), BoxError> {
        Self { seed: seed(), time: self.time / 10, ..self.clone() }.measure(name).await.map(drop)
    }

    async fn measure(&self, name: &str) -> Result<Measurement, BoxError> {
        let measured = timeout(self.time + PATIENCE, self.drive(name)).await;
        let measured = measured.unwrap_or_else(|_| Err("no answer within a minute".into()));
        measured.map_err(|error| {
            let cause = error.source().map_or_default(|cause| format!(": {cause}"));
            format!("{}: {error}{cause}", self.workload.name()).into()
        })
    }

    async fn drive(&self, name: &str) -> Result<Measurement, BoxError> {
        self.handle.claims.store(0, Ordering::Relaxed);
        let (next, begun, mut callers) = (Arc::default(), Instant::now(), JoinSet::new());
        for _ in 0..self.in_flight {
            callers.spawn(self.clone().caller(Arc::clone(&next), begun + self.time));
        }
        let (mut latencies, mut owners) = (Vec::new(), Vec::new());
        while let Some(ended) = callers.join_next().await {
            let ended = ended?;
            if ended.is_err() && self.charge.is_some() {
                // The engine would go on with the charges of aborted callers, beside the next round.
                while callers.join_next().await.is_some() {}
            }
            let (spent, won) = ended?;
            latencies.extend(spent);
            owners.extend(won);
        }
        let elapsed = begun.elapsed();
        let keys = latencies.len().div_ceil(CLAIMS_PER_CONTENDED_KEY);
        if self.workload == Workload::Contended && owners.len() != keys {
            return Err(format!("each key needs one owner; keys={keys} owners={}", owners.len()).into());
        }
        // A cache would keep its entries for the whole lease.
        for owner in &owners {
            self.handle.store.complete(owner, &self.answer, RETENTION).await?;
        }
        Ok(self.figures(name, latencies, elapsed))
    }

    #[expect(clippy::cast_precision_loss, reason = "a round has far fewer than 2^52 operations")]
    fn figures(&self, name: &str, mut latencies: Vec<Duration>, elapsed: Duration) -> Measurement {
        let Self { workload, in_flight, .. } = *self;
        latencies.sort_unstable();
        let operations = latencies.len();
        let [p50, p99] = [50, 99].map(|percent| {
            latencies.get((operations * percent).div_ceil(100).saturating_sub(1)).copied().unwrap_or_default()
        });
        let rate = operations as f64 / elapsed.max(Duration::from_nanos(1)).as_secs_f64();
        Measurement {
            store: name.to_owned(),
            workload,
            in_flight,
            operations,
            rate,
            rates: rate..=rate,
            claims: self.handle.claims.load(Ordering::Relaxed),
            p50,
            p99,
        }
    }

    /// Returns the latency of each operation, and the contended keys that this caller has won.
    async fn caller(
        self,
        next: Arc<AtomicUsize>,
        until: Instant,
    ) -> Result<(Vec<Duration>, Vec<Claim>), BoxError> {
        let (mut latencies, mut won) = (Vec::new(), Vec::new());
        while let number @ ..MAX_OPERATIONS = next.fetch_add(1, Ordering::Relaxed) {
            let request = self.request(number)?;
            let begun = Instant::now();
            won.extend(self.operate(&request).await?);
            let ended = Instant::now();
            latencies.push(ended - begun);
            if ended >= until {
                break;
            }
            // A store that never waits would leave the thread to one caller.
            yield_now().await;
        }
        Ok((latencies, won))
    }

    /// Makes one operation. Returns the claim of a contended key that it has won.
    async fn operate(&self, request: &ClaimRequest) -> Result<Option<Claim>, BoxError> {
        if let Some(charge) = &self.charge {
            return charge(self.workload, request.id.clone()).await.map(|()| None);
        }
        match (self.workload, self.handle.store.claim(request).await?) {
            (Workload::NewKeys, ClaimOutcome::Claimed(claim)) => {
                self.handle.store.complete(&claim, &self.answer, RETENTION).await?;
            }
            (Workload::Replays, ClaimOutcome::Completed(answer)) if answer == self.answer => {}
            (Workload::Contended, ClaimOutcome::Claimed(claim)) => return Ok(Some(claim)),
            (Workload::Contended, ClaimOutcome::InProgress { .. }) => {}
            (_, wrong) => return Err(format!("a wrong answer: {wrong:?}").into()),
        }
        Ok(None)
    }

    fn request(&self, number: usize) -> Result<ClaimRequest, BoxError> {
        let key = match self.workload {
            Workload::NewKeys | Workload::Replays | Workload::Begin | Workload::WriteSet => {
                number % self.keys
            }
            Workload::Contended => number / CLAIMS_PER_CONTENDED_KEY,
        };
        // An odd factor keeps keys distinct, and scatters them over an index as those of clients are.
        let key = self.seed.wrapping_add(key as u128).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        let id = KeyId::new(self.scope.clone(), format!("{key:032x}").parse()?);
        Ok(ClaimRequest::new(id, self.same.clone(), self.time + PATIENCE, RETENTION)?)
    }
}
