//! Groups on tables that are distributed by scope. Each has the calls of one scope, and so stays on one shard.
//!
//! A group costs Citus several times as much as a single call, so only a busy scope gets them.

use std::{
    collections::HashMap,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use idem_core::KeyId;

use super::Groups;
use crate::{Distribution, connection::Sessions, sql::Form};

/// A scope with more calls in flight is busy.
const BUSY: usize = 8;

/// The groups of a store: those that all scopes share, and those of the scopes that have calls in flight.
pub(crate) struct Scopes {
    sessions: Sessions,
    shared: Groups,
    in_flight: Mutex<HashMap<String, InFlight>>,
}

#[derive(Default)]
struct InFlight {
    calls: usize,
    groups: Option<Arc<Groups>>,
}

/// The groups that one call may join. It counts as in flight until this is dropped.
pub(crate) struct Membership<'a> {
    scopes: &'a Scopes,
    scope: Option<&'a str>,
    groups: Option<Arc<Groups>>,
}

impl Scopes {
    pub(crate) fn new(sessions: &Sessions) -> Self {
        Self {
            sessions: sessions.clone(),
            shared: Groups::new(sessions, Form::Local),
            in_flight: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, InFlight>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn of<'a>(&'a self, id: &'a KeyId) -> Membership<'a> {
        if self.sessions.citus().distribution() != Some(Distribution::Scope) || !self.sessions.is_direct() {
            return Membership { scopes: self, scope: None, groups: None };
        }
        let (mut scopes, scope) = (self.lock(), id.scope().as_str());
        let it = scopes.entry(scope.to_owned()).or_default();
        it.calls += 1;
        let is_busy = it.calls > BUSY;
        #[cfg(feature = "__test")]
        let is_busy = is_busy || self.sessions.is_always_grouped();
        let own = || Arc::new(Groups::new(&self.sessions, Form::Citus));
        let groups = is_busy.then(|| Arc::clone(it.groups.get_or_insert_with(own)));
        Membership { scopes: self, scope: Some(scope), groups }
    }
}

impl Deref for Membership<'_> {
    type Target = Groups;

    fn deref(&self) -> &Groups {
        self.groups.as_deref().unwrap_or(&self.scopes.shared)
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
