//! The worker or a late retry runs a request after newer ones. A trial lets each of the two come first.

use idem::testing::crash_test;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::crashes::{assert_paid, start};
use super::customer::{move_to_day, request};
use super::shop::{A_MONTH, Shop, add_subscription, days, execute};
use super::{bank::Mode, charges::shop_with_open_charge};
use crate::{harness, subscription::create_tables};

#[tokio::test]
async fn an_old_pause_does_not_undo_a_newer_revive() {
    crash_test(harness().await, async |trial| {
        let (store, ann, _) = start(trial, trial.provider("bank")).await;
        add_subscription(&store, days(20)).await;
        let seen = ann.look().await;
        let old = request("/subscription/pause", &json!({ "revivals": seen["revivals"] }));
        trial.send_once(&ann.router, &old).await;
        assert_eq!([ann.pause_as_seen(&seen).await, ann.change("revive").await], [200, 200]);
        trial.send(&ann.router, &old).await;
        assert_eq!(ann.pause_as_seen(&seen).await, 409, "a request that first arrives now");
        trial.run_queued().await;
        assert_paid(trial, &[1]).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_old_revive_or_move_does_not_undo_a_newer_pause() {
    for (action, is_paused) in [(json!("revive"), true), (move_to_day(5), false)] {
        let change = json!({ "period": 1, "version": 0, "action": action });
        crash_test(harness().await, async |trial| {
            let (store, ann, _) = start(trial, trial.provider("bank")).await;
            add_subscription(&store, days(20)).await;
            if is_paused {
                execute(&store, "UPDATE subscriptions SET active = false").await;
            }
            let seen = ann.look().await;
            let old = request("/subscription/changes", &change);
            trial.send_once(&ann.router, &old).await;
            assert_eq!(ann.pause().await, 200);
            trial.send(&ann.router, &old).await;
            assert_eq!(
                ann.change_as_seen(&seen, action.clone()).await,
                409,
                "a request that first arrives now"
            );
            trial.run_queued().await;
            assert_paid(trial, &[]).await;
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_renewal_a_move_or_an_open_charge_refuses_no_pause() {
    let shop = Shop::open().await;
    let seen = shop.ann.look().await;
    shop.wait(days(20)).await;
    assert_eq!([shop.ann.change(move_to_day(3)).await, shop.ann.pause_as_seen(&seen).await], [200, 200]);
    let charging = shop_with_open_charge(Mode::LosesReplies).await;
    assert_eq!(charging.ann.pause_as_seen(&seen).await, 200);
    for shop in [shop, charging] {
        shop.wait(A_MONTH).await;
        shop.wait(A_MONTH).await;
        assert_eq!(shop.paid().await, [1]);
    }
}

#[tokio::test]
async fn a_pause_without_a_body_is_never_refused_and_returns_what_a_revive_needs() {
    let shop = Shop::open().await;
    for _ in 0..2 {
        let pause = request("/subscription/pause", &Value::Null).map(|_| String::new());
        let response = shop.ann.router.clone().oneshot(pause).await.unwrap();
        let paused = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert_eq!(shop.ann.change_as_seen(&serde_json::from_slice(&paused).unwrap(), "revive").await, 200);
    }
}

#[tokio::test]
async fn an_older_database_gains_the_column() {
    let shop = Shop::open().await;
    let store = &shop.app.store;
    execute(store, "ALTER TABLE subscriptions DROP COLUMN revivals").await;
    tokio::try_join!(create_tables(store), create_tables(store)).unwrap();
    create_tables(store).await.unwrap();
    assert_eq!(shop.ann.pause_as_seen(&shop.ann.look().await).await, 200);
}
