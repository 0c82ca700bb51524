//! Defaults that programs rely on. Most other tests name these constants, and so pass with any value.

use std::time::Duration;

use idem::{Engine, Idempotency, Policy, outbox::INBOX_RETENTION, worker::Worker};

#[test]
fn the_defaults_keep_their_values() {
    for (name, default, seconds) in [
        ("lease", Policy::LEASE, 90),
        ("retention", Policy::RETENTION, 30 * 86_400),
        ("max_execution", Policy::MAX_EXECUTION, 900),
        ("settle_within", Policy::SETTLE_WITHIN, 10),
        ("call_within", Policy::CALL_WITHIN, 10),
        ("provider_max_delay", Policy::PROVIDER_MAX_DELAY, 60),
        ("wait", Idempotency::WAIT, 10),
        ("every", Worker::EVERY, 10),
        ("grace", Worker::GRACE, 60),
        ("max_age", Worker::MAX_AGE, 86_400),
        ("inbox_retention", INBOX_RETENTION, 35 * 86_400),
    ] {
        assert_eq!(default, Duration::from_secs(seconds), "{name}");
    }
    for (name, default, value) in [
        ("max_response", Policy::MAX_RESPONSE, 1 << 20),
        ("max_effects", Policy::MAX_EFFECTS, 10_000),
        ("max_result", Policy::MAX_RESULT, 256 << 10),
        ("max_request", Idempotency::MAX_REQUEST, 1 << 20),
        ("max_running", Engine::MAX_RUNNING, 1024),
        ("at_once", Worker::AT_ONCE, 8),
    ] {
        assert_eq!(default, value, "{name}");
    }
}
