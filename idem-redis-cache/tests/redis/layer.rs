//! The rules for a cache. Each case has a wrong cache that it rejects.

mod bench;
mod cases;
mod wrong;

use std::{pin::Pin, sync::Arc, time::Duration};

use idem_conformance::async_trait;
use idem_core::{KeyStore, admin::Admin};
use idem_redis_cache::NegativeCache;
use tokio::{task::JoinSet, time::timeout};

use crate::rig;
use bench::{Bench, Maker};
use wrong::{ANSWER_WITHIN, Defect, Wrong};

/// Far longer than a case takes. A case that runs longer hangs.
const TIMEOUT: Duration = Duration::from_mins(2);
/// The same for a wrong cache.
const LESS_PATIENCE: Duration = Duration::from_secs(10);

/// Makes the cache of this crate.
struct Ours;

#[async_trait]
impl Maker for Ours {
    async fn make(&self, store: Arc<dyn Admin>, url: &str, prefix: &str) -> Arc<dyn KeyStore> {
        let hints = rig::hints(url, prefix).call_timeout(ANSWER_WITHIN).expect("in its limits");
        let hints = hints.always_ask();
        // Some cases have no Redis, and the cache has to work without it.
        let _known = hints.connect().await;
        Arc::new(NegativeCache::new(store, hints))
    }
}

type Case = for<'a> fn(&'a Bench) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

macro_rules! cases {
    ($($name:ident)+) => {
        const CASES: &[(&str, Case)] = &[$((stringify!($name), |bench| Box::pin(cases::$name(bench))),)+];

        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                timeout(TIMEOUT, cases::$name(&Bench::new(Ours))).await.expect("it ends");
            }
        )+
    };
}

cases! {
    absent_lie
    present_lie
    false_409_ends_within_hint_ttl
    hint_dies_with_its_lease
    only_its_owner_removes_a_hint
    names_do_not_meet
    mismatch_beats_busy
    owner_is_not_told_to_wait
    answer_is_there_at_once
    garbage
    wrong_type
    other_tenant_value
    endless_hint
    flush_mid_flight
    absent_redis_is_no_error
    timeout_falls_through
    remembers_nothing_itself
    spares_the_store
}

/// Whether the cache passes the case. A case that hangs has failed.
async fn passes(wrong: Option<Defect>, case: Case) -> bool {
    let mut trial = JoinSet::new();
    trial.spawn(async move { case(&Bench::new(Wrong(wrong))).await });
    let patience = if wrong.is_some() { LESS_PATIENCE } else { TIMEOUT };
    matches!(timeout(patience, trial.join_next()).await, Ok(Some(Ok(()))))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_wrong_cache_is_rejected() {
    let mut accepted = Vec::new();
    for (defect, wrong, killer) in Defect::ALL {
        let (_, case) = CASES.iter().find(|(name, _)| name == killer).expect("the case exists");
        // The case must pass a cache without a defect. Otherwise it proves nothing, for example if there is no Redis.
        assert!(passes(None, *case).await, "{killer} fails a cache without a defect");
        if passes(Some(*defect), *case).await {
            accepted.push(format!("{killer} accepts a cache that {wrong}"));
        }
    }
    assert!(accepted.is_empty(), "{accepted:#?}");
    for (name, _) in CASES {
        assert!(Defect::ALL.iter().any(|(_, _, killer)| killer == name), "nothing fails {name}");
    }
}
