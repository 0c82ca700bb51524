//! An audit reads all records, and says so if it could not.

use idem::{
    KeyId,
    admin::copy::Row,
    store::{OperationId, Record},
};
use serde_json::Value;

use super::shop::{FLAGS, Handler, Kind, Plan, Shop, findings, id};
use crate::{World, idem};

#[tokio::test]
async fn the_oldest_record_is_read_behind_many_pages_with_one_time() {
    for kind in [Kind::Sqlite, Kind::Postgres] {
        let shop = Shop::open(kind, false).await;
        shop.charge("oldest", Plan { handler: Handler::Refuses, ..Plan::default() }).await;
        shop.charge("model", Plan::default()).await;
        let model = shop.store.find(&id("acct", "model")).await.unwrap().unwrap();
        let copy =
            |id: KeyId| Row::Record(Record { id, operation: OperationId::random(), ..model.clone() }.into());
        let copies: Vec<_> = (0..1200).map(|number| copy(id("copies", &number.to_string()))).collect();
        shop.store.import_rows(&copies).await.unwrap();
        let said = shop.audit(&[&FLAGS[..], &["--json"]].concat()).await;
        assert_eq!(findings(&said), ["ch_oldest_1 unbooked refused"]);
        assert!(said.text.contains(r#""records": 1202"#), "{said:?}");
    }
}

#[tokio::test]
async fn a_damaged_row_and_a_damaged_journal_are_named_and_fail_the_audit() {
    for (kind, is_encrypted) in
        [Kind::Sqlite, Kind::Postgres].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let shop = Shop::open(kind, is_encrypted).await;
        for story in ["oldest", "row", "journal"] {
            shop.charge(story, Plan::default()).await;
        }
        let bytes = if kind == Kind::Sqlite { "x'ff'" } else { r"'\xff'" };
        shop.sql(format!("UPDATE idempotency_key SET response_headers = {bytes} WHERE key = 'row'")).await;
        shop.sql(format!("UPDATE idempotency_key SET recovery_data = {bytes} WHERE key = 'journal'")).await;
        let names = ["journal", "row"].map(|key| id("acct", key).name());

        let said = shop.audit(&FLAGS).await;
        assert!(said.code == 5 && names.iter().all(|name| said.text.contains(name)), "{said:?}");
        assert!(said.text.starts_with("The audit is incomplete") && !said.text.contains("No findings."));
        let said = shop.audit(&[&FLAGS[..], &["--json"]].concat()).await;
        let audit: Value = serde_json::from_str(&said.text).unwrap();
        assert_eq!((&audit["records"], &audit["unreadable_names"]), (&1.into(), &names.to_vec().into()));
    }
}

#[tokio::test]
async fn sealed_records_are_refused_without_their_key() {
    for kind in [Kind::Sqlite, Kind::Postgres] {
        let shop = Shop::open(kind, true).await;
        shop.charge("sealed", Plan::default()).await;
        let export = shop.file("export.csv", shop.export());
        let booked = shop.file("booked.txt", "ch_sealed_1");
        let other_key = shop.file("other", "22".repeat(32));
        for keyring in [&[][..], &["--keyring", &other_key]] {
            let said = idem(
                &shop.url,
                &[&["audit", &export, "--booked", &booked, "--min-paid=0"], &FLAGS[..], keyring].concat(),
            )
            .await;
            assert!(said.code == 3 && said.error.contains("sealed with the key"), "{said:?}");
        }
    }
}

#[tokio::test]
async fn a_wrong_effect_or_key_column_is_named() {
    let shop = Shop::open(Kind::Sqlite, false).await;
    shop.charge("paid", Plan::default()).await;
    let said = shop.audit(&["--id-column", "id", "--effect", "chrage"]).await;
    assert!(said.text.starts_with("No record has the effect chrage"), "{said:?}");
    let said = shop.audit(&["--id-column", "id", "--effect", "charge", "--key-column", "status"]).await;
    assert!(said.text.starts_with("No cell of the --key-column"), "{said:?}");
}

#[tokio::test]
async fn a_role_that_may_only_read_can_audit() {
    let server = idem_test_support::Postgres::builder().start().await;
    let world = World::of(server.database().await).await;
    drop(world.retry("order-1").await);
    let export = world.folder.path().join("export.csv");
    std::fs::write(&export, "id,status,key\nch_1,succeeded,\n").unwrap();
    let words = [&["audit", export.to_str().unwrap(), "--booked", "-", "--json", "--min-paid=0"], &FLAGS[..]]
        .concat();
    assert_eq!(
        findings(&idem(&world.url_of_role("SELECT").await, &words).await),
        ["ch_1 unbooked succeeded"]
    );
}
