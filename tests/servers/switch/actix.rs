//! The hand wiring under actix-web.

use std::time::Duration;

use actix_web::{
    HttpMessage as _,
    test::{TestRequest, call_service, init_service},
    web,
};
use axum::{Extension, extract::State};
use idem::{
    prelude::*,
    testing::{Harness as _, SqliteHarness},
};
use idem_test_kit::{Bank, Mood};
use tokio::task::LocalSet;

use crate::{
    app::{self, Account, App, TABLE, booked},
    bank::{self, BankClient},
    process::Release,
};

async fn join(
    op: Operation,
    app: web::Data<App<SqliteStore>>,
    account: web::ReqData<Account>,
) -> Result<Reply, Problem> {
    app::join(op, State(app.get_ref().clone()), Extension(account.into_inner())).await
}

#[tokio::test]
async fn a_worker_that_is_wired_by_hand_books_an_abandoned_charge() {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    sqlx::query(TABLE).execute(store.pool()).await.unwrap();
    let bank = Bank::default();
    let url = bank::serve(&bank).await;
    let engine = Engine::new(store.clone());
    let app = App { store, engine, bank: BankClient::at(url), release: Release::ByHand };

    let idem = idem::actix::Idempotency::recommended(app.engine.clone(), |request| {
        Scope::new(&request.extensions().get::<Account>()?.0).ok()
    });
    let idem = idem.restore(|scope, extensions| {
        extensions.insert(Account(scope.as_str().to_owned()));
    });
    let join = idem.resumable(join);
    let state = web::Data::new(app.clone());
    let data = move |config: &mut web::ServiceConfig| {
        config.app_data(state.clone());
    };
    let worker = Worker::new(&app.store).route("POST /members", &join, data.clone());
    let factory =
        move || actix_web::App::new().configure(data.clone()).route("/members", web::post().to(join.clone()));

    let server = init_service(factory()).await;
    let send = async || {
        let request =
            TestRequest::post().uri("/members").insert_header(("idempotency-key", "k1")).to_request();
        request.extensions_mut().insert(Account("ann".to_owned()));
        LocalSet::new().run_until(call_service(&server, request)).await.status()
    };
    bank.books().mood = Mood::HidesPayment;
    assert_eq!(send().await, 503);
    bank.books().mood = Mood::Pays;
    harness.elapse(Duration::from_mins(10)).await;
    worker.pass().await.unwrap();
    assert_eq!(booked(&app.store).await, ["ann/0"]);
    assert_eq!(send().await, 201);
    assert_eq!(bank.ledger(), ["ann/0"]);
}
