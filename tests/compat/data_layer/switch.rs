//! A deploy after each fault of a crash test, and the two faults that only the copy has.

use axum::{Router, http::Request};
use idem::{
    Engine,
    admin::{Filter, Search as _},
    store::State,
    testing::crash_test,
};
use tower::ServiceExt as _;

use super::{copied, keys, module, shop::Shop, store_of};

type Release = fn(Engine, &Shop) -> Router;

#[derive(Clone, Copy)]
struct Flow {
    path: &'static str,
    units: i64,
    status: u16,
    /// The charges, the orders, and the units in stock.
    books: (usize, i64, i64),
}

const RESTOCKED: Flow = Flow { path: "/stock", units: 1, status: 200, books: (0, 0, 2) };
const SOLD: Flow = Flow { path: "/orders", units: 2, status: 201, books: (1, 1, 1) };
const DECLINED: Flow = Flow { path: "/orders", units: 1, status: 402, books: (0, 0, 1) };
const SOLD_OUT: Flow = Flow { path: "/orders", units: 0, status: 422, books: (0, 0, 0) };

fn post(path: &str, key: &str) -> Request<String> {
    Request::post(path).header("idempotency-key", key).body(String::new()).unwrap()
}

/// Returns the number of trials that end wrongly.
async fn switch(before: Release, after: Release, flow: Flow, stored: fn(&str) -> String) -> usize {
    let (mut open, mut wrong) = (0, 0);
    crash_test(keys().await, async |trial| {
        let bank =
            if flow.status == 402 { trial.provider("bank").declining() } else { trial.provider("bank") };
        let shop = Shop { stored, ..Shop::open(trial, bank, flow.units).await };
        let request = post(flow.path, "order-42");
        trial.send_once(&before(trial.engine(), &shop), &request).await;
        let records = store_of(trial.harness()).list_records(&Filter::default()).await?.records;
        open += records.iter().filter(|record| !matches!(record.state, State::Completed { .. })).count();

        // After a delivery, only the stored refusal keeps the next release from selling.
        let mut books = flow.books;
        let refusal = sqlx::query("SELECT 1 FROM done WHERE result LIKE '%SoldOut%'");
        if refusal.fetch_optional(&shop.pool).await?.is_some() {
            shop.add_unit().await?.commit().await?;
            books.2 += 1;
        }
        let status = trial.send(&after(trial.engine(), &shop), &request).await.status().as_u16();
        wrong += usize::from((status, shop.books().await) != (flow.status, books));
        Ok(())
    })
    .await;
    assert!(open > 0, "no operation was open at the deploy");
    wrong
}

#[tokio::test]
async fn the_module_finishes_what_the_copy_has_begun() {
    assert_eq!(module::EFFECT, copied::EFFECT);
    for flow in [RESTOCKED, SOLD, DECLINED, SOLD_OUT] {
        assert_eq!(switch(copied::router, module::router, flow, str::to_owned).await, 0, "{}", flow.status);
    }
}

#[tokio::test]
async fn after_a_rollback_the_copy_finishes_what_the_module_has_begun() {
    for flow in [RESTOCKED, SOLD, DECLINED, SOLD_OUT] {
        assert_eq!(switch(module::router, copied::router, flow, str::to_owned).await, 0, "{}", flow.status);
    }
}

#[tokio::test]
async fn a_changed_id_of_a_write_or_of_a_booking_fails_the_switch() {
    assert!(switch(copied::router, module::router, RESTOCKED, |id| id.replace(' ', "/")).await > 0);
    assert!(switch(module::router, copied::router, SOLD, |id| id.replace(" book", " Book")).await > 0);
}

/// Sends these requests without a fault, and returns their statuses and the books.
async fn without_faults(release: Release, requests: &[(&str, &str)]) -> (Vec<u16>, (usize, i64, i64)) {
    let mut seen = None;
    crash_test(keys().await, async |trial| {
        let shop = Shop::open(trial, trial.provider("bank").allow_repeats(), 5).await;
        let shop = Shop { reported: |_| String::new(), ..shop };
        let router = release(trial.engine(), &shop);
        trial.send(&router, &post("/stock", "delivery")).await;
        if seen.is_none() {
            let mut statuses = Vec::new();
            for (path, key) in requests {
                statuses.push(router.clone().oneshot(post(path, key)).await?.status().as_u16());
            }
            seen = Some((statuses, shop.books().await));
        }
        Ok(())
    })
    .await;
    seen.unwrap()
}

#[tokio::test]
async fn only_the_copy_hides_a_payment_whose_id_is_empty() {
    let requests = [("/orders", "first"), ("/orders", "second")];
    assert_eq!(without_faults(copied::router, &requests).await, (vec![201, 201], (2, 1, 4)));
    assert_eq!(without_faults(module::router, &requests).await, (vec![503, 503], (2, 0, 4)));
}

#[tokio::test]
async fn only_the_copy_commits_a_result_that_the_engine_cannot_record() {
    let requests = [("/nested", "key"); 3];
    assert_eq!(without_faults(copied::router, &requests).await, (vec![503, 409, 409], (0, 0, 7)));
    assert_eq!(without_faults(module::router, &requests).await, (vec![422; 3], (0, 0, 6)));
}
