//! Warns of a route whose first effect differs from the start record that its claim commits.
//!
//! After a crash, that start record stands for the work's own, so the effect would lose its input and its
//! reference, and keep the route's window.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex, PoisonError},
};

use super::Run;
use crate::{Effect, event, journal::Label, store::Repeat};

/// Bounds the memory and the log if an application names its routes by their paths.
const MAX_WARNED: usize = 1024;

/// The handlers of which an engine has warned, by [`ClaimRequest::handler`](crate::store::ClaimRequest).
pub(crate) type WarnedHandlers = Arc<Mutex<HashSet<u64>>>;

/// The effect with which the work is said to begin.
pub(crate) struct FirstEffect {
    pub(crate) name: &'static str,
    pub(crate) effect: Effect,
    pub(crate) warned: WarnedHandlers,
}

impl Run {
    /// Logs once for each route if the work begins its first effect with something that a crash would lose.
    pub(super) fn check_first_effect(&self, label: Label<'_>, effect: Effect, route: Option<&str>) {
        let Some(first) = self.first_effect.as_ref().filter(|first| first.name == label.name) else { return };
        let has_label = label.input.is_some() || label.reference.is_some();
        let is_shorter = matches!(
            (effect.repeat, first.effect.repeat),
            (Repeat::Until(window), Repeat::Until(named)) if window < named
        );
        if !has_label && !is_shorter {
            return;
        }
        let mut warned = first.warned.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = warned.len() < MAX_WARNED && warned.insert(self.request.handler);
        drop(warned);
        if is_new {
            event::first_effect_differs(route, first.name, has_label);
        }
    }
}
