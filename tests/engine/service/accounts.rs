//! One type gives the scope of a request, and the account of the worker's run.

use std::fmt::Debug;

use axum::{Extension, extract::State};
use idem::prelude::*;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    club::{Account, Club, status},
    log,
};

/// Sends a request of this account, whose charge loses its reply.
async fn abandon<A>(account: Option<A>) -> (Club, u16)
where
    A: Serialize + DeserializeOwned + PartialEq + Clone + Debug + Send + Sync + 'static,
{
    #[derive(Clone)]
    struct Region;
    let club = Club::open().await;
    let mut service = club.service();
    // A further extension must not displace the account.
    let idem = Idempotency::for_account::<A>(club.engine.clone()).restore(|_, all| _ = all.insert(Region));
    let join = async |op: Operation, club: State<Club>, who: Extension<A>, _: Extension<Region>| {
        club.charge_and_book(op, format!("{:?}", who.0)).await
    };
    let app = service.route("POST /join", idem.resumable(join)).layer(Extension(Region));
    let app = account.into_iter().fold(app, |app, account| app.layer(Extension(account)));
    service.start();
    club.lose_next_reply();
    let status = status(&app.with_state(club.clone()), "POST /join").await;
    (club, status)
}

#[tokio::test]
async fn the_worker_gets_the_account_of_the_client() {
    for ((club, status), scope, account) in [
        (abandon(Some(Account("ann".to_owned()))).await, "ann", r#"Account("ann")"#),
        (abandon(Some(Account("42".to_owned()))).await, "42", r#"Account("42")"#),
        (abandon(Some(Account("\"a\"".to_owned()))).await, "\"a\"", r#"Account("\"a\"")"#),
        (abandon(Some(u128::MAX)).await, &u128::MAX.to_string(), &u128::MAX.to_string()),
        (abandon(Some(("eu".to_owned(), 7))).await, r#"["eu",7]"#, r#"("eu", 7)"#),
    ] {
        assert_eq!(status, 503);
        assert!(club.has_claim(scope).await, "{scope}");
        assert_eq!(club.booked_by_worker().await, [account]);
    }
}

#[tokio::test]
async fn an_account_that_its_scope_does_not_give_back_is_refused_before_the_claim() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Session {
        account: u64,
        expires: u64,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct WithRole(u64, #[serde(skip)] bool);

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(transparent)]
    struct Named {
        id: u64,
    }

    let assert_refused = |(club, status): (Club, u16), cause: &str| {
        assert_eq!((status, club.calls()), (500, vec![]));
        log::assert_has(cause);
    };
    assert_refused(
        abandon(None::<Account>).await,
        "no extension `service::club::Account`; put authentication",
    );
    assert_refused(abandon(Some(Session { account: 1, expires: 2 })).await, "Session` cannot be a scope");
    assert_refused(abandon(Some(WithRole(1, true))).await, "`#[serde(transparent)]`");
    assert!(abandon(Some(Named { id: 7 })).await.0.has_claim("7").await);
}

#[test]
#[should_panic(expected = "use one type for both, such as `struct Account(Kind, String)`")]
fn a_second_type_of_account_is_told_to_add_a_kind() {
    let engine = Engine::new(MemoryStore::new());
    _ = Idempotency::for_account::<u64>(engine.clone());
    _ = Idempotency::for_account::<String>(engine);
}

#[tokio::test]
async fn a_kind_keeps_two_types_of_accounts_with_one_id_apart() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Kind {
        Customer,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Account(Kind, u64);

    assert!(abandon(Some(Account(Kind::Customer, 42))).await.0.has_claim(r#"["Customer",42]"#).await);
}
