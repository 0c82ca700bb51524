//! Panics that are the results of a test, not its failure.

use std::{any::Any, panic, sync::Once, thread};

/// The name of the threads whose panics [`quiet`] does not print.
pub const QUIET: &str = "quiet";

/// The message of a panic.
pub fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message").to_owned()
}

/// Does not print the panics of [`QUIET`] threads and their stack traces, which would take longer than most tests.
pub fn quiet() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let loud = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if thread::current().name() != Some(QUIET) {
                loud(panic);
            }
        }));
    });
}
