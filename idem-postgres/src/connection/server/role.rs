//! What the store knows about the roles of the application's transactions.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether the session has another role than its login, or can take one.
pub(crate) const MAY_SWITCH: &str = "current_setting('role') <> 'none'
  OR EXISTS (SELECT FROM pg_auth_members WHERE pg_get_userbyid(member) = session_user)
  OR current_setting('is_superuser') = 'on' AND EXISTS (SELECT FROM pg_roles WHERE oid >= 16384 AND rolname <> session_user)";

/// The SQLSTATE of a missing privilege.
pub(crate) const DENIED: &str = "42501";

/// What is known about roles. Where no role can change, the store saves the round trip that switches roles.
#[derive(Default)]
pub(crate) struct Roles {
    /// Whether [`MAY_SWITCH`] was false on the store's newest connection.
    cannot_switch: AtomicBool,
    was_denied: AtomicBool,
    is_set_by_pool: AtomicBool,
}

impl Roles {
    pub(crate) fn note_may_switch(&self, may_switch: bool) {
        self.cannot_switch.store(!may_switch, Relaxed);
    }

    pub(crate) fn note_denied(&self) {
        self.was_denied.store(true, Relaxed);
    }

    /// Whether a handler may have changed the role.
    pub(crate) fn may_differ(&self) -> bool {
        !self.cannot_switch.load(Relaxed) || self.was_denied.load(Relaxed)
    }

    pub(crate) fn note_set_by_pool(&self) {
        self.is_set_by_pool.store(true, Relaxed);
    }

    /// Whether a connection has come from the pool with another role.
    pub(crate) fn is_set_by_pool(&self) -> bool {
        self.is_set_by_pool.load(Relaxed)
    }
}
