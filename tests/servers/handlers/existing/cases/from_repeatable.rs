//! A route moves from `repeatable` to a converted handler, as `docs/guides/old-clients.md` describes.
//!
//! Its clients send keys throughout. In each deploy, a retry can reach either release.

use axum::{
    Extension, Json, Router,
    extract::{Path, State},
    http::StatusCode,
    middleware::from_fn_with_state,
    routing::{MethodRouter, post},
};
use idem::{Engine, Idempotency, Policy, Scope, StoredResponse, admin::{Admin as _, Decided, Decision}};

use super::{
    Account, App, Pool, authenticate,
    mishaps::Mishap,
    old_clients::{operator_settles, reserve_charged, state, with_invoice},
    old_key, old_pay_invoice,
    rig::{DAY, Rig, payment, send},
};

type Paid = Result<(StatusCode, Json<String>), StatusCode>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Release {
    /// Repeatable, with the invoice's provider key and a unique index.
    Original,
    /// Repeatable, and it reserves the invoice.
    Reserving,
    Converted,
}
use Release::{Converted, Original, Reserving};

async fn original(State(app): State<App>, Extension(pool): Extension<Pool>, Path(id): Path<String>) -> Paid {
    let called = app.bank.charge(old_key(&id, 0), 900).await;
    let charge = called.map_err(|_| StatusCode::BAD_GATEWAY)?.ok_or(StatusCode::PAYMENT_REQUIRED)?;
    let mut tx = pool.begin().await.unwrap();
    let book = sqlx::query("INSERT INTO payments VALUES ($1, $2) ON CONFLICT DO NOTHING");
    book.bind(&charge).bind(&id).execute(&mut *tx).await.unwrap();
    sqlx::query("UPDATE invoices SET is_paid = true WHERE id = $1")
        .bind(&id)
        .execute(&mut *tx)
        .await
        .unwrap();
    tx.commit().await.unwrap();
    Ok((StatusCode::CREATED, Json(charge)))
}

/// The reservation refuses a paid invoice. But the retry of the run that has paid it still needs its success.
async fn reserving(
    app: State<App>,
    Extension(pool): Extension<Pool>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
) -> Paid {
    let response = old_pay_invoice(app, Extension(Account(account)), Path(id.clone())).await;
    if !matches!(response, Err(StatusCode::UNPROCESSABLE_ENTITY)) {
        return response;
    }
    let find = "SELECT charge FROM payments JOIN invoices ON id = invoice WHERE id = $1 AND account = $2";
    let charge = sqlx::query_scalar(find).bind(&id).bind(account).fetch_optional(&pool).await.unwrap();
    charge.map_or(response, |charge| Ok((StatusCode::CREATED, Json(charge))))
}

async fn shop() -> Rig {
    let rig = with_invoice().await;
    rig.tables.run("CREATE UNIQUE INDEX one_booking ON payments (charge)").await;
    rig
}

fn wrapper(rig: &Rig) -> Idempotency {
    let scope = |request: &http::request::Parts| Scope::new(request.extensions.get::<Account>()?.0).ok();
    Idempotency::new(Engine::new(rig.app.store.clone()), scope).policy(Policy::default().lease(Policy::LEASE))
}

fn router(rig: &Rig, route: MethodRouter<App>) -> Router {
    Router::new()
        .route("/invoices/{id}/payment", route)
        .route_layer(from_fn_with_state(rig.app.clone(), authenticate))
        .layer(Extension(rig.tables.pool.clone()))
        .with_state(rig.app.clone())
}

async fn pay(rig: &Rig, release: Release, key: &str) -> u16 {
    let router = match release {
        Original => router(rig, post(wrapper(rig).repeatable(original))),
        Reserving => router(rig, post(wrapper(rig).repeatable(reserving))),
        Converted => rig.router(),
    };
    send(router, payment(Some(key))).await.0
}

async fn lose_reply(rig: &Rig, release: Release) {
    rig.plan("after charge", Mishap::Error);
    assert!(pay(rig, release, "first").await >= 500);
}

/// The worker makes a pass, and on the next day the operator ends the old reservations.
async fn settle(rig: &Rig) -> String {
    rig.work().await;
    rig.elapse(DAY).await;
    operator_settles(rig).await;
    state(rig).await
}

