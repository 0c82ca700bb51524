//! The searches among many operations in doubt.

use figures::shop::Shop;
use idem::{admin::Search, outbox::OutboxStore};
use idem_console::{__command::Matches, Desk, Ruling};
use tokio::time::Instant;

pub(crate) async fn measure(name: &str, store: impl Search + OutboxStore, records: u32) {
    let doubts = records / 10;
    let shop = Shop::with_doubts(&store, records, doubts).await;
    let desk = Desk::new(store);
    println!("\n{name}, {records} records and {doubts} doubts: ms");

    let began = Instant::now();
    let found = Matches::of(&desk, &shop.doubt.provider_key("charge").hex(), true).await;
    let case = found.expect("a search").cases.pop().expect("the doubt");
    println!("    {:<42} {:>7}", "find the provider key of a doubt", began.elapsed().as_millis());

    let ruling = desk.settle(&case, &[("charge".to_owned(), None)], false).await.expect("a ruling");
    let began = Instant::now();
    let warnings = Ruling::twin_warnings(&desk, &[(&case, &ruling)]).await;
    let reach = if warnings.is_empty() { "all were compared" } else { "it has stopped early" };
    println!("    {:<42} {:>7}  {reach}", "the search for a twin", began.elapsed().as_millis());
}
