//! The functions of `probe.rs` for builds without crash tests. They do nothing, so their callers need no `cfg`.

use futures_util::FutureExt as _;

use super::{Progress, Run};
use crate::{Error, event::Failure, journal::Label, store::Claim, verdict::WorkResult};

pub(crate) fn watch<T>(_: &Run, work: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
    work.map(Some)
}

pub(crate) fn watch_in_caller<W>(_: &Claim, work: W) -> W {
    work
}

pub(super) fn call_begins(_: &Run, _: Label<'_>) {}

pub(super) fn call_ends(_: &Run, _effect: &str, _is_final_value: bool) {}

pub(super) fn refused(_: &Run, _: &Error) {}

pub(crate) fn returned(_: &Run, _: &Progress, _: WorkResult) {}

pub(super) fn reported(_: &Failure) {}

pub(crate) fn mistake(_: &Run, _what: &str) {}

pub(crate) fn commit<C>(_: &Claim, _step: Option<&str>, commit: C) -> C {
    commit
}

pub(crate) fn left(_: &Run, _own: Option<&Error>) {}
