//! Two accounts share a device. `.ci/docs` checks that the guide quotes `of_account`.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use http::HeaderValue;
use idem_client::{Client, ErrorKind, retry::Failed};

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
    client.each_attempt(move |request| {
        let token = session.token_of(account).ok_or("the account of this journal is not signed in")?;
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
