//! What a case has last asked of its store, for the message of its failure.

use std::{
    collections::BTreeMap,
    error::Error,
    io::{self, Write as _},
    iter::successors,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use idem_core::error::StoreError;

use crate::panics::lock;

tokio::task_local! {
    pub(crate) static TRAIL: Arc<Trail>;
}

#[derive(Default)]
pub(crate) struct Trail {
    case: String,
    input: Mutex<String>,
    /// The last one of each kind, so that an expected refusal does not hide a failure.
    errors: Mutex<BTreeMap<&'static str, String>>,
    /// The likely cause of a failure at this point of the case.
    suspicion: Mutex<Option<&'static str>>,
    /// The hooks for lack of which the case was skipped.
    skipped: Mutex<Vec<&'static str>>,
    is_cut_short: AtomicBool,
}

impl Trail {
    pub(crate) fn of(case: &str) -> Arc<Self> {
        Arc::new(Self { case: case.to_owned(), ..Self::default() })
    }

    /// Outside a case, this is a trail that nobody reads.
    pub(crate) fn current() -> Arc<Self> {
        TRAIL.try_with(Arc::clone).unwrap_or_default()
    }

    pub(crate) fn input(&self, input: &str) {
        *lock(&self.input) = format!("\n  last input: {input}");
    }

    pub(crate) fn suspect(&self, cause: Option<&'static str>) {
        *lock(&self.suspicion) = cause;
    }

    /// Says that the case is left out for lack of this hook.
    pub(crate) fn skip(&self, hook: &'static str) {
        self.say(&format!("skipped, since `Harness::{hook}` is false"));
        lock(&self.skipped).push(hook);
    }

    pub(crate) fn skipped(&self) -> Vec<&'static str> {
        lock(&self.skipped).clone()
    }

    pub(crate) fn error(&self, error: &StoreError) {
        let kind = error.kind().name();
        lock(&self.errors).insert(kind, format!("\n  last error of the kind {kind}: {}", causes(error)));
    }

    pub(crate) fn errors(&self) -> String {
        lock(&self.errors).values().cloned().collect()
    }

    pub(crate) fn lines(&self) -> String {
        let cause =
            lock(&self.suspicion).map(|cause| format!("\n  likely cause: {cause}")).unwrap_or_default();
        format!("{cause}{}", self.last_events())
    }

    /// The last input and errors, without a suspicion.
    pub(crate) fn last_events(&self) -> String {
        format!("{}{}", lock(&self.input), self.errors())
    }

    /// Not `eprintln!`, whose output the test runner shows only after a failure.
    pub(crate) fn say(&self, what: &str) {
        let _ = writeln!(io::stderr(), "{}: {what}", self.case);
    }

    /// Says once for each case that it has not tried every poll point.
    pub(crate) fn say_cut_short(&self) {
        if !self.is_cut_short.swap(true, Ordering::Relaxed) {
            self.say(
                "left out poll points for lack of time, so some paused or dropped calls are not checked",
            );
        }
    }
}

/// The text of an error, followed by those of its sources.
pub(crate) fn causes(error: &dyn Error) -> String {
    let causes: Vec<_> = successors(Some(error), |&it| it.source()).map(ToString::to_string).collect();
    causes.join(": ")
}

/// Shows a name that the suite has made up. Spaces and accents stay visible, and a long name is shortened.
pub(crate) fn shown(name: &str) -> String {
    format!("\"{:.40}\" ({} bytes)", name.escape_default().to_string(), name.len())
}
