//! Deadlines that release a unit too early lose a paid order, and the example's does not.

use idem::prelude::*;

use super::{
    app::App,
    deadline::{DEADLINE, deadline},
    outcome::{Outcome, book},
    remote::Payment,
    shop::{DAY, RELEASED, SESSION, SHIPPED, Shop, order},
};

#[derive(Clone, Copy, PartialEq)]
enum Release {
    Right,
    WithoutExpiring,
    /// It takes a session that is complete and unpaid for a failure.
    UnlessPaid,
}

async fn wrong_deadline(op: Operation, app: App, order: &str, release: Release) -> Result<(), BoxError> {
    if release == Release::UnlessPaid {
        drop(app.provider.expire(SESSION).await);
    }
    let is_paid = matches!(app.provider.fetch(SESSION).await?.payment, Some((_, Payment::Succeeded)));
    let mut tx = app.store.begin(op).await?;
    assert!(!is_paid && book(&mut tx, order, Outcome::Released).await?.is_none());
    Ok(tx.finish(()).await?)
}

/// The customer's money comes after the deadline, if it can. Returns whether it has come, and the books.
async fn pay_late(release: Release, is_debit: bool) -> (bool, String) {
    let shop = Shop::with_session().await;
    if is_debit {
        shop.mock.pay(SESSION, Payment::Processing).await;
    }
    let work = move |op, app, due: (String, u32)| async move {
        if release == Release::Right {
            deadline(op, app, due).await
        } else {
            wrong_deadline(op, app, &due.0, release).await
        }
    };
    let due = (order(&shop.app).await, 0);
    let job = DEADLINE.job(&Engine::new(shop.app.store.clone()), shop.app.clone(), work);
    job.run(due.clone(), due).await.unwrap();

    shop.mock.pay(SESSION, Payment::Succeeded).await;
    shop.mock.end_debit(SESSION, true).await;
    shop.deliver(shop.mock.take_events().await.unwrap()).await;
    shop.wait(DAY).await;
    let payment = shop.app.provider.fetch(SESSION).await.unwrap().payment;
    (matches!(payment, Some((_, Payment::Succeeded))), shop.books().await)
}

#[tokio::test]
async fn a_release_without_expiring_the_session_loses_a_card_payment() {
    assert_eq!(pay_late(Release::WithoutExpiring, false).await, (true, RELEASED.to_owned()));
    assert_eq!(pay_late(Release::Right, false).await, (false, RELEASED.to_owned()));
}

#[tokio::test]
async fn a_release_of_a_complete_and_unpaid_session_loses_a_debit() {
    assert_eq!(pay_late(Release::UnlessPaid, true).await, (true, RELEASED.to_owned()));
    assert_eq!(pay_late(Release::Right, true).await, (true, SHIPPED.to_owned()));
}
