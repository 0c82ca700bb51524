//! Batches on tables that are distributed by scope. Each batch has the calls of one scope, and so stays on
//! one shard.
//!
//! A batch costs Citus several times as much as a single call, so only a busy scope gets batches.

use std::{
    collections::HashMap,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use idem_core::KeyId;

use super::Batchers;
use crate::{Distribution, connection::Connections, sql::Form};

/// A scope with more calls in flight is busy.
const BUSY: usize = 8;

/// The batchers of a store: those that all scopes share, and those of the scopes that have calls in flight.
pub(crate) struct ScopeBatchers {
    connections: Connections,
    shared: Batchers,
    in_flight: Mutex<HashMap<String, InFlight>>,
}

#[derive(Default)]
struct InFlight {
    calls: usize,
    batchers: Option<Arc<Batchers>>,
}

/// The batchers that one call may use. The call counts as in flight until this value is dropped.
pub(crate) struct Membership<'a> {
    scopes: &'a ScopeBatchers,
    scope: Option<&'a str>,
    batchers: Option<Arc<Batchers>>,
}

impl ScopeBatchers {
    pub(crate) fn new(connections: &Connections) -> Self {
        Self {
            connections: connections.clone(),
            shared: Batchers::new(connections, Form::Local),
            in_flight: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, InFlight>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn of<'a>(&'a self, id: &'a KeyId) -> Membership<'a> {
        if self.connections.citus().distribution() != Some(Distribution::Scope)
            || !self.connections.is_direct()
        {
            return Membership { scopes: self, scope: None, batchers: None };
        }
        let (mut scopes, scope) = (self.lock(), id.scope().as_str());
        let it = scopes.entry(scope.to_owned()).or_default();
        it.calls += 1;
        let is_busy = it.calls > BUSY;
        #[cfg(feature = "__test")]
        let is_busy = is_busy || self.connections.is_always_batched();
        let own = || Arc::new(Batchers::new(&self.connections, Form::Citus));
        let batchers = is_busy.then(|| Arc::clone(it.batchers.get_or_insert_with(own)));
        Membership { scopes: self, scope: Some(scope), batchers }
    }
}

impl Deref for Membership<'_> {
    type Target = Batchers;

    fn deref(&self) -> &Batchers {
        self.batchers.as_deref().unwrap_or(&self.scopes.shared)
    }
}

impl Drop for Membership<'_> {
    fn drop(&mut self) {
        let Some(scope) = self.scope else { return };
        let mut scopes = self.scopes.lock();
        match scopes.get_mut(scope) {
            Some(it) if it.calls > 1 => it.calls -= 1,
            _ => drop(scopes.remove(scope)),
        }
    }
}
