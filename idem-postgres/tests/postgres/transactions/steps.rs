//! Steps are done once, with their result, however their transactions end.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use idem_core::{BoxError, Effect, StoredResponse, engine::RunError, error::ErrorKind};

use super::{
    halt::halt,
    shop::{Ran, Shop, executed, insert, order},
};
use crate::rig::LEASE;

/// Drafts, charges and settles an order. Fails after the given number of these steps.
async fn buy(shop: &Shop, charges: &Arc<AtomicUsize>, fails_after: usize) -> Ran {
    let charges = Arc::clone(charges);
    shop.run(async move |store, mut op| {
        let stops = |done| if done == fails_after { Err(BoxError::from("killed")) } else { Ok(()) };
        let drafted: i64 = store.step(&mut op, "drafted", async |tx| insert(tx).await).await?;
        stops(1)?;
        let charge =
            op.effect("charge", Effect::at_most_once(), async |_| Ok(charges.fetch_add(1, Ordering::SeqCst)));
        assert_eq!(charge.await?, 0);
        stops(2)?;
        let settled: i64 = store.step(&mut op, "settled", async |tx| insert(tx).await).await?;
        stops(3)?;
        assert_ne!(drafted, settled);
        order(store.begin(op).await?).await
    })
    .await
}

#[tokio::test]
async fn a_run_that_fails_after_each_step_in_turn_goes_on_behind_it() {
    let (shop, charges) = (Shop::new().await, Arc::new(AtomicUsize::new(0)));
    for fails_after in [1, 2, 3] {
        let ran = buy(&shop, &charges, fails_after).await;
        assert_matches!(ran, Err(RunError::Work(_)));
        assert_eq!(shop.orders().await, if fails_after < 3 { 1 } else { 2 });
    }
    assert!(executed(&buy(&shop, &charges, 0).await));
    assert_eq!((shop.orders().await, charges.load(Ordering::SeqCst)), (3, 1));
}

#[tokio::test]
async fn a_step_whose_work_fails_leaves_nothing_and_its_error_is_kept() {
    let shop = Shop::new().await;
    let ran = shop.run(async move |store, mut op| {
        let failed = store.step(&mut op, "drafted", async |tx| {
            insert(tx).await?;
            Err::<i64, BoxError>("out of stock".into())
        });
        let failed = failed.await.expect_err("its work failed");
        assert_eq!(failed.kind(), ErrorKind::RolledBack);
        assert_eq!(
            std::error::Error::source(&failed).map(ToString::to_string).as_deref(),
            Some("out of stock")
        );
        // The operation can go on, and the name can be used again.
        store.step(&mut op, "drafted", async |tx| insert(tx).await).await?;
        Ok(op.complete(StoredResponse::new(201, "ordered")?).await?)
    });
    assert!(executed(&ran.await));
    assert_eq!(shop.orders().await, 1);
}

#[tokio::test]
async fn a_run_that_is_replaced_during_its_step_commits_nothing() {
    // The server ends the open transaction, since the lease is over. Another owner has continued.
    let (shop, charges) = (Shop::new().await, Arc::new(AtomicUsize::new(0)));
    let (halt, meanwhile) = halt();
    let (ran, ()) = tokio::join!(
        shop.run(async move |store, mut op| {
            let mut halt = Some(halt);
            let drafted = store.step(&mut op, "drafted", async |tx| {
                insert(tx).await?;
                halt.take().expect("once").here().await;
                Ok(7)
            });
            let _: i64 = drafted.await?;
            order(store.begin(op).await?).await
        }),
        meanwhile.happens(async {
            let idle = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
                WHERE datname = current_database() AND state = 'idle in transaction'";
            shop.rig.until(idle, 1).await;
            shop.rig.elapse(LEASE).await;
            assert!(executed(&buy(&shop, &charges, 0).await));
        })
    );
    assert_matches!(ran, Err(_) | Ok(idem_core::engine::Answer::InProgress { .. }));
    assert_eq!((shop.orders().await, charges.load(Ordering::SeqCst)), (3, 1));
}
