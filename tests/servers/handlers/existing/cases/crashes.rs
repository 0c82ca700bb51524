//! `crash_test` for each route, and real kills of a process.

use std::{assert_matches, env, path::Path, process::Stdio, sync::Arc, time::SystemTime};

use async_trait::async_trait;
use axum::Router;
use idem::{
    BoxError, Engine,
    testing::{Provider, ProviderError, Trial, crash_test},
};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
};

use super::{
    App, Bank, Keys, Store, keys,
    mishaps::{Mishap, WAITS_FOR_KILL},
    repository_at,
    rig::{Rig, Tables, checkout, failing_app, payment, refund, restock, router, send},
    store_of, wire,
};

struct TrialBank(Provider);

#[async_trait]
impl Bank for TrialBank {
    async fn charge(&self, key: String, cents: i64) -> Result<Option<String>, BoxError> {
        match self.0.call(key, cents).await {
            Err(ProviderError::Declined) => Ok(None),
            other => Ok(Some(other?)),
        }
    }

    async fn refund(&self, key: String, _charge: &str, cents: u32) -> Result<Option<String>, BoxError> {
        self.charge(key, -i64::from(cents)).await
    }
}

/// Each trial gets new tables, since the harness does not know a second database.
async fn shop(trial: &Trial<Keys>, bank: &Provider) -> (Router, Tables) {
    let tables = Tables::create(trial.harness()).await;
    let app = App {
        store: store_of(trial.harness()),
        repository: repository_at(&tables.url).await,
        bank: Arc::new(TrialBank(bank.clone())),
        now: Arc::new(|| SystemTime::UNIX_EPOCH),
    };
    let (router, service) = wire(trial.engine(), app);
    trial.start(service);
    (router, tables)
}

#[tokio::test]
async fn a_delivery_is_added_once() {
    crash_test(keys().await, async |trial| {
        let (router, tables) = shop(trial, &trial.provider("bank")).await;
        assert_eq!(trial.send(&router, &restock()).await.body(), "11");
        assert_eq!(tables.units().await, 11);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_checkout_has_one_charge_one_order_and_one_receipt() {
    crash_test(keys().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, tables) = shop(trial, &bank).await;
        let response = trial.send(&router, &checkout()).await;
        assert_eq!(response.body(), &tables.order_json().await);
        assert_eq!((bank.ledger().len(), tables.orders().await, tables.units().await), (1, 1, 0));
        assert_eq!(trial.run_queued().await, ["receipt"]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_checkout_whose_client_leaves_does_everything_or_nothing() {
    crash_test(keys().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, tables) = shop(trial, &bank).await;
        trial.send_and_leave(&router, &checkout()).await;
        let receipts = trial.run_queued().await.len();
        let books = (bank.ledger().len(), tables.orders().await, receipts, tables.units().await);
        assert_matches!(books, (1, 1, 1, 0) | (0, 0, 0, 1));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_declined_checkout_leaves_the_unit_in_stock() {
    crash_test(keys().await, async |trial| {
        let (router, tables) = shop(trial, &trial.provider("bank").declining()).await;
        assert_eq!(trial.send(&router, &checkout()).await.status(), 402);
        assert_eq!((tables.orders().await, tables.units().await), (0, 1));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_refund_is_paid_and_booked_once() {
    crash_test(keys().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, tables) = shop(trial, &bank).await;
        tables.add_order().await;
        assert_eq!(trial.send(&router, &refund("refund-1", 200)).await.status(), 201);
        assert_eq!(bank.ledger(), ["-200"]);
        assert_eq!(tables.refunds().await, (1, 300));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_old_key_gets_its_old_response_after_each_fault() {
    crash_test(keys().await, async |trial| {
        let bank = trial.provider("bank");
        let (app, tables) = shop(trial, &bank).await;
        let body = "old";
        tables.run(&format!("INSERT INTO old_keys VALUES ('42', 'order-42', 200, '{body}')")).await;
        let request = checkout();
        assert_eq!(trial.send(&app, &request).await.body(), body);
        assert_eq!((bank.ledger().len(), tables.orders().await, tables.units().await), (0, 0, 1));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_invoice_is_paid_and_booked_once_and_its_old_handler_never_runs() {
    crash_test(keys().await, async |trial| {
        let bank = trial.provider("bank");
        let (router, tables) = shop(trial, &bank).await;
        tables.add_invoice().await;
        assert_eq!(trial.send(&router, &payment(Some("payment-1"))).await.status(), 201);
        assert_eq!(bank.ledger(), ["900"]);
        assert_eq!(tables.invoice().await, "idem, 1 booked");
        Ok(())
    })
    .await;
}

/// The request that a child process sends.
#[derive(serde::Serialize, serde::Deserialize)]
pub(super) enum Victim {
    Checkout,
    Payment { key: Option<String>, is_declined: bool },
}

#[tokio::test]
#[ignore = "the child process of the next test"]
async fn killed_checkout() {
    let Ok(orders) = env::var("IDEM_KILLED_CHECKOUT") else { return };
    let (keys_url, tables_url, folder, point, victim): (String, String, String, String, Victim) =
        serde_json::from_str(&orders).unwrap();
    let store = Store::connect(&keys_url).await.unwrap();
    let (app, bank) = failing_app(store.clone(), &tables_url, Path::new(&folder)).await;
    bank.plan.add(&point, Mishap::WaitForKill);
    let request = match victim {
        Victim::Checkout => checkout(),
        Victim::Payment { key, is_declined } => {
            if is_declined {
                bank.plan.add("before charge", Mishap::Refusal);
            }
            payment(key.as_deref())
        }
    };
    let response = send(router(Engine::new(store), &app), request).await;
    panic!("the request has not reached its point: {response:?}");
}

pub(super) async fn kill_at(rig: &Rig, point: &str, victim: Victim) {
    let tables = &rig.tables;
    let orders =
        serde_json::to_string(&(&tables.keys_url, &tables.url, tables.folder.path(), point, victim)).unwrap();
    let test = format!("{}::killed_checkout", module_path!().split_once("::").unwrap().1);
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "--nocapture", &test]).env("IDEM_KILLED_CHECKOUT", orders);
    let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    while !lines.next_line().await.unwrap().unwrap().contains(WAITS_FOR_KILL) {}
    child.kill().await.unwrap();
}

#[tokio::test]
async fn a_killed_checkout_is_finished_by_its_retry_or_by_the_worker() {
    for call in ["reserve", "charge", "book"] {
        for side in ["before", "after"] {
            for has_left in [false, true] {
                let rig = Rig::new().await;
                kill_at(&rig, &format!("{side} {call}"), Victim::Checkout).await;
                if has_left {
                    rig.work().await;
                } else {
                    assert_eq!(rig.take_over(checkout()).await.0, 201);
                }
                assert_eq!(rig.books().await, (vec![500], 1, 0), "{side} {call}, has left: {has_left}");
                assert_eq!(rig.send(checkout()).await, (201, rig.tables.order_json().await));
            }
        }
    }
}
