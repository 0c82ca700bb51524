//! Spreads one long test over the cores. Cargo runs one program at a time, so the others would be idle.

use std::{
    fmt::Debug,
    num::NonZero,
    panic::{AssertUnwindSafe, catch_unwind},
    thread,
};

use tokio::runtime::Builder;

/// Calls `work` with each item on a paused clock of its own, and returns the results in order.
pub fn map<T: Debug + Sync, R: Send>(items: &[T], work: impl AsyncFn(&T) -> R + Sync) -> Vec<R> {
    let one = |item| {
        let runtime =
            Builder::new_current_thread().enable_all().start_paused(true).build().expect("a runtime");
        let ended = catch_unwind(AssertUnwindSafe(|| runtime.block_on(work(item))));
        ended.unwrap_or_else(|_| panic!("the test fails for {item:?}"))
    };
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    thread::scope(|scope| {
        let parts = items.chunks(items.len().div_ceil(cores));
        let threads: Vec<_> =
            parts.map(|part| scope.spawn(|| part.iter().map(one).collect::<Vec<_>>())).collect();
        threads.into_iter().flat_map(|it| it.join().expect("each part passes")).collect()
    })
}
