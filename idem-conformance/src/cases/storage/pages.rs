//! More records than a database returns or deletes at once.

use std::collections::HashSet;

use idem_core::KeyId;

use super::{LIMIT, complete, find_all, several, stuck, take, try_sweep_all};
use crate::bench::{Bench, LEASE, MARGIN, RETENTION, answer, asked, key, request_for, request_with};

/// Of these, 1,200 stay open, which exceeds a page of 1,000 rows or 1 MB. The other 200 exceed a batch of 128.
const RECORDS: usize = 1400;
const ENDS_EVERY: usize = 7;

fn id(number: usize) -> KeyId {
    key("many", &format!("{number:04}"))
}

async fn add(bench: &Bench, number: usize) {
    // Two kinds of 600 each, so that the worker's limit lists them all.
    let route = ["even", "odd"][number % 2];
    let request = request_with(&id(number), asked(route, &[b'x'; 1024]));
    let owner = take(&*bench.store, &request).await;
    if number.is_multiple_of(ENDS_EVERY) {
        complete(&*bench.store, &owner, &answer("done")).await;
    }
}

pub(in crate::cases) async fn admin_reaches_beyond_one_page(bench: &Bench) {
    several((1..=RECORDS).map(|number| add(bench, number)).collect()).await;
    // It is the only one of its kind, and comes last by name and by time.
    let rare = key("many", "rare");
    drop(take(&*bench.store, &request_for(&rare, LEASE * 2, RETENTION)).await);
    bench.elapse(RETENTION + LEASE + MARGIN).await;

    let listed = stuck(bench, LIMIT).await;
    let different: HashSet<_> = listed.iter().map(|it| &it.id).collect();
    assert_eq!(
        (listed.len(), different.len()),
        (1201, 1201),
        "the entries of `stuck`, and the different ones: does it read every page, and each only once?"
    );
    assert!(
        stuck(bench, 1).await.iter().any(|it| it.id == rare),
        "many stuck operations hide one of another kind: is the list cut before `Stuck::longest` sees it?"
    );
    // The database's TTL may have taken some of the expired records meanwhile.
    let swept =
        try_sweep_all(bench).await.expect("`sweep` fails: does it exceed the database's largest batch?");
    assert!(swept <= 200, "the sweeps count {swept} of 200 expired records");
    let expired: Vec<_> = (ENDS_EVERY..=RECORDS).step_by(ENDS_EVERY).map(id).collect();
    let left = find_all(bench, &expired).await.iter().flatten().count();
    assert_eq!(left, 0, "the expired records that all sweeps have left: does `sweep` read every page?");
}
