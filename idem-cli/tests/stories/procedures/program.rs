//! A program settles operations in doubt, with the example of `admin::Doubt`.

use std::time::Duration;

use idem::{
    BoxError, Policy,
    admin::{Admin, Decided, Doubt},
};

use super::tutorial::{Mode, Tutorial};

async fn reconcile(
    store: &dyn Admin,
    charge_of: impl Fn(&str) -> Result<Option<serde_json::Value>, BoxError>,
) -> Result<(), BoxError> {
    let decided = Decided::new("anna", "compared with the gateway's list of charges")?;
    for stuck in store.stuck(100).await? {
        if !stuck.in_doubt || stuck.stuck_for < Policy::PROVIDER_MAX_DELAY {
            continue;
        }
        let Some(seen) = stuck.find(store).await? else { continue }; // the record has changed
        let Ok(doubt) = Doubt::of(&seen) else { continue }; // for a whole handler, see `Decision`
        if doubt.open() != ["charge"] {
            continue; // a list of charges says nothing about a refund
        }
        // A wrong `did_not_happen` charges twice, so `charge_of` has to be a consistent read, and not a search.
        let doubt = match charge_of(&doubt.provider_key("charge").hex())? {
            Some(charge) => doubt.happened("charge", &charge)?,
            None => doubt.did_not_happen("charge")?,
        };
        // The store refuses the decision if the record has changed.
        store.resolve(&seen, &doubt.resume()?, &decided, Policy::RETENTION).await?;
    }
    Ok(())
}

#[test]
fn the_function_above_is_the_documented_one() {
    let documented = include_str!("../../../../idem-core/src/admin/doubt.rs").replace("/// ", "");
    let function = include_str!("program.rs").split("\n\n").find(|item| item.starts_with("async fn"));
    assert!(documented.contains(function.unwrap()));
}

#[tokio::test]
async fn a_list_of_charges_settles_the_charge_and_leaves_the_refund_in_doubt() {
    let folder = tempfile::tempdir().unwrap();
    let service = Tutorial::with_a_payment(folder.path()).await;
    service.bank.set(Mode::LosesReplies);
    assert_eq!(service.pay("pay-1", "o1").await, 503);
    assert_eq!(service.refund("refund-1").await, 503);
    service.bank.set(Mode::Works);
    service.store.__elapse(Duration::from_hours(7)).await.unwrap();

    reconcile(&service.store, |_| Err("the gateway is down".into())).await.unwrap_err();
    assert_eq!(service.pay("pay-1", "o1").await, 409);
    let charge_of = |key: &str| {
        let listed = service.bank.keys("/charges").into_iter().find(|listed| listed == key);
        Ok(listed.map(|id| serde_json::json!({ "Done": { "id": id } })))
    };
    tokio::try_join!(reconcile(&service.store, charge_of), reconcile(&service.store, charge_of)).unwrap();
    assert_eq!(service.pay("pay-1", "o1").await, 201);
    service.refund("refund-1").await;
    assert_eq!(["/charges", "/refunds"].map(|path| service.bank.keys(path).len()), [2, 1]);
}
