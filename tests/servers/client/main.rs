//! Our client pays through a faulty proxy at our server: "refused" means no charge, and "paid" exactly one.
//!
//! Each order is the seed of its faults. `IDEM_CLIENT_ORDERS` sets their number.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod proxy;
mod shop;

use std::{collections::BTreeMap, env, time::Duration};

use futures_util::{StreamExt as _, stream};
use idem::client::{Budget, Client, ErrorKind, Host, Retry, Sent};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Told {
    Paid,
    Refused,
    LookUp,
    Unknown,
}

/// One attempt in each call, so that the history comes from the journal and no pause is needed.
async fn pay(client: &Client, address: &str, order: u64) -> Told {
    let mut told = Told::Unknown;
    for _ in 0..8 {
        let request = http::Request::post(format!("http://{address}/{}", shop::route(order)));
        let request = request.header("order", order).body(order.to_string()).expect("a request");
        told = match client.send(client.record(&order.to_string(), request).await.expect("recorded")).await {
            Ok(Sent::Answered(answer)) if answer.status() < 300 => return Told::Paid,
            Ok(Sent::Answered(_)) => return Told::Refused,
            Err(error) if error.kind() == ErrorKind::KeyReused => return Told::Refused,
            Ok(Sent::Unknown(intent)) if intent.needs_look_up() => Told::LookUp,
            Ok(Sent::Unknown(_)) => Told::Unknown,
            Err(error) => panic!("order {order}: {error}"),
        };
    }
    told
}

#[tokio::test]
async fn refused_means_no_charge_and_paid_means_one() {
    let orders: u64 = env::var("IDEM_CLIENT_ORDERS").map_or(600, |it| it.parse().expect("a number"));
    let (server, ledger) = shop::start().await;
    let (address, faults) = proxy::start(server).await;
    let folder = tempfile::tempdir().expect("a folder");
    let client = Client::open(folder.path().join("intents.db")).await.expect("it opens");
    let client = client.retry(Retry::default().within(Duration::ZERO)).budget(Budget::new(u32::MAX));
    let clients = [Host::idem(), Host::draft(), Host::stripe(), Host::adyen(), Host::done_on_conflict()]
        .map(|host| client.clone().host(host));
    let payments =
        (0..orders).zip(clients.iter().cycle()).map(|(order, client)| pay(client, &address, order));
    let told: Vec<_> = stream::iter(payments).buffered(16).collect().await;

    let mut tally = BTreeMap::new();
    for (order, told) in (0..).zip(told) {
        let charges = ledger.charges(order);
        let allowed = match told {
            Told::Paid => 1..=1,
            Told::Refused => 0..=0,
            Told::LookUp | Told::Unknown => 0..=1,
        };
        let faults = &faults.lock().expect("no panic")[&order];
        assert!(
            allowed.contains(&charges),
            "order {order}: {told:?} with {charges} charges after {faults:?}"
        );
        *tally.entry(told).or_insert(0) += 1;
    }
    println!("{tally:?}");
    // A client that never decides would pass the rest.
    assert!(tally[&Told::Paid] > orders / 4 && tally[&Told::Refused] > orders / 10, "{tally:?}");
    assert!(tally[&Told::LookUp] > orders / 50, "{tally:?}");
}
