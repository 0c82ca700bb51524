//! What the store knows about the roles of the application's transactions.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Whether the session has another role than its login, or can take one.
pub(crate) const MAY_SWITCH: &str = "current_setting('role') <> 'none'
  OR EXISTS (SELECT FROM pg_auth_members WHERE pg_get_userbyid(member) = session_user)
  OR current_setting('is_superuser') = 'on' AND EXISTS (SELECT FROM pg_roles WHERE oid >= 16384 AND rolname <> session_user)";

pub(crate) const DENIED: &str = "42501";

/// Saves a round trip where no role can change.
#[derive(Default)]
pub(crate) struct Roles {
    /// The answer to [`MAY_SWITCH`] on the newest connection of the store was no.
    is_only_one: AtomicBool,
    was_denied: AtomicBool,
    is_set_by_pool: AtomicBool,
}

impl Roles {
    pub(crate) fn greeted(&self, may_switch: bool) {
        self.is_only_one.store(!may_switch, Relaxed);
    }

    pub(crate) fn denied(&self) {
        self.was_denied.store(true, Relaxed);
    }

    /// Whether a handler may have changed the role.
    pub(crate) fn may_differ(&self) -> bool {
        !self.is_only_one.load(Relaxed) || self.was_denied.load(Relaxed)
    }

    pub(crate) fn note_set_by_pool(&self) {
        self.is_set_by_pool.store(true, Relaxed);
    }

    /// Whether a connection has come from the pool with another role.
    pub(crate) fn is_set_by_pool(&self) -> bool {
        self.is_set_by_pool.load(Relaxed)
    }
}
