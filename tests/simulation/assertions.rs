//! Notices a failed assertion of the engine, which the engine may itself catch as a panic of the handler.

use std::{cell::Cell, panic, sync::Once};

thread_local! {
    /// All processes of a story run on its thread.
    static FAILED: Cell<Option<String>> = const { Cell::new(None) };
}

/// Plays a story, and panics afterwards if the engine has panicked during it.
pub(crate) fn checked(play: impl FnOnce()) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if panic.location().is_some_and(|place| place.file().contains("idem-core/src")) {
                FAILED.set(Some(panic.to_string()));
            }
            print(panic);
        }));
    });
    FAILED.set(None);
    play();
    assert_eq!(FAILED.take(), None);
}
