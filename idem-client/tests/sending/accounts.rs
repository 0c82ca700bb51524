//! Two accounts share a device. `.ci/docs` checks that `src/guide.md` quotes `of_account`.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use http::HeaderValue;
use idem_client::{Client, ErrorKind, StoredResponse, retry::Failed};

use crate::{Rig, wire::Reply::Fails};

/// The account that is signed in, whose number is also its token.
#[derive(Clone, Default)]
struct Session(Arc<AtomicU64>);

impl Session {
    fn sign_in(&self, account: u64) {
        self.0.store(account, Ordering::SeqCst);
    }

    fn token_of(&self, account: u64) -> Option<HeaderValue> {
        (self.0.load(Ordering::SeqCst) == account).then(|| account.into())
    }
}

fn of_account(client: Client, account: u64, session: Session) -> Client {
    client.each_attempt(account, move |request| {
        let token = session.token_of(account).ok_or("this account is not signed in")?;
        request.headers_mut().insert("authorization", token);
        Ok(())
    })
}

#[tokio::test(start_paused = true)]
async fn an_open_intent_waits_for_its_own_account() {
    let session = Session::default();
    let rig = Rig::new().await.with(|client| of_account(client, 1, session.clone()));
    session.sign_in(1);
    rig.wire.will(vec![Fails(Failed::Broken); 10]);
    drop(rig.unknown().await);

    let mut reported = Vec::new();
    for account in [2, 1] {
        session.sign_in(account);
        rig.client.resume(|_, sent| reported.push(sent.map(drop).map_err(|it| it.kind()))).await.unwrap();
    }
    assert_eq!(reported, [Err(ErrorKind::Unsendable), Ok(())]);
    assert_eq!((rig.answer().await, rig.wire.keys().len()), (201, 1));
    assert!(rig.wire.calls().iter().all(|call| call.request.headers()["authorization"] == "1"));
}

#[tokio::test(start_paused = true)]
async fn the_same_order_gets_a_new_key_in_a_new_journal() {
    let (old, new) = tokio::join!(Rig::new(), Rig::new());
    assert_ne!(old.charge().await.key(), new.charge().await.key());
}

#[tokio::test(start_paused = true)]
async fn no_account_sends_or_sees_the_intent_of_another() {
    let session = Session::default();
    let rig = Rig::new().await;
    let nobody = rig.client.clone();
    let rig = rig.with(|client| of_account(client, 1, session.clone()));
    let order = || http::Request::post("https://shop.example/charges").body("a book").unwrap();
    let of_ann = async || rig.client.record("order 1", order()).await.unwrap();
    let key = of_ann().await.key().clone();

    session.sign_in(2);
    for other in [of_account(nobody.clone(), 2, session.clone()), nobody] {
        other.resume(|name, _| panic!("{name} was resumed")).await.unwrap();
        assert!(other.unfinished().next().await.unwrap().is_none());
        for refusal in [
            other.record("order 1", order()).await.map(drop),
            other.send(of_ann().await).await.map(drop),
            other.ask(&of_ann().await, "/keys").await.map(drop),
            other.cancel(of_ann().await, "/keys").await.map(drop),
            other.settle(of_ann().await, StoredResponse::new(201, "paid").unwrap()).await,
            other.forget(of_ann().await, "not paid").await,
        ] {
            assert_eq!(refusal.map_err(|error| error.kind()), Err(ErrorKind::OtherAccount));
        }
    }
    assert!(rig.wire.calls().is_empty());
    assert_eq!(rig.client.unfinished().next().await.unwrap().unwrap().key(), &key);
}

#[tokio::test(start_paused = true)]
async fn an_intent_without_an_account_keeps_its_key_and_is_resumed() {
    let (rig, session) = (Rig::new().await, Session::default());
    let key = rig.charge().await.key().clone();
    session.sign_in(1);
    let rig = rig.with(|client| of_account(client, 1, session));
    let mut resumed = 0;
    rig.client.resume(|_, sent| resumed += usize::from(sent.is_ok())).await.unwrap();
    assert_eq!((resumed, rig.charge().await.key()), (1, &key));
}
