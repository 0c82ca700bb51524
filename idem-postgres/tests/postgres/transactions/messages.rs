//! Messages are committed together with the rows that they report, or not at all.

use std::sync::{Arc, Mutex};

use idem_core::{
    StoredResponse,
    error::ErrorKind,
    outbox::{Message, MessageId},
};
use idem_test_support::{Fault, contains};
use uuid::Uuid;

use super::shop::{Ran, Shop, executed, insert, key, told};

/// The ids that the messages got when they were added.
type Ids = Arc<Mutex<Vec<MessageId>>>;

/// Emits messages about the order and about something else, in a step and in a transaction.
async fn tell(shop: &Shop, ids: &Ids) -> Ran {
    let ids = Arc::clone(ids);
    shop.run(async move |store, mut op| {
        let drafted = store.step(&mut op, "drafted", async |tx| {
            let number = insert(tx).await?;
            let id = tx.emit(Message::json("order", &number)?).await?;
            ids.lock().unwrap().push(id);
            Ok(number)
        });
        let number: i64 = drafted.await?;
        let mut tx = store.begin(op).await?;
        let again = Message::json("order", &number)?;
        let told = tx.emit_all([again.clone(), Message::json("mail", "thanks")?, again]).await?;
        ids.lock().unwrap().extend(told);
        Ok(tx.complete(StoredResponse::json(201, &number)?).await?)
    })
    .await
}

async fn messages(shop: &Shop) -> Vec<(Uuid, String)> {
    let sql = "SELECT id, topic FROM idempotency_key_outbox ORDER BY seq";
    sqlx::query_as(sql).fetch_all(&shop.rig.direct).await.expect("messages")
}

#[tokio::test]
async fn messages_are_there_with_the_step_and_the_answer_that_they_tell_of() {
    let shop = Shop::new().await;
    assert!(executed(&tell(&shop, &Ids::default()).await));
    let there = messages(&shop).await;
    let topics: Vec<_> = there.iter().map(|(_, topic)| topic.as_str()).collect();
    assert_eq!(topics, ["order", "order", "mail", "order"]);
    let operation: Vec<Option<Uuid>> = sqlx::query_scalar("SELECT operation FROM idempotency_key_outbox")
        .fetch_all(&shop.rig.direct)
        .await
        .expect("messages");
    let record = shop.rig.record(&key()).await.expect("a record");
    assert!(operation.iter().all(|it| it.map(Uuid::into_bytes) == Some(record.operation.to_bytes())));
    assert_eq!(shop.proxy.count(contains("_outbox")), 2, "one statement for a batch");
}

/// If the transaction is repeated, its message is published once, under the first id, and the consumer's
/// effect happens once.
#[tokio::test]
async fn a_repeated_transaction_gives_its_messages_the_same_ids() {
    // The commit of the transaction is lost, once after it has happened and once before.
    for fault in [Fault::LoseReply, Fault::LoseRequest] {
        let (shop, ids) = (Shop::new().await, Ids::default());
        let strike = shop.proxy.nth(2, |sql| sql.trim() == "COMMIT", fault);
        let first = tell(&shop, &ids).await;
        strike.struck().await;
        if fault == Fault::LoseRequest {
            assert_eq!(told(&first), Some(ErrorKind::RolledBack));
            assert_eq!(messages(&shop).await.len(), 1, "only the messages of the step");
            assert!(executed(&tell(&shop, &ids).await));
            // The step is not repeated.
            let again = ids.lock().unwrap().split_off(4);
            assert_eq!(ids.lock().unwrap()[1..], again);
        }
        let there: Vec<_> = messages(&shop).await.into_iter().map(|(id, _)| MessageId::from(id)).collect();
        assert_eq!((there.len(), &there), (4, &*ids.lock().unwrap()), "{fault:?}");
    }
}

#[tokio::test]
async fn a_message_that_cannot_be_added_takes_the_transaction_with_it() {
    let shop = Shop::new().await;
    let strike = shop.strike("_outbox", Fault::LoseReply);
    let ran = tell(&shop, &Ids::default()).await;
    strike.struck().await;
    assert_eq!(told(&ran), Some(ErrorKind::RolledBack), "{ran:?}");
    assert_eq!((shop.orders().await, messages(&shop).await.len()), (0, 0));
    assert!(executed(&tell(&shop, &Ids::default()).await));
    assert_eq!((shop.orders().await, messages(&shop).await.len()), (1, 4));
}
