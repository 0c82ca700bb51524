//! Long journals, which are stored in parts.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use idem_conformance::Harness as _;
use idem_core::{
    Effect,
    admin::{Admin as _, Search as _, Wanted},
    engine::Answer,
};

use crate::rig::{HOUR, Rig, answer, complete, run};

#[tokio::test]
async fn a_long_journal_is_appended_resumed_found_and_deleted() {
    for is_swept in [true, false] {
        let (rig, calls) = (Rig::new().await, Arc::new(AtomicU32::new(0)));
        for stops_at in [50, 80, 100] {
            let calls = Arc::clone(&calls);
            let ran = run(rig.store.clone(), "k", async move |mut op| {
                for n in 0..stops_at {
                    let call = async |_| Ok(format!("{:01000}", calls.fetch_add(1, Ordering::Relaxed)));
                    let result: String = op.effect(format!("pay {n}"), Effect::keyed(HOUR), call).await?;
                    assert_eq!(result.parse(), Ok(n));
                }
                if stops_at < 100 { Err("stopped".into()) } else { Ok(op.complete(answer()).await?) }
            });
            assert_eq!(matches!(ran.await, Ok(Answer::Executed(_))), stops_at == 100);
        }
        assert_eq!(rig.count("idempotency_key WHERE recovery_offset > 10 * length(recovery_data)").await, 1);
        assert_eq!(rig.store.search(&Wanted::Content(&format!("{:01000}", 7))).await.unwrap().len(), 1);
        rig.harness.elapse(idem_core::Policy::RETENTION + HOUR).await;
        if is_swept {
            assert_eq!(rig.store.sweep(10).await.unwrap(), 1);
        } else {
            complete(&rig.store, "k").await;
        }
        assert_eq!(rig.count("idempotency_key_part").await, 0);
    }
}