#[tokio::test]
async fn during_the_first_deploy_a_retry_books_the_charge_of_either_release() {
    for (first, second) in [(Original, Reserving), (Reserving, Original)] {
        for key in ["first", "new"] {
            let rig = shop().await;
            lose_reply(&rig, first).await;
            assert_eq!(pay(&rig, second, key).await, 201, "{first:?} {key}");
            assert_eq!(pay(&rig, first, "first").await, 201, "{first:?} {key}");
            assert_eq!(settle(&rig).await, "1 charged, old, 1 booked", "{first:?} {key}");
        }
    }
}

#[tokio::test]
async fn a_handler_that_reserves_has_to_keep_its_success_for_a_paid_invoice() {
    let rig = shop().await;
    rig.plan("after book_invoice", Mishap::Panic);
    assert_eq!(pay(&rig, Reserving, "first").await, 500);
    let only_reserving = router(&rig, post(wrapper(&rig).repeatable(old_pay_invoice)));
    assert_eq!(send(only_reserving, payment(Some("first"))).await.0, 422);
    assert_eq!(pay(&rig, Reserving, "first").await, 201);
    assert_eq!(pay(&rig, Converted, "first").await, 201, "it is replayed under `for_account`");
    assert_eq!(settle(&rig).await, "1 charged, old, 1 booked");
}

#[tokio::test]
async fn a_new_key_pays_again_what_the_original_has_charged_unless_it_is_reserved_first() {
    for (is_reserved, status, books) in [(true, 422, "1 charged, old, 1 booked"), (false, 201, "2 charged, idem, 1 booked")] {
        let rig = shop().await;
        lose_reply(&rig, Original).await;
        if is_reserved {
            reserve_charged(&rig).await;
        }
        assert_eq!(pay(&rig, Converted, "new").await, status);
        assert_eq!(settle(&rig).await, books);
    }
}

#[tokio::test]
async fn during_the_conversion_a_lost_reply_of_either_release_is_booked_once() {
    for (first, retries, holder) in [
        (Reserving, &[][..], "old"),
        (Reserving, &[(Converted, "first", 503)], "old"),
        (Reserving, &[(Converted, "new", 422), (Reserving, "first", 201)], "old"),
        // The key is in doubt, but the old release still books under another.
        (Reserving, &[(Converted, "first", 503), (Reserving, "first", 409), (Reserving, "new", 201)], "old"),
        (Converted, &[], "idem"),
        (Converted, &[(Reserving, "first", 500)], "idem"),
        (Converted, &[(Reserving, "new", 422), (Converted, "another", 422)], "idem"),
        (Converted, &[(Reserving, "first", 500), (Converted, "first", 201), (Reserving, "new", 201)], "idem"),
    ] {
        let rig = shop().await;
        lose_reply(&rig, first).await;
        for &(release, key, status) in retries {
            assert_eq!(pay(&rig, release, key).await, status, "{first:?} {retries:?}");
        }
        assert_eq!(settle(&rig).await, format!("1 charged, {holder}, 1 booked"), "{first:?} {retries:?}");
    }
}

#[tokio::test]
async fn an_open_key_is_in_doubt_even_without_a_reservation_until_an_operator_answers_it() {
    let rig = shop().await;
    lose_reply(&rig, Original).await;
    assert_eq!([pay(&rig, Converted, "first").await, pay(&rig, Converted, "first").await], [503, 409]);
    reserve_charged(&rig).await;
    assert_eq!(settle(&rig).await, "1 charged, old, 1 booked");

    let [stuck] = rig.app.store.stuck(9).await.unwrap().try_into().unwrap();
    let seen = rig.app.store.find(&stuck.id).await.unwrap().unwrap();
    let answer = Decision::Complete(StoredResponse::json(201, "paid").unwrap());
    let decided = Decided::new("on call", "booked by hand").unwrap();
    rig.app.store.resolve(&seen, &answer, &decided, DAY).await.unwrap();
    assert_eq!(pay(&rig, Converted, "first").await, 201);
    assert_eq!(state(&rig).await, "1 charged, old, 1 booked");
}
